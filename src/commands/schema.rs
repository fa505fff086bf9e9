//! JSON Schemas of suites and systems, for editors. Descriptions come from the manual, and names and
//! parameters from the registries. `schism plan` checks more than a schema can.

use params::{Param, ParamKind};
use serde_json::{Map, Value, json};

use crate::definitions::backend::BACKENDS;
use crate::definitions::suite::scenarios;

/// The keys of a table, in groups of one type.
type Keys<'a> = &'a [(&'a str, Value)];

fn of(kind: &str) -> Value {
    json!({ "type": kind })
}

fn list(items: Value) -> Value {
    json!({ "type": "array", "items": items })
}

fn map(values: Value) -> Value {
    json!({ "type": "object", "additionalProperties": values })
}

fn either(one: Value, other: Value) -> Value {
    json!({ "anyOf": [one, other] })
}

fn one_or_list(item: Value) -> Value {
    either(item.clone(), list(item))
}

/// Any string, with completions.
fn name_like<'a>(names: impl IntoIterator<Item = &'a str>) -> Value {
    either(json!({ "enum": Vec::from_iter(names) }), of("string"))
}

/// A page of the manual, and the column of its tables that describes a key.
struct Manual<'a>(&'a str, usize);

impl Manual<'_> {
    /// A table with exactly these keys, which the page describes after the text `after`.
    fn table(&self, after: &str, keys: Keys<'_>) -> Value {
        let text = self.0.split_once(after).map_or("", |(_, rest)| rest);
        let rows = Vec::from_iter(
            text.lines()
                .filter_map(|line| line.strip_prefix("| ")?.strip_suffix(" |")),
        );
        let mut properties = Map::new();
        for (names, schema) in keys {
            for name in names.split_whitespace() {
                let about = rows.iter().find_map(|row| {
                    let mut quoted = row.split(" | ").next()?.split('`').skip(1).step_by(2);
                    let is_key = quoted.any(|key| key.split([' ', '.']).next() == Some(name));
                    row.split(" | ").nth(self.1).filter(|_| is_key)
                });
                let mut schema = schema.clone();
                if let Some(about) = about {
                    schema["description"] = about.into();
                }
                properties.insert(name.to_owned(), schema);
            }
        }
        json!({ "type": "object", "properties": properties, "additionalProperties": false })
    }
}

/// Describes the entries of `table` where `key` has this value.
fn entries_for(
    key: &str,
    value: &str,
    table: &str,
    entries: impl Iterator<Item = (String, Value)>,
) -> Value {
    json!({
        "if": { "properties": { key: { "const": value } }, "required": [key] },
        "then": { "properties": { table: { "properties": Map::from_iter(entries) } } },
    })
}

fn param_entry(param: &Param) -> (String, Value) {
    let mut schema = json!({ "description": format!("{}: {}", param.about, param.expects()), "default": param.default() });
    if let ParamKind::Choice(words) = param.kind {
        schema["enum"] = words.into();
    }
    (param.name.to_owned(), schema)
}

fn document(title: &str, mut schema: Value) -> Value {
    schema["$schema"] = "http://json-schema.org/draft-07/schema#".into();
    schema["title"] = title.into();
    schema
}

/// The schema of a suite file.
pub fn suite() -> Value {
    let page = crate::definitions::suite::docs::markdown();
    let manual = Manual(&page, 2);
    let cell = json!({ "$ref": "#/definitions/cell" });
    let mut suite = manual.table(
        "## The suite",
        &[
            ("name about deadline follow-up", of("string")),
            ("jobs", of("integer")),
            ("fail-on-regression", of("boolean")),
            ("include", list(of("string"))),
            ("defaults", cell.clone()),
            ("cell", list(cell.clone())),
            ("matrix", list(map(cell))),
            ("without", map(of("string"))),
        ],
    );
    suite["required"] = json!(["name"]);
    suite["definitions"] = json!({ "cell": cell_schema(&manual) });
    document("schism suite", suite)
}

fn cell_schema(manual: &Manual<'_>) -> Value {
    let string = || of("string");
    let integer = || of("integer");
    let object = || of("object");
    let fault_name = name_like(nemeses::FAULTS.iter().map(|it| it.name()));
    let mut fault = manual.table(
        "## A fault",
        &[
            ("at delay every name target for hit", string()),
            ("on until", either(string(), object())),
            ("repeat", integer()),
            ("optional awaits-failover", of("boolean")),
            ("params system-params", object()),
            ("fault", fault_name.clone()),
        ],
    );
    fault["required"] = json!(["fault"]);
    let of_faults = nemeses::FAULTS.iter().map(|&it| {
        entries_for(
            "fault",
            it.name(),
            "params",
            nemeses::declared(it).iter().map(param_entry),
        )
    });
    fault["allOf"] = of_faults.collect();
    let random = [
        (
            "faults",
            either(json!({ "const": "all" }), list(fault_name)),
        ),
        ("rate version", integer()),
    ];
    let known = [
        ("fingerprint issue owner", string()),
        ("expires", json!({})),
    ];
    let coverage = [("min-ok", integer()), ("required", list(string()))];
    let of_checkers = checkers::CHECKERS.iter().flat_map(|it| it.params());
    let of_checkers = Map::from_iter(of_checkers.map(|it| {
        (
            checkers::params::setting_name(it),
            json!({ "description": it.about }),
        )
    }));
    let mut cell = manual.table(
        "## A cell",
        &[
            ("id resource image expect fixed-in", string()),
            ("start-within time-limit op-timeout settle", string()),
            ("fault-jitter check-time-limit data bandwidth", string()),
            ("nodes spares seed max-harmed check-memory", integer()),
            ("compress-history if-installed bursts probe", of("boolean")),
            (
                "scenario",
                one_or_list(name_like(
                    scenarios::built_in().iter().map(|it| it.name.as_str()),
                )),
            ),
            ("workload-params system-params resource-params", object()),
            ("zones checkers", object()),
            (
                "checker-params",
                json!({ "type": "object", "properties": of_checkers }),
            ),
            (
                "workload",
                one_or_list(name_like(workloads::WORKLOADS.iter().map(|it| it.name()))),
            ),
            ("system", name_like(systems::names())),
            ("backend", name_like(BACKENDS.iter().copied())),
            (
                "asserts claims",
                list(name_like(checkers::CHECKERS.iter().map(|it| it.name()))),
            ),
            ("command", either(string(), object())),
            ("phases", list(object())),
            ("faults", list(fault)),
            ("random-faults", manual.table("## Random faults", &random)),
            (
                "known",
                one_or_list(manual.table("## A known violation", &known)),
            ),
            ("coverage", manual.table("## Coverage", &coverage)),
        ],
    );
    let of_workloads = workloads::WORKLOADS.iter().map(|it| {
        entries_for(
            "workload",
            it.name(),
            "workload-params",
            it.params().iter().map(param_entry),
        )
    });
    let of_systems = systems::names().filter_map(systems::find).map(|system| {
        let entries = system.defaults().iter().map(|(name, default)| {
            let about = system.describe_param(name).unwrap_or_default();
            (
                name.to_owned(),
                json!({ "description": about, "default": default }),
            )
        });
        entries_for("system", system.name(), "system-params", entries)
    });
    cell["allOf"] = of_workloads.chain(of_systems).collect();
    cell
}

/// The schema of `system.toml`.
pub fn system() -> Value {
    let string = || of("string");
    let integer = || of("integer");
    let boolean = || of("boolean");
    let strings = || list(string());
    let names = || one_or_list(string());
    // A system that extends another may remove what it inherits.
    let removable = |schema| either(schema, json!({ "const": false }));
    let entries = |schema| map(removable(schema));
    let pages = crate::commands::manual::all_pages();
    let table =
        |topic: &str, after: &str, keys: Keys<'_>| Manual(&pages[topic], 1).table(after, keys);
    let service = table(
        "systems",
        "key of a service",
        &[
            ("start after-start", string()),
            ("on", names()),
            ("restart", strings()),
            ("after-setup", boolean()),
        ],
    );
    let setup = table(
        "systems",
        "key of `setup`",
        &[("run", string()), ("on", names()), ("secrets", strings())],
    );
    let role = table(
        "systems",
        "## Roles",
        &[
            ("nodes quorum", integer()),
            ("ports", list(integer())),
            ("image system", string()),
        ],
    );
    let fault = table(
        "systems",
        "## User-defined faults",
        &[
            ("inject verify heal target timeout", string()),
            (
                "effect",
                json!({ "enum": ["none", "degraded", "exit", "outage"] }),
            ),
            ("params", of("object")),
        ],
    );
    let software = table(
        "install",
        "## `[software]`",
        &[
            ("version build archive checksums", string()),
            (
                "maven conda pypi npm debian go sha256 replaced-by",
                strings(),
            ),
            ("client-only", boolean()),
            (
                "alternatives",
                list(json!({ "$ref": "#/properties/software" })),
            ),
        ],
    );
    let function = table(
        "own-workloads",
        "key of a function",
        &[
            ("access", json!({ "enum": ["read", "write"] })),
            ("weight threads", integer()),
            ("then", string()),
            ("steady final", boolean()),
            ("refusals", strings()),
            ("value", json!({})),
        ],
    );
    let workload = table(
        "own-workloads",
        "## Keys of a workload",
        &[
            ("about generator model", string()),
            ("files checkers", strings()),
            ("keys", integer()),
            ("fixed-keys", boolean()),
            ("params", of("object")),
            ("functions", map(function)),
        ],
    );
    let events = [
        (
            "follow run service time-zone works leads setup load check",
            string(),
        ),
        ("accounts", boolean()),
        ("on ignore", names()),
    ];
    let keys = [
        ("extends extend", name_like(systems::names())),
        (
            "client status start after-start diagnose settings account from version data withheld connection primary",
            string(),
        ),
        ("probe", json!({ "enum": ["write", "add"] })),
        (
            "functions logs restart packages bad-log stuck-log cause-log",
            strings(),
        ),
        ("files secrets environment milestones", entries(string())),
        ("scenarios affects", entries(of("object"))),
        (
            "documented remedies",
            json!({"type": "array", "items": of("object")}),
        ),
        ("params ranges zones", of("object")),
        ("nodes", integer()),
        (
            "confined assertions stops-children record-payloads",
            boolean(),
        ),
        ("port", one_or_list(integer())),
        ("extra-ports", list(integer())),
        ("start-order", list(names())),
        ("hosts", entries(names())),
        ("services", entries(either(service, string()))),
        ("setup", either(setup, string())),
        ("roles", entries(either(role, integer()))),
        ("faults", entries(fault)),
        ("workloads", entries(workload)),
        ("software", software),
        ("events", table("events", "[events]", &events)),
        (
            "membership",
            table(
                "systems",
                "## Membership",
                &[("add remove list timeout", string())],
            ),
        ),
    ];
    let keys = keys.map(|(names, schema)| (names, removable(schema)));
    document("schism system", table("systems", "## system.toml", &keys))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// Puts an unknown key into every closed table of the schema, and compares the keys that the
    /// parser expects there. `text` has `@` in the place of the table. Returns the number of tables.
    fn compare(schema: &Value, text: &str, error_of: &dyn Fn(&str) -> String) -> usize {
        let inside = |schema: &Value, wrapped: &str| {
            if schema.is_object() {
                compare(schema, &text.replace('@', wrapped), error_of)
            } else {
                0
            }
        };
        let alternatives = schema["anyOf"].as_array().into_iter().flatten();
        let mut count: usize = alternatives.map(|it| inside(it, "@")).sum();
        count +=
            inside(&schema["items"], "[@]") + inside(&schema["additionalProperties"], "{ x = @ }");
        if schema["additionalProperties"] == false {
            let inline = text.replace('@', "{ no-such-key = 1 }");
            let message = error_of(&inline[1..inline.len() - 1]);
            let keys = schema["properties"].as_object().unwrap();
            assert_eq!(
                BTreeSet::from_iter(message.split('`').skip(3).step_by(2)),
                keys.keys()
                    .map(String::as_str)
                    .filter(|key| *key != "extend")
                    .collect(),
                "{text}: {message}"
            );
            count += 1 + keys
                .iter()
                .map(|(key, it)| inside(it, &format!("{{ {key} = @ }}")))
                .sum::<usize>();
        }
        count
    }

    #[test]
    fn the_schemas_have_the_keys_of_the_grammar() {
        let of_suite = |text: &str| {
            crate::definitions::suite::parse("s", text)
                .unwrap_err()
                .message
        };
        let schema = suite();
        assert_eq!(compare(&schema, "@", &of_suite), 1);
        assert_eq!(
            compare(
                &schema["definitions"]["cell"],
                "{ defaults = @ }",
                &of_suite
            ),
            6
        );
        let dir = tempfile::tempdir().unwrap();
        let of_system = |text: &str| {
            std::fs::write(
                dir.path().join("system.toml"),
                format!("client = 'c'\nstart = 's'\n{text}"),
            )
            .unwrap();
            of_suite(&format!(
                "name = 's'\ncell = [{{ id = 'c', workload = 'x', system = {:?} }}]",
                dir.path()
            ))
        };
        assert_eq!(compare(&system(), "@", &of_system), 10);
    }
}

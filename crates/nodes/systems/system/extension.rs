//! The key `extends`: merges a definition into that of another system.
//!
//! The result is an ordinary, complete definition, so a run's copy does not need the base.

use std::ops::Range;

use params::SpecError;
use toml::Spanned;
use toml::de::{DeTable, DeValue};
use toml_edit::visit::Visit;
use toml_edit::{DocumentMut, Formatted, Item, Table, TableLike, value};

use crate::folder::{DEFINITION_FILE, Folder};
use crate::template::reads_parameter;

const KEYS: [&str; 2] = ["extends", "extend"];
/// Tables whose entries are inherited one by one.
const MERGED_TABLES: &[&str] = &[
    "environment",
    "faults",
    "files",
    "hosts",
    "milestones",
    "affects",
    "params",
    "ranges",
    "roles",
    "scenarios",
    "secrets",
    "services",
    "workloads",
];
const JOINED_LISTS: &[&str] = &[
    "bad-log",
    "cause-log",
    "documented",
    "packages",
    "remedies",
    "stuck-log",
];
/// Keys in which `false` is a value. Elsewhere it removes what would be inherited.
const WITH_BOOLEANS: &[&str] = &["confined", "params", "ranges"];
/// The subdirectory in which the base's client runs, if the extension replaces one of its files.
const BASE_DIR: &str = "extended";

/// A definition that extends another, as it was written.
#[derive(Debug, Clone)]
pub(super) struct Extension {
    path: String,
    pub(super) source: String,
    pub(super) base: Spanned<String>,
}

impl Extension {
    /// Reads the key `extends`, if a well-formed definition has it.
    pub(super) fn find(path: &str, source: &str) -> Result<Option<Extension>, SpecError> {
        let table = source.contains("extend").then(|| DeTable::parse(source));
        let Some(Ok(table)) = table else {
            return Ok(None);
        };
        let mut given = KEYS.iter().filter_map(|&key| table.get_ref().get(key));
        let Some(base) = given.next() else {
            return Ok(None);
        };
        let (Some(name), None) = (base.get_ref().as_str(), given.next()) else {
            let error = SpecError::at(path, source, base.span(), "expected one system to extend");
            return Err(error.help("write `extends = \"redis\"`, or `extends = \"../my-server\"`"));
        };
        Ok(Some(Extension {
            path: path.to_owned(),
            source: source.to_owned(),
            base: Spanned::new(base.span(), name.to_owned()),
        }))
    }

    /// An error at the value of `extends`.
    pub(super) fn error(&self, message: impl ToString) -> SpecError {
        SpecError::at(
            &self.path,
            &self.source,
            self.base.span(),
            message.to_string(),
        )
    }

    /// Adds the files of the base, and replaces the definition with the merged one.
    pub(super) fn apply(
        &self,
        folder: &mut Folder,
        base: &Folder,
        version: Option<&str>,
    ) -> Result<(), SpecError> {
        let parse = |text: &str| text.parse::<DocumentMut>().map_err(|why| self.error(why));
        let (about, own) = split_leading_comment(&self.source);
        let mut own = parse(own)?;
        let mut merged =
            parse(split_leading_comment(&base.text(DEFINITION_FILE).unwrap_or_default()).1)?;
        own.retain(|key, _| !KEYS.contains(&key));
        if let Some(version) = version {
            if own.contains_key("software") {
                let error = self.error(
                    "a system has one version, and `[software]` here replaces that of the base",
                );
                return Err(error.help(
                    "remove `@VERSION`, and select the server with a parameter such as `bin`",
                ));
            }
            merged["software"]["version"] = value(version);
        }
        if !own.contains_key("software") && has_own_version(&own, &merged) {
            merged.remove("software");
        }
        let replaces_files = folder.inherit(base, "");
        // Another client may ignore keys, and would mix a probe's writes with the workload's.
        let command = merged
            .get("client")
            .and_then(Item::as_str)
            .unwrap_or_default();
        let is_edited = |file: &str| folder.text(file) != base.text(file);
        if own.contains_key("client") || command.split_whitespace().any(is_edited) {
            merged.remove("probe");
        }
        if own.contains_key("client")
            && let Some(mut status) = take_client(&mut merged, &mut own)
            && !own.contains_key("status")
        {
            if replaces_files {
                folder.inherit(base, BASE_DIR);
                status = format!("export PYTHONPATH=\"$PWD:$PYTHONPATH\"; cd {BASE_DIR}; {status}");
            }
            merged["status"] = value(status);
        }
        if own.contains_key("software") {
            merged.remove("version");
        }
        if own.contains_key("start") {
            merged.remove("services");
        } else if own.contains_key("services") {
            move_start_to_services(&mut merged, self.base.get_ref());
        }
        merge(&mut merged, &own);
        folder.set_text(DEFINITION_FILE, format!("{about}{merged}"));
        Ok(())
    }

    /// Moves an error from the merged definition to the written one.
    pub(super) fn locate(&self, error: SpecError) -> SpecError {
        if error.path != self.path || error.source == self.source {
            return error;
        }
        // An error about the whole definition has no line, so it is neither written nor inherited.
        if error.span == (0..0) {
            return SpecError {
                source: self.source.clone(),
                ..error
            };
        }
        let tables = DeTable::parse(&error.source)
            .ok()
            .zip(DeTable::parse(&self.source).ok());
        let span = tables
            .and_then(|(merged, own)| written_span(merged.get_ref(), own.get_ref(), &error.span));
        let line = error
            .source
            .lines()
            .nth(error.place().0 - 1)
            .unwrap_or_default();
        let inherited = format!("this line is inherited: {}", line.trim());
        let help = match (&span, error.help) {
            (Some(_), help) => help,
            (None, Some(help)) => Some(format!("{inherited}\n{help}")),
            (None, None) => Some(inherited),
        };
        SpecError {
            source: self.source.clone(),
            span: span.unwrap_or(self.base.span()),
            help,
            ..error
        }
    }
}

fn split_leading_comment(source: &str) -> (&str, &str) {
    let lines = source
        .split_inclusive('\n')
        .take_while(|line| line.starts_with('#'));
    source.split_at(lines.map(str::len).sum())
}

/// Whether the extension uses a parameter `version` for a purpose of its own, and the base works
/// without its `[software]`. A base can then gain that table without breaking its extensions.
fn has_own_version(own: &Table, base: &Table) -> bool {
    let sets_version = |table: Option<&Item>| table.is_some_and(|it| it.get("version").is_some());
    sets_version(own.get("params"))
        && reads_version(own)
        && !sets_version(base.get("software"))
        && !reads_version(base)
}

/// Whether a template outside `[software]` reads the parameter `version`.
fn reads_version(definition: &Table) -> bool {
    struct Found(bool);
    impl Visit<'_> for Found {
        fn visit_string(&mut self, text: &Formatted<String>) {
            self.0 |= reads_parameter(text.value(), "version");
        }
    }
    let mut found = Found(false);
    for (_, item) in definition.iter().filter(|it| it.0 != "software") {
        found.visit_item(item);
    }
    found.0
}

/// Removes what belongs to the base's client. Returns the program that reports a server's status,
/// if it can still run.
fn take_client(base: &mut Table, own: &mut Table) -> Option<String> {
    let has_status = base.remove("functions").is_none_or(|listed| {
        let mut names = listed.as_array().into_iter().flatten();
        names.any(|name| name.as_str() == Some("status"))
    });
    base.remove("workloads");
    if let Some(ranges) = base.get_mut("ranges").and_then(Item::as_table_like_mut) {
        ranges.remove("skip-workloads");
    }
    let software = |key: &str| base.get("software").and_then(|table| table.get(key));
    let needs_installation = software("version").is_some();
    let runs_on_host =
        !needs_installation || software("client-only").and_then(Item::as_bool) == Some(true);
    let keeps_servers = !own.contains_key("start") && !own.contains_key("services");
    let mut can_run = true;
    if let Some(libraries) = own.get_mut("software").and_then(Item::as_table_like_mut) {
        can_run = !needs_installation;
        if runs_on_host && keeps_servers && !lists_server(libraries, base) {
            libraries.entry("client-only").or_insert(value(true));
        }
    }
    let client = base.get("client").filter(|_| has_status && can_run);
    Some(base.get("status").or(client)?.as_str()?.to_owned())
}

/// Whether a `[software]` table lists a package of programs that the base's servers come from. Other
/// registries say nothing: ZooKeeper's jar, for example, is also its client library.
fn lists_server(software: &dyn TableLike, base: &Table) -> bool {
    let of_base = base.get("software").and_then(Item::as_table_like);
    let of_servers =
        of_base.filter(|it| it.get("client-only").and_then(Item::as_bool) != Some(true));
    let mut servers = of_servers.map(program_packages).unwrap_or_default();
    // The other packages of the host may be those of the base's client.
    servers.extend(
        package_names(base.get("packages"))
            .filter(|it| !it.starts_with("python"))
            .take(1),
    );
    program_packages(software)
        .iter()
        .any(|it| servers.contains(it))
}

fn program_packages(software: &dyn TableLike) -> Vec<&str> {
    let lists = ["conda", "debian"].map(|registry| software.get(registry));
    lists.into_iter().flat_map(package_names).collect()
}

/// The names in a list of packages, without their versions.
fn package_names(list: Option<&Item>) -> impl Iterator<Item = &str> {
    let entries = list.and_then(Item::as_array).into_iter().flatten();
    entries.filter_map(|it| it.as_str()?.split(['=', '<', '>', '~', '!', ' ']).next())
}

/// Makes the base's only service an entry of `[services]`, so that others can run beside it.
fn move_start_to_services(base: &mut Table, name: &str) {
    let name = name
        .trim_end_matches('/')
        .rsplit('/')
        .next()
        .unwrap_or(name);
    let name = name
        .split('@')
        .next()
        .filter(|name| !name.starts_with('.'))
        .unwrap_or("server");
    for key in ["start", "restart", "after-start"] {
        if let Some(item) = base.remove(key) {
            base["services"][name][key] = item;
        }
    }
}

fn merge(merged: &mut Table, own: &Table) {
    for (key, item) in own {
        let removes = |item: &Item| item.as_bool() == Some(false) && !WITH_BOOLEANS.contains(&key);
        let Some(inherited) = merged.get_mut(key) else {
            // The base's client is not made the `status` program if this key is given.
            if !(key == "status" && removes(item)) {
                insert(merged, own, key);
            }
            continue;
        };
        let tables = (inherited.clone().into_table(), item.clone().into_table());
        if removes(item) {
            merged.remove(key);
        } else if let (true, (Ok(mut table), Ok(entries))) = (MERGED_TABLES.contains(&key), tables)
        {
            table.set_dotted(false);
            for (name, entry) in &entries {
                if !(removes(entry) && table.remove(name).is_some()) {
                    insert(&mut table, &entries, name);
                }
            }
            merged.insert(key, Item::Table(table));
        } else if let (true, Some(theirs), Some(mine)) = (
            JOINED_LISTS.contains(&key),
            as_list(inherited),
            as_list(item),
        ) {
            let is_new = |it: &&toml_edit::Value| {
                !it.is_str() || mine.iter().all(|own| own.as_str() != it.as_str())
            };
            *inherited = value(toml_edit::Array::from_iter(
                mine.iter().chain(theirs.iter().filter(is_new)),
            ));
        } else {
            insert(merged, own, key);
        }
    }
}

/// The elements of an array, or of an array of tables.
fn as_list(item: &Item) -> Option<toml_edit::Array> {
    item.clone().into_value().ok()?.as_array().cloned()
}

/// Copies an entry. A value without a comment keeps the description of the one that it replaces.
fn insert(merged: &mut Table, own: &Table, key: &str) {
    let mut item = own[key].clone();
    if let (Some(new), Some(old)) = (
        item.as_value_mut(),
        merged.get(key).and_then(Item::as_value),
    ) && new
        .decor()
        .suffix()
        .and_then(|it| it.as_str())
        .is_none_or(|it| !it.contains('#'))
    {
        *new.decor_mut() = old.decor().clone();
    }
    merged.insert(key, item);
}

/// The span in `own` of the key or value that has this span in `merged`.
fn written_span(
    merged: &DeTable<'_>,
    own: &DeTable<'_>,
    span: &Range<usize>,
) -> Option<Range<usize>> {
    merged.iter().find_map(|(key, value)| {
        let (own_key, own_value) = own
            .iter()
            .find(|(other, _)| other.get_ref() == key.get_ref())?;
        if let Some(found) = written_span_within(value.get_ref(), own_value.get_ref(), span) {
            return Some(found);
        }
        // The rest of a joined list is inherited.
        if let (DeValue::Array(all), DeValue::Array(written)) =
            (value.get_ref(), own_value.get_ref())
            && all
                .iter()
                .skip(written.len())
                .any(|it| it.span().contains(&span.start))
        {
            return None;
        }
        let pairs = [
            (key.span(), own_key.span()),
            (value.span(), own_value.span()),
        ];
        let (from, to) = pairs
            .into_iter()
            .find(|(from, _)| from.contains(&span.start))?;
        let start = to.start + span.start - from.start;
        if from.len() == to.len() && value.get_ref().is_str() {
            Some(start..to.end.min(start + span.len()))
        } else {
            Some(to)
        }
    })
}

/// The same within a table, or a list of tables. A joined list begins with the written elements.
fn written_span_within(
    merged: &DeValue<'_>,
    own: &DeValue<'_>,
    span: &Range<usize>,
) -> Option<Range<usize>> {
    match (merged, own) {
        (DeValue::Table(merged), DeValue::Table(own)) => written_span(merged, own, span),
        (DeValue::Array(merged), DeValue::Array(own)) => (merged.iter().zip(own.iter()))
            .find_map(|(merged, own)| written_span_within(merged.get_ref(), own.get_ref(), span)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::super::tests::parse_definition;
    use crate::System;

    const LIBRARY: &str = "# Mine.\nextends = 'redis'\nclient = '''\ntrue\nlock {{hz}}'''\npackages = ['mine']\n\
                           params.hz = 7\nfaults.snapshot = false\n";

    #[test]
    fn the_servers_are_inherited_and_the_base_client_reports_their_status() {
        let system = parse_definition(LIBRARY).unwrap();
        let params = system.defaults();
        assert_eq!((system.port(), &*system.about()), (6379, "Mine."));
        assert_eq!(system.client_line(params, "s").unwrap(), "true\nlock 7");
        assert_eq!(
            system.status_line(params, "s").unwrap().unwrap(),
            "/usr/bin/python3 client.py"
        );
        assert_eq!(system.packages()[..2], ["mine", "redis-server"]);
        assert!(system.fault("snapshot").is_none() && system.fault("rewrite-aof").is_some());
        assert!(system.functions().is_none() && system.skipped_workloads().is_empty());
        assert_eq!(system.folder().text("claims.toml"), None);
    }

    #[test]
    fn a_library_is_not_installed_on_the_inherited_servers() {
        let system = parse_definition(&format!("{LIBRARY}software.pypi = ['a==1']")).unwrap();
        assert!(!system.installs_servers());
        assert_eq!(system.version_line(system.defaults(), "s").unwrap(), None);
        let system = parse_definition("extends = 'redis@7.2'\nservices.proxy = 'p'").unwrap();
        assert_eq!(system.selected_version(system.defaults()), Some("7.2"));
        assert_eq!(system.services_on("n1").count(), 2);
    }

    #[test]
    fn the_servers_use_an_installation_that_lists_their_package() {
        for (base, software, installs_servers) in [
            ("consul", "conda = ['consul']", true),
            ("consul", "conda = ['go', 'consul=1.7.3']", true),
            ("postgres", "conda = ['postgresql>=16']", true),
            ("etcd", "debian = ['etcd-server=3.4.23']", true),
            ("consul", "conda = ['consul']\nclient-only = true", false),
            ("consul", "conda = ['go']\npypi = ['consul']", false),
        ] {
            let text =
                format!("extends = '{base}'\nclient = 'c'\n[software]\nversion = '1'\n{software}");
            assert_eq!(
                parse_definition(&text).unwrap().installs_servers(),
                installs_servers,
                "{text}"
            );
        }
    }

    #[test]
    fn an_own_parameter_named_version_selects_no_installation() {
        let parse = |base: &str, file: &str| {
            parse_definition(&format!(
                "extends = '{base}'\nparams.version = '15'\nfiles.pg = '{file}'"
            ))
        };
        assert!(!parse("patroni", "{{version}}").unwrap().is_installable());
        // Here, the host's servers would silently replace the version that the user meant.
        for (base, file) in [
            ("patroni", ""),
            ("patroni@4.1.6", "{{version}}"),
            ("zookeeper", "{{version}}"),
        ] {
            let error = parse(base, file).unwrap_err();
            assert!(error.message.contains("declares the parameter"), "{error}");
        }
    }

    #[test]
    fn every_built_in_system_can_be_extended() {
        for name in crate::names() {
            let system = parse_definition(&format!("extend = '{name}'\nfiles.added = ''")).unwrap();
            assert_eq!(system.defaults(), crate::find(name).unwrap().defaults());
        }
    }

    #[test]
    fn an_error_points_to_the_written_line() {
        for (from, to, line, expected) in [
            ("redis", "rediss", 2, "did you mean `redis`"),
            ("'redis'", "['redis']", 2, "one system"),
            ("redis", "./nowhere", 2, "no such directory"),
            ("{{hz}}", "{{hertz}}", 5, "unknown name"),
            ("packages", "pakages", 6, "unknown field"),
            ("= 7", "= [7]", 7, "must be a string"),
            ("snapshot", "snapshoot", 8, "invalid type"),
            ("hz = 7", "appendfsync = 'no'", 2, "no effect"),
            (
                "params.hz = 7",
                "params.hz = 7\nroles.store = 1",
                8,
                "no service",
            ),
            (
                "hz = 7",
                "hz = 7\nparams.lock-delay = 'soon'",
                8,
                "duration",
            ),
        ] {
            let error = parse_definition(&LIBRARY.replace(from, to)).unwrap_err();
            assert_eq!(error.place().0, line, "{error}");
            assert!(error.message.contains(expected), "{error}");
        }
    }

    #[test]
    fn an_error_blames_no_written_line_for_what_is_missing_or_inherited() {
        let missing = parse_definition("extends = 'etcd'\nclient = false").unwrap_err();
        assert_eq!(missing.span, 0..0, "{missing}");
        assert!(!missing.help.unwrap().contains("inherited"));

        let root = tempfile::tempdir().unwrap();
        let entry = |params: &str| {
            format!(
                "documented = [{{ fingerprint = 'lost-writes', about = 'It is so.', url = 'https://example.org', {params} }}]"
            )
        };
        let base = "client = 'c'\nstart = 's'\nroles.db = 1\nparams.mode = 'a'";
        let base = base.replace(
            "start = 's'",
            "services = { s = 's', db = { start = 'd', on = 'db' } }",
        );
        fs::create_dir_all(root.path().join("base")).unwrap();
        fs::create_dir_all(root.path().join("own")).unwrap();
        let base = format!("{base}\n{}", entry("params = { mode = 'a' }"));
        fs::write(root.path().join("base/system.toml"), base).unwrap();
        for (own, inherited) in [
            ("services.db = false".to_owned(), "db = 1"),
            (format!("params.mode = 1\n{}", entry("")), "mode = 'a'"),
        ] {
            let text = format!("# Mine.\nextends = '../base'\n{own}");
            fs::write(root.path().join("own/system.toml"), text).unwrap();
            let error = System::load(&root.path().join("own")).unwrap_err();
            assert_eq!(error.place().0, 2, "{error}");
            let help = error.help.unwrap();
            assert!(
                help.starts_with("this line is inherited") && help.contains(inherited),
                "{help}"
            );
        }
    }

    #[test]
    fn a_copy_needs_no_base_and_a_cycle_is_refused() {
        let root = tempfile::tempdir().unwrap();
        let dir = |name: &str| root.path().join(name);
        for (name, text) in [("a", "start = 's'"), ("b", "extends = '../a'")] {
            fs::create_dir(dir(name)).unwrap();
            fs::write(
                dir(name).join("system.toml"),
                format!("client = 'c'\n{text}"),
            )
            .unwrap();
            fs::write(dir(name).join("c"), name).unwrap();
        }
        let system = System::load(&dir("b")).unwrap();
        system.folder().write_to(&dir("copy")).unwrap();
        fs::write(dir("a/system.toml"), "extends = '../b'").unwrap();
        let copy = System::load(&dir("copy")).unwrap();
        let texts = ["c", "extended/c"].map(|file| copy.folder().text(file).unwrap());
        assert_eq!(texts, ["b", "a"]);
        assert!(
            System::load(&dir("b"))
                .unwrap_err()
                .message
                .contains("itself")
        );
    }
}

//! Renders script and file templates with a node's variables and the system's parameters.
//!
//! The syntax is Jinja. An undefined name is an error, never an empty string.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, LazyLock, Mutex, OnceLock, PoisonError};

use minijinja::value::ValueKind;
use minijinja::value::{Enumerator, Object, ObjectRepr};
use minijinja::{Environment, ErrorKind, UndefinedBehavior, Value, escape_formatter};
use params::{Params, parse_duration};

use crate::host_names::{self, BY_NAME};
use crate::server::{Server, client_port_of};

/// The cluster data that templates can use in addition to parameters.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TemplateContext<'a> {
    /// The node that the template is rendered for, if any.
    pub(crate) server: Option<&'a Server>,
    /// All nodes of the system.
    pub(crate) cluster: &'a [Server],
    /// The node that a membership hook adds or removes.
    pub(crate) member: Option<&'a Server>,
    /// One client port for all servers, or one per server.
    pub(crate) ports: &'a [u16],
    /// The executable of schism, as the node sees it.
    pub(crate) schism: &'a str,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct TemplateError {
    pub(crate) message: String,
    /// The one-based line in the template.
    pub(crate) line: Option<usize>,
}

/// Renders a template. `names` are additional variables, which a parameter of the same name
/// shadows.
///
/// # Errors
/// [`TemplateError`] if the template has a syntax error, uses an undefined name or rejects its
/// parameters.
pub(crate) fn render(
    text: &str,
    context: TemplateContext<'_>,
    params: &Params,
    names: BTreeMap<String, Value>,
) -> Result<String, TemplateError> {
    let variables = Arc::new(Variables::new(context, params, names));
    // Jinja strips the final line feed, which a file must keep.
    let end = if text.ends_with('\n') { "\n" } else { "" };
    let rendered = compile(text).and_then(|compiled| {
        let template = compiled.environment.get_template(NAME)?;
        template.render(Value::from_dyn_object(variables.clone()))
    });
    rendered
        .map(|text| text + end)
        .map_err(|error| TemplateError {
            line: error.line(),
            message: match (error.kind(), error.detail()) {
                (ErrorKind::UndefinedError, _) => {
                    let known = Vec::from_iter(variables.names());
                    let unknown = error.range().and_then(|range| text.get(range));
                    let unknown =
                        unknown.map_or_else(String::new, |name| format!(" `{}`", name.trim()));
                    format!("unknown name{unknown} (known: {})", known.join(", "))
                }
                (_, Some(detail)) => detail.to_owned(),
                (kind, None) => kind.to_string(),
            },
        })
}

/// The name of every template. It has no extension, which would select a kind of escaping.
const NAME: &str = "<string>";

struct Compiled {
    /// Owns the template, as [`NAME`].
    environment: Environment<'static>,
    variables_read: OnceLock<BTreeSet<String>>,
}

/// Compiles a text once, because each cell renders all templates of its system for every node.
fn compile(text: &str) -> Result<Arc<Compiled>, minijinja::Error> {
    static EMPTY: LazyLock<Environment<'static>> = LazyLock::new(new_environment);
    static ALL: Mutex<BTreeMap<String, Arc<Compiled>>> = Mutex::new(BTreeMap::new());
    let mut all = ALL.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some(compiled) = all.get(text) {
        return Ok(compiled.clone());
    }
    let mut environment = EMPTY.clone();
    environment.add_template_owned(NAME, text.to_owned())?;
    let compiled = Arc::new(Compiled {
        environment,
        variables_read: OnceLock::new(),
    });
    all.insert(text.to_owned(), compiled.clone());
    Ok(compiled)
}

fn new_environment() -> Environment<'static> {
    let mut environment = Environment::new();
    environment.set_undefined_behavior(UndefinedBehavior::Strict);
    environment.add_function("refuse", |why: String| -> Result<Value, minijinja::Error> {
        Err(minijinja::Error::new(ErrorKind::InvalidOperation, why))
    });
    environment.add_filter("quote", |value: Value| match value.kind() {
        ValueKind::Bool => value.is_true().to_string(),
        _ => quote(&value.to_string()),
    });
    environment.add_filter("quote_words", |value: Value| {
        value
            .to_string()
            .split_whitespace()
            .map(quote)
            .collect::<Vec<_>>()
            .join(" ")
    });
    environment.set_formatter(|out, state, value| match value.kind() {
        // Lowercase, as in configuration files and shells; Jinja would write `True`.
        ValueKind::Bool => write!(out, "{}", value.is_true()).map_err(minijinja::Error::from),
        _ => escape_formatter(out, state, value),
    });
    environment
}

/// Quotes text as one shell word. Only a leading `~/` is still expanded.
pub fn quote(text: &str) -> String {
    match text.strip_prefix("~/") {
        Some("") => text.to_owned(),
        Some(rest) => format!("~/{}", params::shell::quote(rest)),
        None => params::shell::quote(text),
    }
}

/// Variables that shadow a parameter of the same name.
pub(crate) const BUILT_IN: &[&str] = &[
    "dir", "index", "ip", "name", "nodes", "params", "port", "schism",
];

/// The internal parameter that counts how often a node joined the running cluster. Templates see it
/// as `joins` and `joining`, and not in `params`.
pub(crate) const JOINS: &str = "schism.joins";

pub(crate) fn node_join_count(params: &Params) -> u64 {
    let count = params.iter().find(|(name, _)| *name == JOINS);
    count.and_then(|(_, count)| count.as_u64()).unwrap_or(0)
}

/// The name of a parameter in templates, where names have no hyphens.
pub(crate) fn variable_name_of(parameter: &str) -> String {
    parameter.replace('-', "_")
}

/// Whether any branch of a template may read a parameter, by its variable or through `params`.
pub(crate) fn reads_parameter(text: &str, variable: &str) -> bool {
    compile(text).is_ok_and(|compiled| {
        let names = compiled.variables_read.get_or_init(|| {
            let template = compiled.environment.get_template(NAME).into_iter();
            template
                .flat_map(|it| it.undeclared_variables(false))
                .collect()
        });
        names.contains("params") || (names.contains(variable) && !BUILT_IN.contains(&variable))
    })
}

type Scope = Arc<BTreeMap<String, Value>>;

/// The variables of one rendering. Each scope shadows those after it.
#[derive(Debug)]
struct Variables([Scope; 3]);

impl Variables {
    fn new(
        context: TemplateContext<'_>,
        params: &Params,
        mut others: BTreeMap<String, Value>,
    ) -> Variables {
        thread_local! {
            /// Consecutive templates mostly have the same parameters.
            static LATEST: RefCell<Option<(Params, Scope)>> = const { RefCell::new(None) };
        }
        let of_params = LATEST.with_borrow_mut(|latest| {
            latest.take_if(|(known, _)| known != params);
            let convert = || (params.clone(), Arc::new(param_variables(params)));
            latest.get_or_insert_with(convert).1.clone()
        });
        if context.server.is_some() {
            let joins = node_join_count(params);
            others.insert("joins".to_owned(), joins.into());
            others.insert("joining".to_owned(), (joins > 0).into());
        }
        let mut own = context_variables(context, host_names::is_set(params, BY_NAME));
        // A parameter or a role may have this name too.
        if let Some((name, host)) = own.remove_entry("host") {
            others.entry(name).or_insert(host);
        }
        Variables([own.into(), of_params, others.into()])
    }

    fn names(&self) -> BTreeSet<&str> {
        let names = self.0.iter().flat_map(|scope| scope.keys());
        names.map(String::as_str).collect()
    }
}

impl Object for Variables {
    fn get_value(self: &Arc<Self>, name: &Value) -> Option<Value> {
        let name = name.as_str()?;
        self.0.iter().find_map(|scope| scope.get(name)).cloned()
    }

    fn enumerate(self: &Arc<Self>) -> Enumerator {
        Enumerator::Values(self.names().into_iter().map(Value::from).collect())
    }
}

/// A parameter's value as the programs get it.
pub(crate) fn decrypted(value: &serde_json::Value) -> serde_json::Value {
    match value.as_str() {
        Some(text) => crate::encryption::decrypt_if_possible(text).into(),
        None => value.clone(),
    }
}

fn param_variables(params: &Params) -> BTreeMap<String, Value> {
    let all: BTreeMap<String, Value> = params
        .iter()
        .filter(|(name, _)| *name != JOINS)
        .map(|(name, value)| (name.to_owned(), to_template_value(&decrypted(value))))
        .collect();
    let mut names: BTreeMap<String, Value> = all
        .iter()
        .map(|(name, value)| (variable_name_of(name), value.clone()))
        .collect();
    names.insert("params".to_owned(), Value::from_object(all));
    names
}

fn context_variables(context: TemplateContext<'_>, by_name: bool) -> BTreeMap<String, Value> {
    let mut names: BTreeMap<String, Value> = BTreeMap::new();
    names.insert("schism".to_owned(), context.schism.into());
    names.insert(
        "port".to_owned(),
        client_port_of(context.ports, "n1").into(),
    );
    let Some(server) = context.server else {
        return names;
    };
    if let Some(member) = context.member {
        names.insert(
            "member".to_owned(),
            Value::from_object(node_variables(0, member, context.ports, by_name)),
        );
    }
    let nodes = context.cluster.iter().enumerate();
    let nodes = nodes
        .map(|(at, server)| Value::from_object(node_variables(at, server, context.ports, by_name)));
    names.insert("nodes".to_owned(), nodes.collect());
    let at = |other: &Server| other.name == server.name;
    let at = context.cluster.iter().position(at).unwrap_or(0);
    names.extend(node_variables(at, server, context.ports, by_name));
    names
}

pub(crate) fn node_variables(
    at: usize,
    server: &Server,
    ports: &[u16],
    by_name: bool,
) -> BTreeMap<String, Value> {
    // A node keeps its number when the membership changes.
    let number = server
        .name
        .trim_start_matches(char::is_alphabetic)
        .parse()
        .ok();
    let host = if by_name {
        host_names::host_name(&server.name)
    } else {
        server.addr.to_string()
    };
    let variables: [(&str, Value); 6] = [
        ("host", host.into()),
        ("name", server.name.as_str().into()),
        ("ip", server.addr.to_string().into()),
        ("index", number.unwrap_or(at + 1).into()),
        ("dir", server.dir.display().to_string().into()),
        ("port", client_port_of(ports, &server.name).into()),
    ];
    variables
        .map(|(name, value)| (name.to_owned(), value))
        .into()
}

fn to_template_value(value: &serde_json::Value) -> Value {
    match value {
        serde_json::Value::Bool(switch) => Value::from(*switch),
        serde_json::Value::Number(number) => match (number.as_u64(), number.as_i64()) {
            (Some(integer), _) => Value::from(integer),
            (_, Some(integer)) => Value::from(integer),
            _ => Value::from(number.as_f64().unwrap_or(f64::NAN)),
        },
        serde_json::Value::String(text) => match parse_duration(text) {
            Ok(ns) => Value::from_object(TemplateDuration {
                text: text.clone(),
                ns,
            }),
            Err(_) => Value::from(text.as_str()),
        },
        other => Value::from(other.to_string()),
    }
}

/// A duration in a template. It renders as written, or as a number with `.ns`, `.us`, `.ms` or
/// `.s`.
#[derive(Debug)]
struct TemplateDuration {
    text: String,
    ns: u64,
}

impl Object for TemplateDuration {
    fn repr(self: &Arc<Self>) -> ObjectRepr {
        ObjectRepr::Plain
    }

    fn get_value(self: &Arc<Self>, unit: &Value) -> Option<Value> {
        let ns = match unit.as_str()? {
            "ns" => 1,
            "us" => 1_000,
            "ms" => 1_000_000,
            "s" => 1_000_000_000,
            _ => return None,
        };
        Some(if self.ns.is_multiple_of(ns) {
            Value::from(self.ns / ns)
        } else {
            Value::from(self.ns as f64 / ns as f64)
        })
    }

    fn render(self: &Arc<Self>, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn render_for_sample_cluster(text: &str) -> Result<String, TemplateError> {
        let cluster: Vec<Server> = (1..=3).map(Server::placeholder).collect();
        let params = json!({"election-timeout": "1500ms", "no-fsync": true, "user": "root"});
        let params: Params = params.as_object().unwrap().clone().into_iter().collect();
        let context = TemplateContext {
            member: None,
            server: Some(&cluster[1]),
            cluster: &cluster,
            ports: &[7],
            schism: "/bin/schism",
        };
        render(text, context, &params, BTreeMap::new())
    }

    #[test]
    fn templates_can_use_nodes_and_parameters() {
        for (text, expected) in [
            (
                "{{name}} {{ip}}:{{port}} {{index}} {{dir}}",
                "n2 10.9.0.2:7 2 /nodes/n2",
            ),
            (
                "{% for n in nodes %}{{n.name}}={{n.ip}}{{ \",\" if not loop.last }}{% endfor %}",
                "n1=10.9.0.1,n2=10.9.0.2,n3=10.9.0.3",
            ),
            ("{{ nodes|length // 2 + 1 }} {{nodes[0].name}}", "2 n1"),
            (
                "{{election_timeout}} {{election_timeout.ms}} {{election_timeout.ms // 10}} {{election_timeout.s}}",
                "1500ms 1500 150 1.5",
            ),
            (
                "{% for name, on in params|items if on is true %}--{{name}}{% endfor %}",
                "--no-fsync",
            ),
            ("{{user}} {{schism}}", "root /bin/schism"),
        ] {
            assert_eq!(
                render_for_sample_cluster(text).as_deref(),
                Ok(expected),
                "{text}"
            );
        }
    }

    #[test]
    fn an_unknown_name_is_an_error_with_its_line() {
        let error = render_for_sample_cluster("a\nb {{ prot }}").unwrap_err();
        assert_eq!(error.line, Some(2));
        assert!(error.message.contains("unknown name"), "{error:?}");
        assert!(error.message.contains("port, schism, user"), "{error:?}");
        let error = render_for_sample_cluster(
            "{% if election_timeout.ms > 1000 %}{{ refuse(\"too long\") }}{% endif %}",
        );
        assert_eq!(error.unwrap_err().message, "too long");
        assert!(render_for_sample_cluster("{% if %}").is_err());
    }
}

//! Translates the function names and fields of a history into those that checkers read.
//!
//! This file parses the rules of `schism check --map`; `apply` rewrites the history.

mod apply;
mod claims;
mod locks;

pub(crate) use locks::copy_fencing_tokens;

/// The mapping target that drops a function or a field.
const IGNORE: &str = "ignore";
/// The mapping target that turns a function's results into observations of the leader.
const LEADER: &str = "leader";
/// The mapping target that turns a function into a `cas` from null.
const PUT_IF_ABSENT: &str = "put-if-absent";

/// The special mapping targets that rewrite operations instead of renaming them, with their
/// documentation.
pub(crate) const REWRITES: &[(&str, &str)] = &[
    (
        IGNORE,
        "the function does not affect the object under test; its operations are skipped",
    ),
    (
        PUT_IF_ABSENT,
        "writes its value if the key has none; checked as a `cas` from null",
    ),
    (
        LEADER,
        "returns the `leader` and the `term`; checked by `split-brain`",
    ),
];

/// The roles that a mapping rule can assign to a field, with their documentation.
pub(crate) const ROLES: &[(&str, &str)] = &[
    (
        "key",
        "the lock, register or other object that the operation works on",
    ),
    ("value", "the argument or result"),
    ("token", "the fencing token, an integer"),
    (
        "owner",
        "the client that holds a lock, if that is not the process",
    ),
    ("ttl_ms", "the time to live of a lease, in milliseconds"),
    ("ttl_s", "the time to live of a lease, in seconds"),
    (
        "permits",
        "how many permits of a semaphore are taken or returned",
    ),
    ("leader", "the name of the leader"),
    ("term", "the term of the leader, an integer"),
    ("node", "the node that responded"),
    (
        "final",
        "`true` on a final read of a set or counter, like `:final?`",
    ),
    (IGNORE, "the field has no meaning for the check"),
];

/// A rule that is malformed or does not fit the history.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("--map {rule}: {message}")]
pub struct MappingError {
    rule: String,
    message: String,
}

/// Why one rule cannot be parsed or added.
#[derive(Debug, thiserror::Error)]
enum RuleError {
    #[error("expected FROM=TO, such as `lock=acquire` or `.value=key`")]
    Syntax,
    #[error("the field comes first: `{to}={from}`")]
    Reversed { from: String, to: String },
    #[error("`{role}` is the role of a field, and a field starts with a dot: `.{field}={role}`")]
    MissingDot { field: String, role: String },
    #[error("`{function}` is already mapped to `{earlier}`")]
    FunctionMappedTwice { function: String, earlier: String },
    #[error("expected a field name or list index after each dot")]
    EmptyPathSegment,
    #[error(
        "unknown role `{0}`; expected one of {known}",
        known = Vec::from_iter(role_names()).join(", ")
    )]
    UnknownRole(String),
    #[error("the {role} is already taken from `{path}`")]
    RoleAssignedTwice { role: &'static str, path: String },
}

fn role_names() -> impl Iterator<Item = &'static str> {
    ROLES.iter().map(|&(role, _)| role)
}

/// Rules of the form `FUNCTION=FUNCTION` and `[FUNCTION].PATH=ROLE`, separated by commas.
///
/// ```
/// let mapping: history::Mapping = "lock=acquire,.value=key".parse()?;
/// let mut history = history::read_bytes(b"{:process 0 :type :invoke :f :lock :value 7}")?.history;
/// mapping.apply(&mut history)?;
/// assert_eq!(history.event(0).f(), "acquire");
/// assert_eq!(history.event(0).key().and_then(|key| key.as_i64()), Some(7));
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug, Clone, Default)]
pub struct Mapping {
    /// Function renamings: the name in the file, and the name that checkers expect.
    functions: Vec<(String, String)>,
    /// The field rules. Function-specific rules come last, so that they override general ones.
    fields: Vec<FieldRule>,
}

#[derive(Debug, Clone)]
struct FieldRule {
    /// The function that the rule is limited to; empty for all.
    function: String,
    /// The field's path, which starts with a dot.
    path: String,
    role: &'static str,
}

impl FieldRule {
    fn to_error(&self, message: String) -> MappingError {
        let rule = format!("{}{}={}", self.function, self.path, self.role);
        MappingError { rule, message }
    }
}

impl std::str::FromStr for Mapping {
    type Err = MappingError;

    fn from_str(rules: &str) -> Result<Mapping, MappingError> {
        let mut mapping = Mapping::default();
        for rule in rules.split(',') {
            mapping.add_rule(rule).map_err(|error| MappingError {
                rule: if rule.is_empty() {
                    format!("'{rules}'")
                } else {
                    rule.to_owned()
                },
                message: error.to_string(),
            })?;
        }
        mapping.fields.sort_by_key(|rule| !rule.function.is_empty());
        Ok(mapping)
    }
}

impl Mapping {
    fn add_rule(&mut self, rule: &str) -> Result<(), RuleError> {
        let (from, to) = rule.split_once('=').ok_or(RuleError::Syntax)?;
        let is_keyword = from.trim().starts_with(':');
        let [from, to] = [from, to].map(|name| name.trim().trim_start_matches(':'));
        if from.is_empty() || to.is_empty() {
            return Err(RuleError::Syntax);
        }
        let role = role_names().find(|role| *role == to);
        let is_role_only = role.is_some() && ![IGNORE, LEADER].contains(&to);
        let Some(dot) = from.find('.').filter(|_| !is_keyword || is_role_only) else {
            if to.starts_with('.') {
                return Err(RuleError::Reversed {
                    from: from.to_owned(),
                    to: to.to_owned(),
                });
            }
            if is_role_only {
                return Err(RuleError::MissingDot {
                    field: from.to_owned(),
                    role: to.to_owned(),
                });
            }
            if let Some(other) = self.mapped_function(from).filter(|other| *other != to) {
                return Err(RuleError::FunctionMappedTwice {
                    function: from.to_owned(),
                    earlier: other.to_owned(),
                });
            }
            self.functions.push((from.to_owned(), to.to_owned()));
            return Ok(());
        };
        let (function, path) = from.split_at(dot);
        if path[1..].split('.').any(str::is_empty) {
            return Err(RuleError::EmptyPathSegment);
        }
        let role = role.ok_or_else(|| RuleError::UnknownRole(to.to_owned()))?;
        let conflicts = |other: &&FieldRule| {
            role != IGNORE && other.role == role && other.function == function && other.path != path
        };
        if let Some(other) = self.fields.iter().find(conflicts) {
            return Err(RuleError::RoleAssignedTwice {
                role,
                path: other.path.clone(),
            });
        }
        self.fields.push(FieldRule {
            function: function.to_owned(),
            path: path.to_owned(),
            role,
        });
        Ok(())
    }

    fn mapped_function(&self, function: &str) -> Option<&str> {
        let rule = self.functions.iter().find(|(from, _)| from == function);
        rule.map(|(_, to)| to.as_str())
    }

    /// The rules that only rename a function, as old and new name. The new names are not validated.
    pub fn renamings(&self) -> impl Iterator<Item = (&str, &str)> {
        let all = self
            .functions
            .iter()
            .map(|(from, to)| (from.as_str(), to.as_str()));
        all.filter(|(_, to)| !Mapping::rewrites().any(|name| name == *to))
    }

    /// The special mapping targets that rewrite operations instead of renaming them.
    pub fn rewrites() -> impl Iterator<Item = &'static str> {
        REWRITES.iter().map(|&(name, _)| name)
    }

    pub(crate) fn has_key_rule(&self) -> bool {
        self.fields.iter().any(|rule| rule.role == "key")
    }

    /// The extra fields that format readers must retain. `value` means the value of an `info`
    /// completion, which is otherwise discarded.
    pub(crate) fn field_names(&self) -> Vec<String> {
        let roots = self
            .fields
            .iter()
            .filter_map(|rule| rule.path.split('.').nth(1));
        let roots = roots.chain(crate::fields::WELL_KNOWN.iter().copied());
        let has_claims = self.functions.iter().any(|(_, to)| to == PUT_IF_ABSENT);
        let roots = roots
            .filter(|name| *name != "value")
            .chain(has_claims.then_some("value"));
        roots.map(str::to_owned).collect()
    }
}

//! Builds a suite of one cell from command-line flags.
//!
//! Each flag becomes one line of a suite file, which is resolved like any other. An error on a
//! line is reported at its flag.

use std::ops::Range;
use std::path::Path;

use params::shell;
use params::{ParamKind, SpecError};
use toml::{Table, Value};

use crate::commands::cli::CellArgs;
use crate::definitions::suite::{self, Suite};
use crate::run::preflight::clients::{NEEDS_WORKLOAD, suggest_workloads};

/// The placeholder for the file name in errors.
const ORIGIN: &str = "command line";
const ID_CHARS_MAX: usize = 100;

/// A suite file and the flags that it is generated from.
struct SuiteBuilder {
    toml: String,
    flags: String,
    /// Corresponding byte ranges of `toml` and `flags`.
    spans: Vec<(Range<usize>, Range<usize>)>,
}

/// Why the value of a flag cannot become a line of a suite.
#[derive(Debug, thiserror::Error)]
pub(super) enum FlagError {
    #[error("expected the directory that contains `system.toml`")]
    NotASystemDir,
    #[error("expected NAME=VALUE, found `{0}`")]
    NotASetting(String),
    #[error("expected a fault")]
    NotAFault,
    #[error("`{0}` is given twice")]
    Repeated(String),
    #[error("the fault is injected at once: remove `{0}`")]
    Scheduled(&'static str),
}

/// Builds the suite for `schism run --system`.
pub(super) fn suite_for_run(system: &str, args: &CellArgs) -> Result<Suite, SpecError> {
    let mut draft = SuiteBuilder::new(&cell_id(system, args));
    draft.add_cluster_settings("--system", system, args.nodes, &args.system_param)?;
    if let Some(names) = &args.workload {
        draft.add_flag_as_setting("workload", names, Vec::from_iter(names.split(',')))?;
    }
    if !args.command.is_empty() {
        let run = shell::join(&args.command);
        let line = format!("command = {}", command_table(&run, &args.artifact));
        draft.add_flag("--", &run, Ok(line))?;
    }
    for (key, value) in [("time-limit", &args.time_limit), ("expect", &args.expect)] {
        if let Some(value) = value {
            draft.add_flag_as_setting(key, value, value.as_str())?;
        }
    }
    if args.probe {
        draft.add_flag_as_setting("probe", "", true)?;
    }
    draft.add_params("workload", &args.workload_param)?;
    draft.add_params("checker", &args.checker_param)?;
    if !args.asserts.is_empty() {
        draft.add_flag_as_setting("asserts", &args.asserts.join(","), args.asserts.clone())?;
    }
    draft.toml += "faults = [\n";
    for text in &args.fault {
        let line = parse_fault(text).map(|fault| format!("{fault},"));
        draft.add_flag("--fault", text, line)?;
    }
    draft.toml += "]\n";
    let mut suite = draft.build()?;
    suite.omits_workload = args.workload.is_none() && lacks_workload(&suite);
    // If the definition lists no functions, this is checked after the client's handshake.
    let system = &suite.cells[0].system;
    if suite.omits_workload
        && let Some(help) = system
            .functions()
            .and_then(|it| suggest_workloads(system, &it))
    {
        let span = 0..draft.flags.len() - 1;
        return Err(SpecError::at(ORIGIN, &draft.flags, span, NEEDS_WORKLOAD).help(help));
    }
    Ok(suite)
}

/// Builds the quiet conversation on which `schism sweep` bases its cells.
pub(super) fn suite_for_sweep(args: &crate::commands::cli::SweepArgs) -> Result<Suite, SpecError> {
    let mut draft = SuiteBuilder::new("sweep");
    draft.add_cluster_settings("sweep", &args.system, args.nodes, &args.system_param)?;
    draft.toml += &format!("workload = '{}'\n", workloads::CONVERSATION);
    // The sweep uses `renew` if the client has it, so the checks before it must not require it.
    draft.toml += "workload-params.renewable = false\n";
    if let Some(ttl) = &args.ttl {
        let line = format!("workload-params.ttl = {}", Value::from(ttl.as_str()));
        draft.add_flag("--ttl", ttl, Ok(line))?;
    }
    draft.build()
}

fn command_table(run: &str, artifacts: &[String]) -> Value {
    let entries = [
        ("run", run.into()),
        ("artifacts", artifacts.to_vec().into()),
    ];
    Table::from_iter(entries.map(|(key, value)| (key.to_owned(), value))).into()
}

/// Builds the suite of a command that takes only a cluster, such as `up`. Its workload never runs,
/// and only provides one client node.
pub(super) fn suite_for_cluster(
    command: &str,
    system: &str,
    nodes: Option<u32>,
    params: &[String],
) -> Result<Suite, SpecError> {
    suite_with_faults(command, system, nodes, params, "", &[])
}

/// Like [`suite_for_cluster`], with the faults of a flag. They last until they are healed, unless
/// they set `for`.
pub(super) fn suite_with_faults(
    command: &str,
    system: &str,
    nodes: Option<u32>,
    params: &[String],
    flag: &str,
    faults: &[String],
) -> Result<Suite, SpecError> {
    let mut draft = SuiteBuilder::new(command);
    draft.add_cluster_settings(command, system, nodes, params)?;
    if lacks_workload(&draft.build()?) {
        draft.toml += "workload = 'register'\nworkload-params.clients = 1\n";
    }
    draft.toml += "faults = [\n";
    for text in faults {
        let line = parse_fault(text).and_then(|mut fault| {
            let table = fault.as_table_mut().ok_or(FlagError::NotAFault)?;
            if let Some(key) = ["at", "on", "repeat"]
                .into_iter()
                .find(|it| table.contains_key(*it))
            {
                return Err(FlagError::Scheduled(key));
            }
            table.entry("for").or_insert("end".into());
            Ok(format!("{fault},"))
        });
        draft.add_flag(flag, text, line)?;
    }
    draft.toml += "]\n";
    draft.build()
}

fn lacks_workload(suite: &Suite) -> bool {
    suite.cells[0].workload.name() == workloads::STATUS
}

impl SuiteBuilder {
    fn new(id: &str) -> SuiteBuilder {
        SuiteBuilder {
            toml: format!(
                "name = 'adhoc'\nabout = 'a test from the command line'\njobs = 1\n[[cell]]\nid = '{id}'\n"
            ),
            flags: String::new(),
            spans: Vec::new(),
        }
    }

    /// Adds the suite line for a flag, or reports the flag's error.
    fn add_flag(
        &mut self,
        flag: &str,
        value: &str,
        line: Result<String, FlagError>,
    ) -> Result<(), SpecError> {
        let starts = (self.toml.len(), self.flags.len());
        self.flags += &format!("{flag} {value} ");
        let flag_span = starts.1..self.flags.len() - 1;
        self.toml += &line.map_err(|why| {
            SpecError::at(ORIGIN, &self.flags, flag_span.clone(), why.to_string())
        })?;
        self.toml.push('\n');
        self.spans.push((starts.0..self.toml.len(), flag_span));
        Ok(())
    }

    /// Adds the line `key = value` for the flag `--key text`.
    fn add_flag_as_setting(
        &mut self,
        key: &str,
        text: &str,
        value: impl Into<Value>,
    ) -> Result<(), SpecError> {
        let line = format!("{key} = {}", value.into());
        self.add_flag(&format!("--{key}"), text, Ok(line))
    }

    fn add_cluster_settings(
        &mut self,
        flag: &str,
        system: &str,
        nodes: Option<u32>,
        params: &[String],
    ) -> Result<(), SpecError> {
        let line = system_key(system).map(|name| format!("system = {}", Value::from(name)));
        self.add_flag(flag, system, line)?;
        if let Some(nodes) = nodes {
            self.add_flag_as_setting("nodes", &nodes.to_string(), nodes)?;
        }
        self.add_params("system", params)
    }

    fn add_params(&mut self, owner: &str, params: &[String]) -> Result<(), SpecError> {
        params.iter().try_for_each(|text| {
            let line = parse_setting(text).map(|(name, value)| {
                // `set.rate` is the parameter `rate` of the further workload `set`.
                let levels = if owner == "workload" { 2 } else { 1 };
                let path = name
                    .splitn(levels, '.')
                    .map(|key| Value::from(key).to_string());
                format!(
                    "{owner}-params.{} = {value}",
                    Vec::from_iter(path).join(".")
                )
            });
            self.add_flag(&format!("--{owner}-param"), text, line)
        })
    }

    fn build(&self) -> Result<Suite, SpecError> {
        suite::parse(ORIGIN, &self.toml).map_err(|error| {
            if error.path != ORIGIN {
                return error;
            }
            let overlapping = self
                .spans
                .iter()
                .filter(|(line, _)| line.start <= error.span.end && error.span.start < line.end);
            let span = overlapping
                .map(|(_, flag)| flag.clone())
                .reduce(|first, last| first.start..last.end);
            SpecError {
                source: self.flags.clone(),
                span: span.unwrap_or(0..self.flags.len() - 1),
                ..error
            }
        })
    }
}

/// The value of the key `system` for a name or directory on the command line.
pub(super) fn system_key(system: &str) -> Result<String, FlagError> {
    let (name, _) = suite::split_version_unless_dir(Path::new(""), system);
    match (super::is_system_dir(name), name.contains('/')) {
        (true, false) => Ok(format!("./{system}")),
        (false, true) => Err(FlagError::NotASystemDir),
        _ => Ok(system.to_owned()),
    }
}

/// Parses `NAME=VALUE`, whose value is TOML or else a plain string.
pub(super) fn parse_setting(text: &str) -> Result<(&str, Value), FlagError> {
    let (name, value) = text
        .split_once('=')
        .ok_or_else(|| FlagError::NotASetting(text.to_owned()))?;
    Ok((name, value.parse().unwrap_or_else(|_| value.into())))
}

/// Parses `NAME[:TARGET][:KEY=VALUE]...`.
fn parse_fault(text: &str) -> Result<Value, FlagError> {
    let mut parts = text.split(':').peekable();
    let mut entry = Table::new();
    let mut params = Table::new();
    let fault = parts.next().unwrap_or_default();
    let declared = nemeses::find(fault)
        .map(nemeses::declared)
        .unwrap_or_default();
    entry.insert("fault".to_owned(), fault.into());
    if let Some(target) = parts.next_if(|part| !part.contains('=')) {
        entry.insert("target".to_owned(), target.into());
    }
    for part in parts {
        let (name, mut value) = parse_setting(part)?;
        let takes_text =
            (declared.iter()).any(|it| it.name == name && matches!(it.kind, ParamKind::Text(_)));
        // A shell removes the quotes of `port="2380"`.
        if takes_text && (value.is_integer() || value.is_float()) {
            value = part[name.len() + 1..].into();
        }
        let table = if matches!(name, "at" | "for" | "on" | "repeat") {
            &mut entry
        } else {
            &mut params
        };
        if table.insert(name.to_owned(), value).is_some() {
            return Err(FlagError::Repeated(name.to_owned()));
        }
    }
    entry.insert("params".to_owned(), params.into());
    Ok(entry.into())
}

/// An id such as `etcd-lock-freeze-holder`.
fn cell_id(system: &str, args: &CellArgs) -> String {
    let system = Path::new(system).file_name().and_then(|name| name.to_str());
    let parts = system
        .into_iter()
        .chain((!args.command.is_empty()).then_some(workloads::COMMAND))
        .chain(args.workload.iter().chain(&args.fault).map(String::as_str));
    let words: Vec<_> = parts
        .flat_map(|part| part.split(|c: char| !c.is_ascii_alphanumeric()))
        .filter(|word| !word.is_empty())
        .collect();
    match words.join("-") {
        id if id.is_empty() => "system".to_owned(),
        id => format!("{id:.ID_CHARS_MAX$}"),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_number_is_kept_as_written_where_a_fault_takes_text() {
        let param = |text, name: &str| super::parse_fault(text).unwrap()["params"][name].clone();
        assert_eq!(param("partition:n2:port=2380", "port"), "2380".into());
        assert_eq!(param("cut:n2:port='2380'", "port"), "2380".into());
        assert_eq!(param("upgrade:all:to=3.10", "to"), "3.10".into());
        assert_eq!(
            param("duplicate:probability=0.5", "probability"),
            0.5.into()
        );
    }
}

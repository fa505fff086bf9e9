//! `schism check`: runs checkers on recorded histories.

use report::RunLines as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{anyhow, bail};
use checkers::{CheckResult, Checker, Verdict};
use history::{History, Mapping, Options};
use params::SpecError;
use policy::{Judgement, RunStatus};
use records::result::{Exit, Outcome, Property, RunResult};
use records::results;
use report::{printable, terminal};
use serde_json::json;

use super::usage_error;
use crate::commands::cli::CheckArgs;
use crate::run::error::error_in;
use privacy::arguments::Arguments;
use support::check::custom::{self, CustomChecker, CustomCheckers, Permission};
use support::check::{self, Limits};
use support::output;

/// Formats a read error with the path of the history.
fn describe_read_error(path: &Path, error: &history::Error) -> String {
    match error {
        // This error already contains the path.
        history::Error::Io { source, .. } if source.raw_os_error().is_some() => {
            SpecError::unreadable(path, source).in_words()
        }
        history::Error::Io { .. } => error.to_string(),
        _ => format!("{}: {error}", path.display()),
    }
}

/// A history, with the checkers and limits to apply to it.
struct CheckJob {
    format: &'static str,
    history: Arc<History>,
    selected: Vec<&'static dyn Checker>,
    /// The selected custom checkers of the header.
    stored: CustomCheckers,
    /// The properties that determine the exit code.
    asserts: Vec<String>,
    limits: Limits,
    /// The stored result of the run that recorded the history; `None` if other checkers were
    /// selected.
    run: Option<RunResult>,
}

/// The search depth for histories: a suite's directory contains suite runs, which contain cells.
const DEPTH_MAX: usize = 3;

/// Checks a history, or all histories below a directory, and prints each checker's verdict.
pub async fn check(args: CheckArgs) -> Exit {
    let dirs = if args.path.is_dir() && !history::has_history(&args.path) {
        history_dirs_in(&args.path, DEPTH_MAX)
    } else {
        Vec::new()
    };
    if dirs.is_empty() {
        return check_history(&args).await;
    }
    let mut exits = Vec::new();
    for path in dirs {
        if !args.json {
            output::line(format_args!("\n== {}", path.display()));
        }
        let args = CheckArgs {
            path,
            ..args.clone()
        };
        exits.push(check_history(&args).await);
    }
    if !args.json {
        let good = exits.iter().filter(|exit| **exit == Exit::Passed).count();
        output::line(format_args!(
            "\n{good} of {} had the expected outcome",
            exits.len()
        ));
    }
    exits.into_iter().fold(Exit::Passed, most_severe_exit)
}

/// The subdirectories that contain a history, sorted by name. Symbolic links are skipped, because
/// their targets are found anyway.
fn history_dirs_in(dir: &Path, depth: usize) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
    let is_dir = |path: &PathBuf| path.is_dir() && !path.is_symlink();
    let mut below: Vec<PathBuf> = entries.map(|entry| entry.path()).filter(is_dir).collect();
    below.sort();
    let found = below.into_iter().flat_map(|path| match depth {
        _ if history::has_history(&path) => vec![path],
        0 => Vec::new(),
        _ => history_dirs_in(&path, depth - 1),
    });
    found.collect()
}

/// Combines two exit codes: a violation outranks all others, and a pass requires both to pass.
fn most_severe_exit(a: Exit, b: Exit) -> Exit {
    let order = [
        Exit::Violation,
        Exit::Usage,
        Exit::Harness,
        Exit::Inconclusive,
        Exit::Nothing,
    ];
    let first = order.into_iter().find(|exit| [a, b].contains(exit));
    first.unwrap_or(if a == Exit::Passed { b } else { a })
}

async fn check_history(args: &CheckArgs) -> Exit {
    let job = match load_check_job(args) {
        Ok(job) => job,
        Err(refused) => return usage_error(refused),
    };
    let format = job.format;
    let history = job.history;
    let asserts = job.asserts;
    let has_none = job.selected.is_empty() && job.stored.is_empty() && own_command(args).is_none();
    if has_none && history.ops().next().is_some() {
        return report_no_checker(args, format, &history);
    }
    if has_none {
        output::error(
            "the header names no checker, and none can be inferred from the operations; name one with \
             --checker",
        );
        return Exit::Nothing;
    }
    let measured = history.clone();
    let impact = tokio::task::spawn_blocking(move || checkers::impact::measure(&measured));
    let mut properties = check::run_checkers(&history, &job.selected, job.limits, &asserts).await;
    let permission = args.custom.permission();
    properties.extend(custom::run_checkers(&history, &job.stored, &asserts, permission).await);
    properties.extend(run_command_as_checker(args, &history, job.limits).await);
    let judged = match &job.run {
        Some(run) => check::rejudge(&history, properties.clone(), run),
        // The obligations of a run do not apply to explicitly selected checkers.
        None => policy::judge(
            uses_default_checkers(args).then_some(&*history),
            properties.clone(),
            &RunStatus::default(),
        ),
    };
    let mut others = judged.properties.iter();
    for property in &mut properties {
        if property.name == "coverage" {
            property.checked = judged.coverage.clone();
        } else if let Some(other) = others.next() {
            *property = other.clone();
        }
    }
    let impact = impact
        .await
        .inspect_err(|error| {
            output::eprintln(format_args!(
                "warning: the impact was not measured: {error}"
            ));
        })
        .ok();
    if args.json {
        output::line(json!({
            "history": args.path,
            "format": format,
            "events": history.len(),
            "properties": properties,
            "impact": impact,
        }));
    } else {
        if format != "schism" {
            output::line(format_args!("format: {format}, {} events", history.len()));
        }
        let impacts = impact.unwrap_or_default();
        output::print(terminal::headline(&judged, &impacts, terminal::width()));
        if judged.outcome.against(judged.as_expected) == Outcome::Passed && !output::is_verbose() {
            for property in &mut properties {
                property.checked.accounts.clear();
            }
        }
        print_verdicts(&history, &properties);
        if let Some(run) = &job.run
            && let Some(hint) = run.precision_hint(&impacts)
        {
            output::eprintln(format_args!("hint: {hint}"));
        }
        let is_unknown =
            |property: &Property| matches!(property.checked.verdict, Verdict::Unknown(_));
        if properties.iter().any(is_unknown)
            && let Some(hint) = checkers::mapping_hint(&history)
        {
            output::eprintln(format_args!("hint: {}", printable(&hint)));
        }
    }
    report_judgement(&judged, job.run.and_then(|run| run.expect))
}

fn own_command(args: &CheckArgs) -> Option<&String> {
    args.command.as_ref().or(args.model_command.as_ref())
}

/// Whether neither `--checker` nor a command was given, so the history determines the checkers.
fn uses_default_checkers(args: &CheckArgs) -> bool {
    args.checker.is_empty() && own_command(args).is_none()
}

/// Runs `--command` or `--model-command`, if one was given, as the checker `custom`.
async fn run_command_as_checker(
    args: &CheckArgs,
    history: &Arc<History>,
    limits: Limits,
) -> Vec<Property> {
    let Some(command) = own_command(args) else {
        return Vec::new();
    };
    // A command with another user's encrypted values fails when it runs.
    let encrypted = Arguments::in_dir(Path::new(".")).encrypt_command(command);
    let checker = CustomChecker {
        command: encrypted.unwrap_or_else(|_| command.to_owned()),
        timeout: params::exact_ns(limits.time.as_nanos() as u64),
        sources: Default::default(),
        model: args.model_command.is_some(),
        dir: Some(".".into()),
    };
    let names = ["custom".to_owned()];
    let checkers = [(names[0].clone(), checker)].into();
    custom::run_checkers(history, &checkers, &names, Permission::Run).await
}

/// The custom checkers of the header that the arguments select.
fn selected_custom_checkers(args: &CheckArgs, history: &History) -> CustomCheckers {
    let mut stored = custom::checkers_from_header(&history.header);
    stored.retain(|name, _| uses_default_checkers(args) || args.checker.contains(name));
    if let Some(limit) = &args.time_limit {
        stored
            .values_mut()
            .for_each(|checker| checker.timeout.clone_from(limit));
    }
    stored
}

/// Reports that no checker applies to the operations of a history.
fn report_no_checker(args: &CheckArgs, format: &str, history: &History) -> Exit {
    let hint = checkers::mapping_hint(history).unwrap_or_else(|| {
        "name one with --checker, or translate functions and fields with --map (see `schism docs \
         histories`)"
            .to_owned()
    });
    if args.json {
        output::line(json!({
            "history": args.path,
            "format": format,
            "events": history.len(),
            "properties": [],
            "hint": hint,
        }));
    } else {
        output::line("inconclusive: no checker fits the operations");
    }
    output::eprintln(format_args!("hint: {}", printable(&hint)));
    Exit::Inconclusive
}

fn parse_mapping(rules: &[String]) -> anyhow::Result<Mapping> {
    if rules.is_empty() {
        return Ok(Mapping::default());
    }
    let mapping: Mapping = rules.join(",").parse()?;
    let mut known = checkers::functions();
    known.extend(Mapping::rewrites());
    if let Some((from, to)) = mapping.renamings().find(|(_, to)| !known.contains(to)) {
        let reversed = known
            .contains(&from)
            .then(|| format!("the name in the history comes first: `{to}={from}`"));
        let hint = reversed.or_else(|| params::did_you_mean(to, known.iter().copied()));
        let hint = hint.unwrap_or_else(|| format!("known: {}", known.join(", ")));
        bail!("--map {from}={to}: unknown function `{to}`; {hint}");
    }
    Ok(mapping)
}

/// Reads the history, and applies the command-line parameters to its header.
fn load_check_job(args: &CheckArgs) -> anyhow::Result<CheckJob> {
    let options = Options {
        format: args.format.clone(),
        independent: args.independent,
        bytes_max: Some(args.memory.map_or(Limits::default().bytes, |mib| mib << 20)),
    };
    let read = history::read_path_mapped(&args.path, &options, &parse_mapping(&args.map)?);
    let mut read = read.map_err(|error| anyhow!(describe_read_error(&args.path, &error)))?;
    for (kind, messages) in [("warning", &read.warnings), ("note", &read.notes)] {
        for message in messages {
            let line = format!("{kind}: {}: {message}", args.path.display());
            output::eprintln(printable(&line));
        }
    }
    let time = args
        .time_limit
        .as_deref()
        .map(params::parse_duration)
        .transpose()
        .map_err(error_in("--time-limit"))?;
    let mut selected = select_checkers(args, &mut read.history)?;
    let stored = selected_custom_checkers(args, &read.history);
    if !selected.is_empty() || !uses_default_checkers(args) {
        let others = non_checker_params(&read.history);
        let named = checkers::params::names(&read.history.header, others.as_deref());
        named.map_err(|error| anyhow!("{}: header: {error}", args.path.display()))?;
        set_header_params(&mut read.history, &command_line_params(args), &selected)?;
    }
    // Tokens that are declared not to fence leave nothing for an inferred `stale-writes` to check.
    let header = &read.history.header;
    let is_inferred = uses_default_checkers(args) && header.checkers.is_empty();
    if is_inferred && header.params.get("fencing") == Some(&false.into()) {
        selected.retain(|checker| checker.name() != "stale-writes");
    }
    let run = match results::read_result(&args.path) {
        Ok(run) => run.filter(|_| uses_default_checkers(args)),
        Err(error) => {
            output::eprintln(format_args!("warning: {error}"));
            None
        }
    };
    let of_header = read.history.header.asserts.clone();
    let recorded = Limits::of(&read.history.header);
    let all = || selected.iter().map(|checker| checker.name().to_owned());
    Ok(CheckJob {
        format: read.format,
        asserts: of_header
            .filter(|_| uses_default_checkers(args))
            .unwrap_or_else(|| all().chain(stored.keys().cloned()).collect()),
        stored,
        run,
        history: Arc::new(read.history),
        selected,
        limits: Limits {
            time: time.map_or(recorded.time, Duration::from_nanos),
            bytes: args.memory.map_or(recorded.bytes, |mib| mib << 20),
        },
    })
}

/// The checkers that were named, or those of the header, or those that fit the operations.
fn select_checkers(
    args: &CheckArgs,
    history: &mut History,
) -> anyhow::Result<Vec<&'static dyn Checker>> {
    if !uses_default_checkers(args) {
        return check::select_built_in(&args.checker, &history.header);
    }
    if !history.header.checkers.is_empty() {
        return check::select_built_in(&history.header.checkers, &history.header);
    }
    // The choice depends on the parameters, which can only be validated after it.
    let recorded = history.header.params.clone();
    for (name, value) in command_line_params(args)
        .iter()
        .filter_map(|param| param.split_once('='))
    {
        let _ = set_header_param(history, name, value);
    }
    let suited = checkers::suited(history);
    history.header.params = recorded;
    if !suited.is_empty() {
        let names: Vec<&str> = suited.iter().map(|checker| checker.name()).collect();
        output::eprintln(format_args!(
            "note: inferred from the operations: --checker {}",
            names.join(" --checker ")
        ));
    }
    Ok(suited)
}

/// Sets a header parameter to a JSON value, or else to the text as a string. Returns its stored name.
fn set_header_param(history: &mut History, name: &str, text: &str) -> anyhow::Result<String> {
    let value = serde_json::from_str(text).unwrap_or_else(|_| json!(text));
    let (name, value) = checkers::params::to_header(name, value)?;
    history.header.params.insert(name.clone(), value);
    Ok(name)
}

/// The parameters on the command line, as `NAME=VALUE`.
fn command_line_params(args: &CheckArgs) -> Vec<String> {
    let short =
        |name: &str, value: &Option<String>| value.as_ref().map(|value| format!("{name}={value}"));
    let short = [short("model", &args.model), short("level", &args.level)];
    short
        .into_iter()
        .flatten()
        .chain(args.param.iter().cloned())
        .collect()
}

/// The header parameters that belong to no checker; `None` if the workload is not built in.
fn non_checker_params(history: &History) -> Option<Vec<String>> {
    let name = &history.header.workload;
    let own = [
        policy::Obligations::RANDOM_FAULTS,
        crate::run::ELECTION_TIMEOUT_MS,
        policy::ASSERTS_ALL,
        policy::EVENT_SOURCES,
        checkers::ROLE_NODES,
        checkers::account::ROLE_QUORUMS,
        checkers::account::ELECTION_TIMEOUT_MIN,
        history::FUNCTIONS,
    ];
    let mut names = own.map(str::to_owned).to_vec();
    names.push(history::Operations::default().to_param().0);
    if history.header.is_of_run() {
        // A run's parameters were validated, and depend on its workload's settings.
        return Some(history.header.params.keys().cloned().collect());
    } else if !name.is_empty() {
        let workload = workloads::find(name)?;
        let defaults = params::Params::resolve(workload.params(), []).ok()?;
        let params = workload.header_params(&defaults);
        names.extend(params.keys().cloned());
    }
    Some(names)
}

/// Sets the command-line parameters in the header.
///
/// # Errors
/// A name that no selected checker declares, or a value that one of them rejects.
fn set_header_params(
    history: &mut History,
    given: &[String],
    selected: &[&'static dyn Checker],
) -> anyhow::Result<()> {
    let mut names = Vec::new();
    for param in given {
        let (name, value) = param
            .split_once('=')
            .ok_or_else(|| anyhow!("--param {param}: expected NAME=VALUE"))?;
        let name = set_header_param(history, name, value)?;
        checkers::params::find(selected, &name)?;
        names.push(name);
    }
    checkers::bounds::record(&mut history.header, &names);
    // Whether a parameter is used may depend on others, especially on `model`.
    for name in &names {
        checkers::params::find_used(selected, name, &history.header)?;
    }
    for checker in selected {
        let name = checker.name();
        checkers::params::check(*checker, &history.header)
            .map_err(|error| anyhow!("parameter of {name}: {error}"))?;
    }
    Ok(())
}

/// Prints a table of verdicts and counts, and the explanation of each violation.
fn print_verdicts(history: &History, properties: &[Property]) {
    let rows: Vec<(&str, bool, &CheckResult)> = properties
        .iter()
        .map(|property| (property.name.as_str(), property.asserted, &property.checked))
        .collect();
    output::print(terminal::properties(&rows, terminal::width()));
    for property in report::most_basic_first(properties) {
        if let Some(counterexample) = &property.checked.counterexample {
            output::print(format_args!(
                "\n{}: {}",
                property.name,
                terminal::story(counterexample, history)
            ));
        }
    }
}

/// Prints notes on failed stages and on `expect`, and returns the exit code of the judgement.
fn report_judgement(judged: &Judgement, expect: Option<String>) -> Exit {
    for stage in &judged.harness {
        if let Some(error) = &stage.error {
            output::eprintln(format_args!(
                "note: in the run, {} failed: {error}",
                stage.name
            ));
        }
    }
    if let (Some(expect), Some(met)) = (expect, judged.as_expected) {
        let found = if met {
            "and occurred"
        } else {
            "but did not occur"
        };
        output::eprintln(format_args!("note: {expect} was expected, {found}"));
    }
    Exit::of([judged.outcome.against(judged.as_expected)])
}

//! `schism render`: generates a scheduler job for a sharded suite run, search or sweep. The job relies
//! only on the exit codes of its shards and of `schism merge`, so any other scheduler can do the
//! same (`docs/guides/nights.md`).

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::CommandFactory;
use clap::parser::ValueSource;
use params::encrypted;
use params::{Params, shell};
use records::result::Exit;
use systems::System;
use systems::software::version_param;

use super::adhoc::suite_for_cluster;
use super::assess::input::names_system;
use super::stack::Stack;
use super::{CommandResult, usage_error};
use crate::commands::cli::{Cli, RenderArgs, Scheduler};
use crate::definitions::application::Program;
use crate::runner::store::Record;
use crate::strategies::kinds::KINDS;
use crate::strategies::servers::record::ServerSweep;
use deployments::configuration::Configuration;
use privacy::arguments::{Arguments, encrypt_settings};
use support::output;

const SLURM: &str = include_str!("render/slurm.sh");
const GITHUB: &str = include_str!("render/github.yml");
/// The most jobs that a GitHub Actions matrix may have.
const SEARCH_SHARDS_MAX: usize = 256;
/// The longest search that leaves a job on GitHub time for its setup and its last runs.
const GITHUB_SEARCH_MAX: Duration = Duration::from_secs(6 * 3600 - 15 * 60);

/// What the shards of a job run.
struct Work {
    name: String,
    /// What tells the cache of its results from that of other work with the same name; often empty.
    cache_suffix: String,
    /// `suite`, or the noun of another strategy.
    kind: &'static str,
    /// The subcommand, its first argument, and its further arguments.
    command: &'static str,
    subject: String,
    options: Vec<String>,
    /// How long each shard runs, if that is known.
    duration: Option<Duration>,
    software: Software,
}

/// What a fresh host needs besides schism.
#[derive(Default)]
struct Software {
    /// Debian packages.
    packages: BTreeSet<String>,
    /// The arguments of `schism install`.
    installations: BTreeSet<String>,
}

impl Software {
    /// `name` is what `schism install` calls the system with these parameters.
    fn add(&mut self, system: &System, params: &Params, name: &str) {
        self.packages.extend(system.packages().iter().cloned());
        if system
            .installation(params)
            .is_ok_and(|found| found.is_some())
        {
            self.installations.insert(name.to_owned());
        }
    }

    /// The product of an assessed deployment. Without a version, it is the one of the packages.
    fn add_product(&mut self, product: &str, version: Option<&str>) {
        let system = systems::find(product).expect("a product is a built-in system");
        match version {
            Some(version) => {
                let params = system.defaults().merged(&version_param(version));
                self.add(&system, &params, &format!("{product}@{version}"));
            }
            None => self.add(&system, system.defaults(), product),
        }
    }

    /// The lines of a step's script.
    fn commands(&self) -> String {
        let words = |all: &BTreeSet<String>| {
            Vec::from_iter(all.iter().map(|word| github_word(word))).join(" ")
        };
        let mut lines = Vec::new();
        if !self.packages.is_empty() {
            lines.push("sudo apt-get update".to_owned());
            let packages = words(&self.packages);
            lines.push(format!(
                "sudo apt-get install --yes --no-install-recommends {packages}"
            ));
        }
        if !self.installations.is_empty() {
            lines.push(format!("schism install {}", words(&self.installations)));
        }
        lines.push(
            "# Install anything else that your clients or your service need here.".to_owned(),
        );
        lines.join("\n          ")
    }
}

/// GitHub evaluates `${{` in a script too. A word that has it is in single quotes.
fn github_word(word: &str) -> String {
    shell::quote(word)
        .replace("${{", "$''{{")
        .replace(char::is_control, " ")
}

fn suite_work(spec: &Path, shards: usize) -> Result<Work, Exit> {
    let suite = super::read_suite(spec)?;
    let cells = suite.cells.len();
    if shards == 0 || shards > cells {
        let cells = report::plural(cells as u64, "cell");
        return Err(usage_error(format_args!(
            "{} has {cells}: --shards must be between 1 and the number of cells",
            suite.name
        )));
    }
    let Some(spec) = spec
        .to_str()
        .filter(|spec| !spec.contains(char::is_control))
    else {
        return Err(usage_error(
            "the suite path must be valid UTF-8 without control characters",
        ));
    };
    let mut software = Software::default();
    for cell in &suite.cells {
        software.add(&cell.system, &cell.system_params, spec);
    }
    Ok(Work {
        software,
        name: suite.name,
        cache_suffix: String::new(),
        kind: "suite",
        command: "run",
        subject: spec.to_owned(),
        options: Vec::new(),
        duration: None,
    })
}

/// Reads the command after `--`. Every strategy has the arguments that are named here.
fn strategy_work(words: &[String], shards: usize) -> Result<Work, Exit> {
    const FORM: &str = "after `--`, write a command and its system, such as `explore etcd --within 4h` or `sweep etcd`";
    let [command, system, options @ ..] = words else {
        return Err(usage_error(FORM));
    };
    let kind = KINDS.iter().find(|it| it.command == command);
    let kind = kind.ok_or_else(|| usage_error(FORM))?;
    let parsed = Cli::command()
        .no_binary_name(true)
        .try_get_matches_from(words);
    let parsed = parsed.map_err(|error| {
        let error = error.to_string();
        let first = error.lines().next().unwrap_or(FORM);
        usage_error(first.trim_start_matches("error: "))
    })?;
    let args = parsed.subcommand_matches(command);
    let args = args.filter(|it| it.get_one("system") == Some(system));
    let args = args.ok_or_else(|| usage_error(FORM))?;
    let is_given = |name| args.value_source(name) == Some(ValueSource::CommandLine);
    if ["shard", "run_id", "resume", "results"]
        .into_iter()
        .any(is_given)
    {
        return Err(usage_error(
            "the job sets `--shard`, `--run-id` and `--results`, and resumes by itself: remove them",
        ));
    }
    if !(1..=SEARCH_SHARDS_MAX).contains(&shards) {
        return Err(usage_error(format_args!(
            "--shards must be between 1 and {SEARCH_SHARDS_MAX}"
        )));
    }
    if words.iter().any(|word| word.contains(char::is_control)) {
        return Err(usage_error("the command must have no control characters"));
    }
    let within = args.get_one::<String>("within");
    let within = within.map(|it| super::parse_time_limit("--within", it));
    let duration = within.transpose()?;
    let params: Vec<String> = args
        .get_many("system_param")
        .unwrap_or_default()
        .cloned()
        .collect();
    let subjects = Vec::from_iter(
        args.get_many::<String>("system")
            .unwrap_or_default()
            .cloned(),
    );
    let stack = stack_of(args, &subjects)?;
    let files = if command == "assess" && stack.is_none() && !names_system(&subjects) {
        let paths = Vec::from_iter(subjects.iter().map(PathBuf::from));
        Configuration::read(&paths).map_err(super::spec_error)?
    } else {
        None
    };
    // Only `assess` has this option.
    let server_version = args.try_get_one::<String>("server_version").ok().flatten();
    let mut software = Software::default();
    // Each value that may be private, and what the job has in its place.
    let mut stored = Vec::new();
    for option in ["app", "setup", "load", "check", "mock"] {
        for value in args
            .try_get_many::<String>(option)
            .ok()
            .flatten()
            .unwrap_or_default()
        {
            // The command of a mock follows its variable.
            let start = if option == "mock" {
                value.find('=').map_or(value.len(), |at| at + 1)
            } else {
                0
            };
            let (variable, command) = value.split_at(start);
            let encrypted = Arguments::in_dir(Path::new(".")).encrypt_command(command);
            stored.push((
                value.clone(),
                variable.to_owned() + &encrypted.map_err(usage_error)?,
            ));
        }
    }
    // Two clusters of one product have the same name.
    let cache_suffix = match &files {
        Some(_) => format!(
            "-{:.8}",
            records::results::digest_of(subjects.join("\n").as_bytes())
        ),
        None => String::new(),
    };
    let mut name = match (files, stack) {
        (_, Some(stack)) => {
            let mut names = Vec::new();
            for cluster in &stack.clusters {
                let paths = Vec::from_iter(cluster.iter().map(PathBuf::from));
                if let Some(files) = Configuration::read(&paths).map_err(super::spec_error)? {
                    software.add_product(files.product(), files.version_of_copy(None).as_deref());
                    names.push(files.product());
                }
            }
            for store in &stack.stores {
                software.add(&store.system, store.system.defaults(), store.name());
                names.push(store.name());
            }
            let encrypted = encrypt_settings(&stack.stores[0].system, &params);
            stored.extend(params.iter().cloned().zip(encrypted));
            names.join("-")
        }
        (Some(files), None) => {
            let version = files.version_of_copy(server_version.map(String::as_str));
            software.add_product(files.product(), version.as_deref());
            files.product().to_owned()
        }
        (None, None) => {
            let nodes = args.get_one("nodes").copied();
            let release = match server_version {
                Some(version) => format!("{system}@{version}"),
                None => system.clone(),
            };
            let suite = suite_for_cluster(kind.command, &release, nodes, &params);
            let cell = suite.map_err(super::spec_error)?.cells.remove(0);
            software.add(&cell.system, &cell.system_params, &release);
            let control = args.try_get_many::<String>("control").ok().flatten();
            let settings =
                Vec::from_iter(params.iter().chain(control.unwrap_or_default()).cloned());
            let encrypted = encrypt_settings(&cell.system, &settings);
            stored.extend(settings.into_iter().zip(encrypted));
            cell.system.name().to_owned()
        }
    };
    if command == "assess" && is_given("app") {
        name += "-app";
    }
    let sweeps_servers = command == "sweep" && args.get_flag("servers");
    let prefix = if sweeps_servers {
        ServerSweep::COMMAND
    } else {
        command
    };
    Ok(Work {
        name: format!("{prefix}-{name}"),
        cache_suffix,
        kind: kind.noun,
        command: kind.command,
        subject: system.clone(),
        options: options
            .iter()
            .map(|word| replace_value(word, &stored))
            .collect(),
        duration,
        software,
    })
}

/// The stores of an assessment's `--app`, unless its arguments name only one system or cluster.
fn stack_of(args: &clap::ArgMatches, subjects: &[String]) -> Result<Option<Stack>, Exit> {
    let text = |name| args.try_get_one::<String>(name).ok().flatten();
    let Some(app) = text("app").filter(|_| !names_system(subjects)) else {
        return Ok(None);
    };
    let mut program = Program::new(app, None, None).map_err(usage_error)?;
    let stack = Stack::read(subjects, text("service").map(String::as_str), &mut program)?;
    Ok((!stack.stores.is_empty()).then_some(stack))
}

/// Replaces a word of a command line that is a value, or `--option=VALUE`.
fn replace_value(word: &str, replacements: &[(String, String)]) -> String {
    for (value, replacement) in replacements {
        if let Some(option) = word.strip_suffix(value)
            && (option.is_empty() || option.starts_with("--") && option.ends_with('='))
        {
            return format!("{option}{replacement}");
        }
    }
    word.to_owned()
}

pub fn render(args: &RenderArgs) -> CommandResult {
    let work = match &args.spec {
        Some(spec) => suite_work(spec, args.shards)?,
        None => strategy_work(&args.search, args.shards)?,
    };
    if matches!(args.scheduler, Scheduler::Github) && work.duration > Some(GITHUB_SEARCH_MAX) {
        output::eprintln(
            "warning: GitHub ends a job after six hours, which leaves too little time for this \
             command: use `--within 5h30m` and more shards, or a self-hosted runner with \
             `timeout-minutes`",
        );
    }
    if work
        .options
        .iter()
        .any(|word| encrypted::PATTERN.is_match(word))
    {
        super::require_stored_key()?;
        output::eprintln(super::how_to_decrypt("the job"));
    }
    let spec = &work.subject;
    let options = String::from_iter(work.options.iter().map(|word| match args.scheduler {
        Scheduler::Slurm => format!(" {}", shell::quote(word)),
        Scheduler::Github => format!(" {}", github_word(word)),
    }));
    let plain = |c: &char| c.is_ascii_alphanumeric() || "-_.".contains(*c);
    let job: String = "night-"
        .chars()
        .chain(work.name.chars().filter(plain))
        .collect();
    let numbers: Vec<String> = (1..=args.shards).map(|number| number.to_string()).collect();
    let template = match args.scheduler {
        Scheduler::Slurm => SLURM,
        Scheduler::Github => GITHUB,
    };
    let file = [
        ("@NAME@", work.name.replace("${{", "$ {{")),
        ("@KIND@", work.kind.to_owned()),
        ("@COMMAND@", work.command.to_owned()),
        ("@OPTIONS@", options),
        ("@SOFTWARE@", work.software.commands()),
        ("@JOB@", job.clone()),
        ("@CACHE@", format!("{job}{}", work.cache_suffix)),
        ("@FILE@", format!("{job}.sh")),
        ("@SHARDS@", args.shards.to_string()),
        ("@NUMBERS@", numbers.join(", ")),
        ("@SUITE@", format!("'{}'", spec.replace('\'', r"'\''"))),
        // JSON is YAML. GitHub evaluates `${{` in any string, so that becomes a literal.
        (
            "@SUITE_YAML@",
            serde_json::Value::from(spec.replace("${{", "${{ '${{' }}")).to_string(),
        ),
    ];
    // Substitute in one pass, so that inserted text is not expanded again.
    let mut out = String::new();
    let mut rest = template;
    while let Some(start) = rest.find('@') {
        let (before, at) = rest.split_at(start);
        out.push_str(before);
        let (taken, text) = (file.iter())
            .find(|(name, _)| at.starts_with(name))
            .map_or((1, "@"), |(name, text)| (name.len(), text.as_str()));
        out.push_str(text);
        rest = &at[taken..];
    }
    output::print(out + rest);
    Ok(Exit::Passed)
}

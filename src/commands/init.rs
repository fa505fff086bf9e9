//! `schism init`: creates a system definition and a suite from a scaffold, a built-in system, a
//! Compose file or the configuration files of a deployment.

mod program;

use std::os::unix::fs::FileTypeExt as _;
use std::path::{Path, PathBuf};

use params::encrypted;
use records::result::Exit;
use systems::System;
use systems::init::{self, Files, LANGUAGES, Language};
use systems::scratch::Scratch;

use super::usage_error;
use crate::commands::cli::{InitArgs, WithheldArgs};
use crate::definitions::events;
use crate::definitions::suite::{self, built_in};
use deployments::compose;
use deployments::configuration::SystemCopy;
use deployments::configuration::{Configuration, Layout, is_address};
use privacy::withheld::path_from_copy;
use support::error::error_text;
use support::output;

const SUITE: &str = "suite.toml";
/// The suites of built-in systems that have no built-in suite of the same name.
const OTHER_SUITES: &[(&str, &str)] = &[("id-service", include_str!("../../suites/lessons.toml"))];
const LIBRARY_SUITE: (&str, &str) = (".", include_str!("../../systems/libraries/suite.toml"));

/// Writes the directory of a new system, and prints the next steps.
pub fn init(args: &InitArgs) -> Exit {
    create_system_dir(args).err().unwrap_or(Exit::Passed)
}

/// Prints a variable of an environment file, for the `[secrets]` and `[environment]` of a conversion.
pub fn print_env_file_variable(name: &str, files: &[PathBuf]) -> Exit {
    match compose::value_in_env_files(name, files) {
        Ok(value) => {
            output::print_unescaped(&value);
            Exit::Passed
        }
        Err(why) => usage_error(error_text(why)),
    }
}

pub fn print_withheld(args: &WithheldArgs) -> Exit {
    if args.encrypted {
        let text = std::io::read_to_string(std::io::stdin()).unwrap_or_default();
        return match systems::encryption::decrypt(&text) {
            Ok(values) => {
                output::print_unescaped(&values);
                Exit::Passed
            }
            Err(error) => usage_error(error),
        };
    }
    let layout = Layout {
        servers: args.servers,
        ..Layout::default()
    };
    let withheld = if args.compose {
        compose::convert(&args.files[0], &args.service, None)
            .map(|converted| Some(converted.withheld))
    } else {
        let copy = |files: Configuration| files.copy(&layout, &[]).map(|copy| copy.withheld);
        Configuration::read(&args.files).and_then(|found| found.map(copy).transpose())
    };
    let exit = match withheld {
        Ok(Some(withheld)) => {
            output::print_unescaped(&withheld.reveal_as_json());
            return Exit::Passed;
        }
        Ok(None) => usage_error("the original files no longer configure a server"),
        Err(error) => super::spec_error(error),
    };
    output::eprintln(
        "hint: this copy reads its private values from the original files. Correct them, or their paths in its file .withheld, or delete that file to run with placeholders",
    );
    exit
}

fn create_system_dir(args: &InitArgs) -> Result<(), Exit> {
    let language = args.client.as_deref().map(find_language).transpose()?;
    let (dir, sources) = dir_and_sources(args);
    let dir_for = |name: &str| dir.clone().unwrap_or_else(|| format!("my-{name}").into());
    if let Some(program) = args.program.program().map_err(usage_error)? {
        return program::create(&dir_for(&program.system_name()), program, sources, args);
    }
    let Some(source) = sources.first() else {
        return write_scaffold(&dir_for("system"), language.unwrap_or(&LANGUAGES[0]));
    };
    if let Some(mut configuration) = read_configuration(sources, args).map_err(super::spec_error)? {
        configuration.choose_version_of_fork();
        if args.client.is_some() || !args.service.is_empty() {
            return Err(usage_error(
                "--client and --service do not apply to configuration files",
            ));
        }
        let (copy, summary) = copy_configuration(&configuration, sources, args)?;
        let dir = dir_for(configuration.product());
        return validate_and_write_files(&dir, copy.files, ".", &summary);
    }
    if sources.len() > 1 || (built_in_system(source).is_none() && is_not_compose(Path::new(source)))
    {
        return Err(usage_error(format_args!(
            "{}: expected one Compose file, the configuration of etcd, ZooKeeper, Patroni, Redis with Sentinel or NATS, or the address of a running cluster such as ssh://HOST",
            sources.join(", ")
        )));
    }
    if args.servers.is_some() {
        return Err(usage_error(
            "--servers applies only to configuration files; set `nodes` in the suite instead",
        ));
    }
    let (name, version) = systems::software::split_version(source);
    if let Some(system) = built_in_system(source) {
        if language.is_some() || !args.service.is_empty() {
            return Err(usage_error(
                "--client and --service do not apply to a copy of a built-in system",
            ));
        }
        let copy = match version {
            Some(version) => system.at_version(version).map(|_| format!(".@{version}")),
            None => Ok(".".to_owned()),
        };
        let copy = copy.map_err(usage_error)?;
        return validate_and_write_files(&dir_for(name), built_in_files(&system, &copy), &copy, "");
    }
    if !source.contains(['.', '/']) && !Path::new(source).exists() {
        let known = systems::names();
        return Err(usage_error(format_args!(
            "--from: {}",
            params::Error::unknown("system", source, known)
        )));
    }
    let mut converted =
        compose::convert(Path::new(source), &args.service, language).map_err(super::spec_error)?;
    let dir = dir_for(converted.product.unwrap_or("system"));
    let mut arguments = vec!["--compose".to_owned()];
    arguments.extend(args.service.iter().map(|name| format!("--service={name}")));
    arguments.push(path_from_copy(&dir, Path::new(source)).map_err(usage_error)?);
    converted
        .files
        .extend(converted.withheld.script_that_reads(&arguments));
    validate_and_write_files(&dir, converted.files, ".", &converted.summary)
}

/// Separates the directory from the sources, because `--from etcd DIR` takes both as its values.
fn dir_and_sources(args: &InitArgs) -> (Option<PathBuf>, &[String]) {
    if let (None, Some((last, others @ [_, ..]))) = (&args.dir, args.from.split_last()) {
        let is_store = args.program.app.is_some() && built_in_system(last).is_some();
        let is_source = is_address(last) || Path::new(last).is_file() || is_store;
        let last = Path::new(last);
        let is_new = !last.exists() && last.extension().is_none();
        if !is_source
            && (is_new
                || is_address(&others[0])
                || matches!(read_configuration(others, args), Ok(None)))
        {
            return (Some(last.to_owned()), others);
        }
    }
    (args.dir.clone(), &args.from)
}

fn built_in_system(source: &str) -> Option<std::sync::Arc<System>> {
    let (name, version) = systems::software::split_version(source);
    systems::find(name).filter(|_| version.is_none() || !Path::new(source).exists())
}

fn read_configuration(
    sources: &[String],
    args: &InitArgs,
) -> Result<Option<Configuration>, params::SpecError> {
    let read = || Configuration::read(&Vec::from_iter(sources.iter().map(PathBuf::from)));
    let [source] = sources else {
        return read();
    };
    let path = Path::new(source);
    // A Compose file may come through a pipe, which can be read only once.
    let is_stored = std::fs::metadata(path).is_ok_and(|it| !it.file_type().is_fifo());
    if !is_stored && !is_address(source) {
        return Ok(None);
    }
    // A directory such as `redis` is more likely to hold the user's files than to mean the built-in system.
    if built_in_system(source).is_some() && !path.is_dir() {
        return Ok(None);
    }
    if compose::runs_images(path, true) {
        // A conversion supports no password of Redis, and would take the servers of Patroni's store for its own.
        let needs_copy =
            |found: &Configuration| matches!(found.product(), "redis-sentinel" | "patroni");
        let is_plain = args.client.is_none() && args.service.is_empty();
        return Ok(read()
            .ok()
            .flatten()
            .filter(|found| is_plain && needs_copy(found)));
    }
    read()
}

/// Whether an error about YAML would only mislead.
fn is_not_compose(path: &Path) -> bool {
    let is_yaml = path
        .extension()
        .is_some_and(|it| it == "yml" || it == "yaml");
    let lacks_services =
        || std::fs::read_to_string(path).is_ok_and(|text| !text.contains("services"));
    path.is_dir() || (path.is_file() && !is_yaml && lacks_services())
}

/// The copy with all files of its directory, and the summary of its notes.
fn copy_configuration(
    configuration: &Configuration,
    sources: &[String],
    args: &InitArgs,
) -> Result<(SystemCopy, String), Exit> {
    let layout = Layout {
        servers: args.servers.map(usize::from),
        ..Layout::default()
    };
    let mut copy = configuration
        .copy(&layout, &[])
        .map_err(super::spec_error)?;
    let members = Vec::from_iter(
        (1..)
            .zip(&copy.members)
            .map(|(number, name)| format!("n{number} = {name}")),
    );
    let mut lines = vec![format!("Servers: {}", members.join(", "))];
    lines.extend(copy.notes.iter().map(ToString::to_string));
    // A line feed in the user's text would end the comment.
    let summary =
        String::from_iter(lines.iter().map(|line| {
            report::printable(&line.replace(char::is_control, " ")).to_string() + "\n"
        }));
    if let Some((_, definition)) = copy
        .files
        .iter_mut()
        .find(|(name, _)| name == "system.toml")
    {
        let comment = String::from_iter(summary.lines().flat_map(|line| ["# ", line, "\n"]));
        *definition = definition.replacen("\n\n", &format!("\n\n{comment}\n"), 1);
    }
    let script = if sources.iter().any(|source| is_address(source)) {
        copy.withheld.script_that_decrypts()
    } else {
        let mut arguments =
            Vec::from_iter(layout.servers.map(|count| format!("--servers={count}")));
        for source in sources {
            let path = std::path::absolute(source).map_err(usage_error)?;
            arguments.push(path.display().to_string());
        }
        copy.withheld.script_that_reads(&arguments)
    };
    copy.files.extend(script);
    copy.files.extend(copy.saved_files());
    Ok((copy, summary))
}

fn report_file_error(path: &Path, error: &std::io::Error) -> Exit {
    usage_error(format_args!("{}: {error}", path.display()))
}

fn find_language(name: &str) -> Result<&'static Language, Exit> {
    LANGUAGES
        .iter()
        .find(|one| one.name == name)
        .ok_or_else(|| {
            let known = LANGUAGES.iter().map(|one| one.name);
            output::error(params::Error::unknown("language", name, known));
            output::eprintln(
                "hint: to write a client in another language, see `schism docs client-protocol`",
            );
            Exit::Usage
        })
}

fn write_scaffold(dir: &Path, language: &Language) -> Result<(), Exit> {
    for file in init::write(dir, language).map_err(|(path, why)| report_file_error(&path, &why))? {
        output::line(file.display());
    }
    let dir = dir.display();
    let install = if language.software().is_empty() {
        String::new()
    } else {
        format!("schism install {dir}\n  ")
    };
    output::eprintln(format_args!(
        "the scaffold tests conclave and runs unchanged:\n  \
         {install}schism client-test {dir}\n  \
         schism run {dir}/suite.toml\n\
         to adapt it to your own system, see `schism docs systems`"
    ));
    Ok(())
}

/// The files of a built-in system, with its suite pointed at the `copy`.
fn built_in_files(system: &System, copy: &str) -> Files {
    let (name, text) = built_in::SUITES
        .iter()
        .chain(OTHER_SUITES)
        .find(|(name, _)| *name == system.name())
        .unwrap_or(&LIBRARY_SUITE);
    let mut files = init::files_of(system);
    let line = |system: &str| format!("system = \"{system}\"");
    files.push((SUITE.to_owned(), text.replace(&line(name), &line(copy))));
    files
}

/// The suite of ordinary failures, if the system has one. It runs where the `fallback` suite does.
fn events_suite(system: &System, key: &str, fallback: Option<&str>) -> Option<String> {
    let suite = events::suite_text(system, key)?;
    let fallback: Option<toml::Table> = fallback.and_then(|text| text.parse().ok());
    let mut kept = fallback
        .and_then(|it| it.get("defaults")?.as_table().cloned())
        .unwrap_or_default();
    kept.retain(|key, _| matches!(key, "backend" | "image"));
    Some(suite.replacen("[defaults]\n", &format!("[defaults]\n{kept}"), 1))
}

/// Writes the files if they are valid. The suite is named after the directory, and selects the system
/// with `key`. A suite among the files is only used if the system has no suite of ordinary failures.
fn validate_and_write_files(
    dir: &Path,
    mut files: Files,
    key: &str,
    summary: &str,
) -> Result<(), Exit> {
    let absolute = dir.canonicalize().unwrap_or_else(|_| dir.to_owned());
    let name = absolute.file_name().unwrap_or_default().to_string_lossy();
    let write = |dir: &Path, files: &Files| {
        init::write_files(dir, files).map_err(|(path, why)| report_file_error(&path, &why))
    };
    let invalid = |error: params::SpecError| {
        usage_error(format_args!(
            "cannot create {}: {}",
            dir.display(),
            error.message
        ))
    };
    let fallback = files
        .iter()
        .position(|(file, _)| file == SUITE)
        .map(|index| files.remove(index).1);
    let has_encrypted_values = files
        .iter()
        .any(|(_, text)| encrypted::PATTERN.is_match(text));
    if has_encrypted_values {
        super::require_stored_key()?;
    }
    let staging = Scratch::new().map_err(usage_error)?;
    let staged = staging.path().join(&*name);
    write(&staged, &files)?;
    let system = System::load(&staged).map_err(invalid)?;
    let mut next = format!("assess {}", systems::quote(&dir.to_string_lossy()));
    if let Some(mut suite) = events_suite(&system, key, fallback.as_deref()).or(fallback) {
        if let Some(line) = suite.lines().find(|line| line.starts_with("name = ")) {
            suite = suite.replacen(line, &format!("name = {}", toml::Value::from(&*name)), 1);
        }
        let suite = vec![(SUITE.to_owned(), suite)];
        write(&staged, &suite)?;
        suite::load(&staged.join(SUITE)).map_err(invalid)?;
        files.extend(suite);
        next = format!("run {}", systems::quote(&dir.join(SUITE).to_string_lossy()));
    }
    for file in write(dir, &files)? {
        output::line(file.display());
    }
    if has_encrypted_values {
        output::eprintln(super::how_to_decrypt("system.toml"));
    }
    output::eprintln(format_args!("{summary}To test it: schism {next}"));
    Ok(())
}

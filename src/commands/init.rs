//! `schism init`: creates a system definition and a suite from a scaffold, a built-in system or a
//! Compose file.

use std::path::{Path, PathBuf};

use report::result::Exit;
use systems::System;
use systems::init::{self, Files, LANGUAGES, Language};

use super::usage_error;
use crate::base::error::error_text;
use crate::base::output;
use crate::commands::cli::InitArgs;
use crate::definitions::compose;
use crate::definitions::suite::{self, built_in};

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

fn create_system_dir(args: &InitArgs) -> Result<(), Exit> {
    let language = args.client.as_deref().map(find_language).transpose()?;
    let dir_for = |system: &str| {
        args.dir
            .clone()
            .unwrap_or_else(|| format!("my-{system}").into())
    };
    let Some(source) = &args.from else {
        return write_scaffold(&dir_for("system"), language.unwrap_or(&LANGUAGES[0]));
    };
    let (name, version) = systems::software::split_version(source);
    if let Some(system) =
        systems::find(name).filter(|_| version.is_none() || !Path::new(source).exists())
    {
        if language.is_some() || !args.service.is_empty() {
            return Err(usage_error(
                "--client and --service do not apply to a copy of a built-in system",
            ));
        }
        let copy = match version {
            Some(version) => system.at_version(version).map(|_| format!(".@{version}")),
            None => Ok(".".to_owned()),
        };
        let files = built_in_files(&system, &copy.map_err(usage_error)?);
        return validate_and_write_files(&dir_for(name), files, "");
    }
    if !source.contains(['.', '/']) && !Path::new(source).exists() {
        let known = systems::names();
        return Err(usage_error(format_args!(
            "--from: {}",
            params::Error::unknown("system", source, known)
        )));
    }
    let converted =
        compose::convert(Path::new(source), &args.service, language).map_err(super::spec_error)?;
    validate_and_write_files(
        &dir_for(converted.product.unwrap_or("system")),
        converted.files,
        &converted.summary,
    )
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
    let install = match language.software().is_empty() {
        true => String::new(),
        false => format!("schism install {dir}\n  "),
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

/// Names the suite after the directory, and writes the files if they are valid.
fn validate_and_write_files(dir: &Path, mut files: Files, summary: &str) -> Result<(), Exit> {
    let absolute = dir.canonicalize().unwrap_or_else(|_| dir.to_owned());
    let name = absolute.file_name().unwrap_or_default().to_string_lossy();
    if let Some((_, suite)) = files.iter_mut().find(|(file, _)| file == SUITE)
        && let Some(line) = suite.lines().find(|line| line.starts_with("name = "))
    {
        *suite = suite.replacen(line, &format!("name = {}", toml::Value::from(&*name)), 1);
    }
    let staging =
        tempfile::tempdir().map_err(|error| report_file_error(&std::env::temp_dir(), &error))?;
    let staged = staging.path().join(&*name);
    init::write_files(&staged, &files).map_err(|(path, why)| report_file_error(&path, &why))?;
    suite::load(&staged.join(SUITE)).map_err(|error| {
        usage_error(format_args!(
            "cannot create {}: {}",
            dir.display(),
            error.message
        ))
    })?;
    for file in
        init::write_files(dir, &files).map_err(|(path, why)| report_file_error(&path, &why))?
    {
        output::line(file.display());
    }
    output::eprintln(format_args!(
        "{summary}To test it: schism run {}",
        systems::quote(&dir.join(SUITE).to_string_lossy())
    ));
    Ok(())
}

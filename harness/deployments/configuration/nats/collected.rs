//! Finds each server's main file among the collected ones, with its unit and its environment files.

use params::SpecError;

use super::{is_configuration, load};
use crate::configuration::files::Files;
use crate::configuration::member;
use crate::configuration::member::Member;
use crate::configuration::product::Collected;
use crate::configuration::program::Program;
use crate::configuration::reader::Reader;
use crate::configuration::shell::Shell;
use crate::configuration::{Setting, Source, setting, unit};

pub fn members(collected: &mut Collected<'_>) -> Result<Vec<Member>, SpecError> {
    let files = collected.files;
    let typical = Vec::from_iter(
        files
            .iter()
            .filter(|file| is_configuration(file))
            .map(Source::name),
    );
    // A main file may leave everything that is typical of NATS to the files that it includes.
    let includes_typical = |(_, line): (usize, &str)| {
        line.starts_with("include") && typical.iter().any(|name| line.contains(name))
    };
    let mut found = Vec::new();
    let mut included = Vec::new();
    for main in files
        .iter()
        .filter(|file| is_configuration(file) || file.lines().any(includes_typical))
    {
        let member = member_with(main, collected)?;
        let mut scratch = collected.sources.clone();
        let mut notes = Vec::new();
        let mut reader = Reader::new(&member, &mut scratch, &mut notes);
        // A file that another includes need not be valid on its own, so errors wait until the members are read.
        let _ = load::settings(&mut reader);
        included.extend(reader.opened.into_iter().skip(1));
        found.push((main, member));
    }
    // If every file is included, they form a cycle, whose error must be shown.
    if found.iter().any(|(main, _)| !included.contains(&main.path)) {
        found.retain(|(main, _)| !included.contains(&main.path));
    }
    Ok(found.into_iter().map(|(_, member)| member).collect())
}

fn member_with(main: &Source, collected: &mut Collected<'_>) -> Result<Member, SpecError> {
    let mut arguments = vec![Setting::new("", "nats-server")];
    let mut environment = Vec::new();
    let units = Vec::from_iter(
        collected
            .files
            .iter()
            .filter(|file| unit::is_unit(file))
            .cloned(),
    );
    let is_own = |unit: &Source| {
        unit.text.contains("nats-server")
            || unit.text.contains("gnatsd")
            || unit.has_ending(&[".conf"])
    };
    if let Some(unit) = unit::find(&nearest(main, units, collected.files), is_own).pop() {
        let start = unit.start(&Files::given(Vec::new()), &[], collected.sources)?;
        let server = start
            .invocations
            .iter()
            .find_map(|invocation| Program::of(&invocation.words));
        if let Some((Program::Nats, words)) = server {
            arguments = words.to_vec();
        }
        environment = effective(&start.environment);
        collected.notes.extend(start.notes);
    }
    if environment.is_empty() && (main.text.contains("$") || main.text.contains("include")) {
        environment = of_environment_files(main, collected)?;
    }
    let path = member::word_for(main);
    arguments.extend([path.with_value("-c"), path]);
    Ok(Member {
        environment,
        ..Member::new(Program::Nats, arguments, Files::given(vec![main.clone()]))
    })
}

/// The last assignment of each variable.
fn effective(variables: &[Setting]) -> Vec<Setting> {
    let counts = |variable: &&Setting| setting::last(variables, &variable.key) == Some(variable);
    variables.iter().filter(counts).cloned().collect()
}

/// Of these files, those that are likeliest to belong to the server of `main`.
fn nearest(main: &Source, mut files: Vec<Source>, all: &[Source]) -> Vec<Source> {
    if files
        .iter()
        .any(|file| file.path.parent() == main.path.parent())
    {
        files.retain(|file| unit::is_beside_or_below(file, main));
    }
    let others =
        Vec::from_iter(all.iter().filter(|file| {
            file.path.file_stem() != main.path.file_stem() && is_configuration(file)
        }));
    files.retain(|file| {
        others
            .iter()
            .all(|other| other.path.file_stem() != file.path.file_stem())
    });
    files
}

fn of_environment_files(
    main: &Source,
    collected: &mut Collected<'_>,
) -> Result<Vec<Setting>, SpecError> {
    let mut files = collected.files.to_vec();
    files.retain(|file| {
        let is_named_so = file.has_ending(&["env"])
            || matches!(file.name(), "environment" | "nats" | "nats-server");
        let assigns = || file.lines().all(|(_, line)| line.contains('='));
        (is_named_so || (file.named && assigns())) && !is_configuration(file)
    });
    if files.is_empty() && main.text.contains("$") {
        files = Files::given(Vec::new()).find("*.env", &main.path, collected.sources)?;
    }
    let mut all = Vec::new();
    for file in nearest(main, files, collected.files) {
        let mut shell = Shell::new(Files::given(Vec::new()), collected.sources);
        shell.export(&all);
        shell.read(&file)?;
        all.extend(effective(&shell.assignments));
    }
    Ok(all)
}

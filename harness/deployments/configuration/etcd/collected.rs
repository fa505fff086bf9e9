//! Finds out which of the collected files configure which member.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use params::SpecError;
use regex::RegexSet;

use super::super::containers::version_in_tag;
use super::super::files::Files;
use super::super::member::{self, Member};
use super::super::product::Collected;
use super::super::program::Program;
use super::super::reader::COPY_RUNNING;
use super::super::shell::{Invocation, Shell};
use super::super::unit::{self, Unit, is_beside_or_below};
use super::super::{Note, NoteKind, Setting, Source, Sources};
use super::member::flag_name;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Unit,
    Yaml,
    /// An environment file, a start script or a list of flags.
    Shell,
}

pub fn kind_of(source: &Source) -> Option<Kind> {
    static PATTERNS: LazyLock<RegexSet> = LazyLock::new(|| {
        const KEYS: &str = "(initial-cluster|(listen|advertise)-(client|peer)-urls|initial-advertise-peer-urls|election-timeout)";
        RegexSet::new([
            r#"^ExecStart\s*=(.*[/\s"'])?etcd([\s"':]|$)|^Environment\s*=.*ETCD_|^EnvironmentFile.*etcd"#,
            &format!(r#"(^|[{{,]\s*)["']?{KEYS}["']?\s*:"#),
            &format!(r#"^(export\s+)?ETCD_[A-Z0-9_]+\s*=|(^|[\s"'])--?{KEYS}|etcd\s+--config-file|^(exec\s+)?([^\s=]*/)?etcd"?\s+[-\\]"#),
        ])
        .expect("valid patterns")
    });
    let found = BTreeSet::from_iter(source.lines().flat_map(|(_, line)| PATTERNS.matches(line)));
    let [service, yaml, shell] = std::array::from_fn(|index| found.contains(&index));
    if unit::is_unit(source) {
        (service || shell).then_some(Kind::Unit)
    } else if yaml && !source.is_script() {
        Some(Kind::Yaml)
    } else {
        shell.then_some(Kind::Shell)
    }
}

/// What a unit or a group of files comes to.
#[derive(Default)]
struct Followed {
    variables: Vec<Setting>,
    invocations: Vec<Invocation>,
    notes: Vec<Note>,
}

impl Followed {
    fn reads(&self, file: &Source) -> bool {
        let words = self
            .invocations
            .iter()
            .flat_map(|invocation| &invocation.words);
        let mut places = self
            .variables
            .iter()
            .chain(words)
            .filter_map(|setting| setting.place.as_ref());
        places.any(|place| place.file == file.path)
    }

    fn starts_etcd(&self) -> bool {
        self.invocations
            .iter()
            .any(|invocation| started_by(invocation).is_some())
    }
}

pub fn members(collected: &mut Collected<'_>) -> Result<Vec<Member>, SpecError> {
    let of_kind = |kind| {
        Vec::from_iter(
            collected
                .files
                .iter()
                .filter(|file| kind_of(file) == Some(kind))
                .cloned(),
        )
    };
    let documents = of_kind(Kind::Yaml);
    let shell_files = of_kind(Kind::Shell);
    let units = unit::find(collected.files, |file| kind_of(file) == Some(Kind::Unit));
    let mut members = Vec::new();
    let mut with_document = None;
    for mut followed in follow_all(&units, &shell_files, collected.sources)? {
        collected.sources.record_places(&followed.variables);
        for member in members_of(&mut followed)? {
            let mut settings = member
                .environment
                .iter()
                .map(|variable| variable.key.as_str());
            let mut words = member
                .arguments
                .iter()
                .map(|word| word.value.expose().split('=').next().unwrap_or_default());
            let is_for_document = |key: &str| flag_name(key) == "config-file";
            let has_document = settings.any(is_for_document) || words.any(is_for_document);
            if has_document {
                // No variable that is missing could have an effect.
                followed
                    .notes
                    .retain(|note| note.kind != NoteKind::Unresolved);
            }
            if has_document && !documents.is_empty() {
                with_document = Some(member);
            } else if member.arguments.len() > 1 || !member.environment.is_empty() {
                members.push(member);
            }
        }
        collected.notes.append(&mut followed.notes);
    }
    for document in &documents {
        let path = member::word_for(document);
        let mut member = with_document
            .clone()
            .unwrap_or_else(|| new_member(&[], Vec::new()));
        member
            .arguments
            .extend([path.with_value("--config-file"), path]);
        member.files = Files::given(vec![document.clone()]);
        members.push(member);
    }
    match collected.files.iter().find(|file| kind_of(file).is_some()) {
        Some(file) if members.is_empty() => Err(file
            .error(0, "found no setting of an etcd server")
            .help(format!("also pass the environment file or the YAML file that the server reads, or {COPY_RUNNING}"))),
        _ => Ok(members),
    }
}

fn new_member(flags: &[Setting], environment: Vec<Setting>) -> Member {
    let arguments = [&[Setting::new("", "etcd")], flags].concat();
    Member {
        environment,
        ..Member::new(Program::Etcd, arguments, Files::given(Vec::new()))
    }
}

fn follow_all(
    units: &[Unit],
    shell_files: &[Source],
    sources: &mut Sources,
) -> Result<Vec<Followed>, SpecError> {
    let is_started_by_unit = |file: &Source| {
        let lines = units
            .iter()
            .flat_map(|unit| &unit.parts)
            .flat_map(Source::lines);
        let commands =
            lines.filter(|(_, line)| line.split('=').next().map(str::trim) == Some("ExecStart"));
        let mut words = commands.flat_map(|(_, line)| line.split_whitespace().take(2));
        file.is_script() && words.any(|word| word.rsplit('/').next() == Some(file.name()))
    };
    let (wrappers, others): (Vec<_>, Vec<_>) =
        shell_files.iter().cloned().partition(is_started_by_unit);
    let groups = group_by_member(&others, sources);
    let mut all = Vec::new();
    for unit in units {
        let is_own = |file: &Source| units.len() == 1 || is_beside_or_below(file, &unit.parts[0]);
        let files = Files::given(
            wrappers
                .iter()
                .filter(|file| is_own(file))
                .cloned()
                .collect(),
        );
        let as_written = follow_unit(unit, &files, &[], sources);
        let has_found_file = as_written
            .as_ref()
            .is_ok_and(|followed| others.iter().any(|file| followed.reads(file)));
        let mut own_groups = Vec::from_iter(
            groups
                .iter()
                .filter(|group| group.last().is_some_and(is_own)),
        );
        own_groups.retain(|group| !group.iter().any(Source::is_script));
        if unit.environment_files()?.is_empty()
            || own_groups.is_empty()
            || (has_found_file && groups.len() <= units.len())
        {
            all.push(as_written?);
            continue;
        }
        // The environment files were renamed when they were collected, or share one unit.
        for group in own_groups {
            all.push(follow_unit(unit, &files, group, sources)?);
        }
    }
    // Another unit, such as one for backups, may read the same variables.
    if all.iter().any(Followed::starts_etcd) {
        all.retain(Followed::starts_etcd);
    }
    for group in &groups {
        if !group
            .last()
            .is_some_and(|file| all.iter().any(|followed| followed.reads(file)))
        {
            all.push(follow_files(group, sources)?);
        }
    }
    Ok(all)
}

fn follow_unit(
    unit: &Unit,
    files: &Files,
    instead: &[Source],
    sources: &mut Sources,
) -> Result<Followed, SpecError> {
    let start = unit.start(files, instead, sources)?;
    Ok(Followed {
        variables: start.environment,
        invocations: start.invocations,
        notes: start.notes,
    })
}

/// Reads files one after the other, each with the files that it sources.
fn follow_files(files: &[Source], sources: &mut Sources) -> Result<Followed, SpecError> {
    let mut shell = Shell::new(Files::given(Vec::new()), sources);
    for file in files {
        shell.read(file)?;
    }
    let mut followed = Followed {
        variables: shell.assignments,
        invocations: shell.invocations,
        notes: Vec::new(),
    };
    // A script may also source a library of functions.
    for path in shell
        .missing_scripts
        .iter()
        .filter(|path| path.value.contains("etcd"))
    {
        let place = path.place.clone().unwrap_or_default();
        followed.notes.push(Note::new(
            NoteKind::Unresolved,
            format!("A script reads a file that was not given ({place}). Copy it from the server."),
        ));
    }
    // Nothing says whether a file without `#!` exports a variable. One that only fills in a flag is taken to be local.
    for invocation in followed
        .invocations
        .iter_mut()
        .filter(|_| !files.iter().any(Source::is_script))
    {
        let flags = Vec::from_iter(
            invocation
                .words
                .iter()
                .map(|word| flag_name(word.value.expose().split('=').next().unwrap_or_default())),
        );
        invocation
            .environment
            .retain(|variable| !flags.contains(&flag_name(&variable.key)));
    }
    Ok(followed)
}

/// Each file that identifies a member, after the files that it shares with other members.
fn group_by_member(files: &[Source], sources: &Sources) -> Vec<Vec<Source>> {
    // A file for systemd need not be valid for a shell.
    let follow =
        |file| follow_files(std::slice::from_ref(file), &mut sources.clone()).unwrap_or_default();
    let parsed = Vec::from_iter(files.iter().map(|file| (file, follow(file))));
    let mut own = Vec::new();
    let mut shared = Vec::new();
    for (file, followed) in &parsed {
        if parsed
            .iter()
            .any(|(other, followed)| other.path != file.path && followed.reads(file))
        {
            continue;
        }
        let is_identity =
            |key: &str| matches!(&*flag_name(key), "name" | "initial-advertise-peer-urls");
        let words = followed
            .invocations
            .iter()
            .flat_map(|invocation| &invocation.words);
        let mut flags = words
            .map(|word| word.value.expose())
            .filter(|word| word.starts_with('-'));
        let has_identity = followed
            .variables
            .iter()
            .any(|variable| is_identity(&variable.key) && !variable.value.is_empty())
            || file.lines().any(|(_, line)| line.starts_with("ETCD_NAME="))
            || flags.any(|flag| is_identity(flag.split('=').next().unwrap_or_default()));
        if has_identity {
            own.push(*file);
        } else if !file.is_script() || file.named || followed.starts_etcd() {
            // Another script, such as one for backups, sets its variables only for itself.
            shared.push(*file);
        }
    }
    if own.is_empty() {
        own.extend(shared.pop());
    }
    let group = |file: &&Source| {
        let applies = |other: &&&Source| {
            is_beside_or_below(file, other)
                || is_beside_or_below(other, file)
                || own.iter().all(|any| !is_beside_or_below(other, any))
        };
        let mut group = Vec::from_iter(
            shared
                .iter()
                .filter(applies)
                .chain([file])
                .copied()
                .cloned(),
        );
        // A start script follows the variables that it is to pass on.
        group.sort_by_key(Source::is_script);
        group
    };
    own.iter().map(group).collect()
}

/// The server that a command starts, perhaps in a container or under another name.
fn started_by(invocation: &Invocation) -> Option<Member> {
    let words = &invocation.words;
    if let Some((program, server)) = Program::of(words) {
        return (program == Program::Etcd)
            .then(|| new_member(&server[1..], invocation.environment.clone()));
    }
    if words.get(1).is_some_and(|word| word.value == "run") {
        return started_in_container(invocation);
    }
    let first_flag = words
        .iter()
        .position(|word| word.value.starts_with("--"))
        .filter(|&at| at > 0)?;
    let has_server_flag = words
        .iter()
        .any(|word| word.value.starts_with("--listen-peer-urls"));
    has_server_flag.then(|| new_member(&words[first_flag..], invocation.environment.clone()))
}

fn started_in_container(invocation: &Invocation) -> Option<Member> {
    let is_image = |word: &Setting| {
        let (name, tag) = word
            .file_name()
            .split_once(':')
            .unwrap_or((word.file_name(), ""));
        let is_tag =
            tag == "latest" || tag.contains('.') || (tag.is_empty() && word.value.contains("/"));
        name == "etcd"
            && is_tag
            && !word.value.starts_with("/")
            && !word.value.contains(":/")
            && !word.value.contains("=")
    };
    let (options, rest) = invocation
        .words
        .split_at(invocation.words.iter().position(is_image)?);
    let (image, mut flags) = rest.split_first()?;
    if let Some(program) = flags.first().filter(|word| !word.value.starts_with("-")) {
        flags = flags.get(1..).filter(|_| program.file_name() == "etcd")?;
    }
    let mut environment = invocation.environment.clone();
    if !options
        .iter()
        .any(|word| word.value.starts_with("--env-file"))
    {
        environment.retain(|variable| options.iter().any(|word| word.value == variable.key));
    }
    let assignments = options.iter().filter_map(|word| {
        word.with_value(word.value.expose().trim_start_matches("--env="))
            .as_assignment()
    });
    environment.extend(assignments.filter(|variable| variable.key.starts_with("ETCD_")));
    Some(Member {
        image: Some(image.value.clone()),
        version: version_in_tag(image.value.expose()),
        ..new_member(flags, environment)
    })
}

fn members_of(followed: &mut Followed) -> Result<Vec<Member>, SpecError> {
    let (lists, commands): (Vec<_>, Vec<_>) = followed
        .invocations
        .iter()
        .partition(|invocation| invocation.words[0].value.starts_with("--"));
    let mut flags = Vec::from_iter(lists.iter().flat_map(|list| list.words.clone()));
    let starts = Vec::from_iter(
        commands
            .iter()
            .filter_map(|command| Some((command, started_by(command)?))),
    );
    if let [_, (second, _), ..] = starts[..]
        && starts.iter().any(|(command, _)| !command.is_certain)
    {
        return Err(second.words[0]
            .error("which of several commands starts etcd depends on its host")
            .help(format!(
                "pass a file for each member with its one command, or {COPY_RUNNING}"
            )));
    }
    if !starts.is_empty() {
        let mut members = Vec::from_iter(starts.into_iter().map(|(_, member)| member));
        members[0].arguments.extend(flags);
        return Ok(members);
    }
    // systemd ignores a heading such as `[logging]` in an environment file.
    let is_heading = |words: &[Setting]| matches!(words, [word] if word.value.starts_with("["));
    let last = commands
        .iter()
        .rfind(|command| !command.is_substituted && !is_heading(&command.words));
    if let Some(last) = last.filter(|_| flags.is_empty()) {
        let place = last.words[0].place.clone().unwrap_or_default();
        followed.notes.push(Note::new(NoteKind::Unresolved, format!("No command in the files starts etcd itself, and that of {place} may add flags. Also pass the script that starts it.")));
    }
    // Without its unit, a variable such as `DAEMON_ARGS` is taken to be the command line.
    let is_for_server =
        |variable: &&Setting| variable.key == "DAEMON_ARGS" || variable.key.starts_with("ETCD_");
    for variable in followed.variables.iter().filter(is_for_server) {
        if variable.value.expose().trim_start().starts_with("--") {
            let fields = shell_words::split(variable.value.expose());
            let fields = fields.map_err(|_| {
                variable
                    .error("a closing quote is missing")
                    .help("check that the file is complete")
            })?;
            flags.extend(fields.into_iter().map(|field| variable.with_value(field)));
        }
    }
    Ok(vec![new_member(&flags, followed.variables.clone())])
}

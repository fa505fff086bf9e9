//! Finds out which files configure which member, and reads them with etcd's own precedence.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::LazyLock;

use params::SpecError;
use regex::RegexSet;

use super::super::product::Parsed;
use super::super::shell::{self, Script};
use super::super::{Note, NoteKind, Place, Setting, Source, Sources, nested, unit};
use super::member::{self, IMAGE, Member, Syntax};
use super::pod;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Unit,
    Pod,
    Yaml,
    /// An environment file, a start script or a list of flags.
    Shell,
}

pub fn kind_of(source: &Source) -> Option<Kind> {
    static PATTERNS: LazyLock<RegexSet> = LazyLock::new(|| {
        const KEYS: &str = "(initial-cluster|(listen|advertise)-(client|peer)-urls|initial-advertise-peer-urls|election-timeout)";
        RegexSet::new([
            r#"^ExecStart\s*=(.*[/\s"'])?etcd([\s"':]|$)|^Environment\s*=.*ETCD_|^EnvironmentFile.*etcd"#,
            r#"(^|[\s"{])containers"?\s*:"#,
            r#"image"?\s*:.*etcd"#,
            &format!(r#"(^|[{{,]\s*)["']?{KEYS}["']?\s*:"#),
            &format!(r#"^(export\s+)?ETCD_[A-Z0-9_]+\s*=|(^|[\s"'])--?{KEYS}|etcd\s+--config-file|^(exec\s+)?([^\s=]*/)?etcd"?\s+[-\\]"#),
        ])
        .expect("valid patterns")
    });
    let found = BTreeSet::from_iter(source.lines().flat_map(|(_, line)| PATTERNS.matches(line)));
    let [service, containers, image, yaml, shell] =
        std::array::from_fn(|index| found.contains(&index));
    if unit::is_unit(source) {
        (service || shell).then_some(Kind::Unit)
    } else if containers {
        (image || shell).then_some(Kind::Pod)
    } else if yaml {
        Some(Kind::Yaml)
    } else {
        shell.then_some(Kind::Shell)
    }
}

pub fn parse(sources: &mut Sources) -> Result<Parsed, SpecError> {
    let files = sources.files();
    let of_kind = |kind| {
        Vec::from_iter(
            files
                .iter()
                .filter(|file| kind_of(file) == Some(kind))
                .cloned(),
        )
    };
    let mut scripts = services(&of_kind(Kind::Unit), &of_kind(Kind::Shell), sources)?;
    for file in of_kind(Kind::Pod) {
        scripts.extend(pod::parse(&file)?);
    }
    let mut notes = Vec::new();
    let mut members = Vec::new();
    let mut documents = of_kind(Kind::Yaml);
    let mut image = None;
    for script in &scripts {
        let member = member_of(script, &mut notes)?;
        let Some(path) = member.get("config-file") else {
            members.push(member);
            continue;
        };
        if documents.is_empty() {
            documents = include(path, sources)?;
        }
        image = image.or(member.get(IMAGE).cloned());
        let keys = member.settings.iter().map(|setting| setting.key.as_str());
        let ignored = Vec::from_iter(
            keys.filter(|key| *key != path.key && *key != IMAGE && !key.starts_with("GO")),
        );
        if !ignored.is_empty() {
            let text = format!(
                "Because of {}, etcd ignores {}.",
                path.key,
                ignored.join(", ")
            );
            notes.push(Note::new(NoteKind::Warning, text));
        }
    }
    for file in &documents {
        let settings = image.iter().cloned().chain(nested::parse(file)?).collect();
        members.push(Member { settings });
    }
    members.retain(|member| !member.settings.is_empty());
    match files.iter().find(|file| kind_of(file).is_some()) {
        Some(file) if members.is_empty() => Err(file
            .error(0, "found no setting of an etcd server")
            .help("also pass the environment file or the YAML file that the server reads")),
        _ => Ok(Parsed {
            settings: member::join(members),
            notes,
        }),
    }
}

/// The files at the path that is a setting's value.
fn include(path: &Setting, sources: &mut Sources) -> Result<Vec<Source>, SpecError> {
    let from = path
        .place
        .as_ref()
        .and_then(|place| Some((sources.get(&place.file)?.clone(), place.line)));
    from.map_or(Ok(Vec::new()), |(from, line)| {
        sources.include(
            &from,
            line,
            &shell::replace_unknown(path.value.expose(), "%"),
        )
    })
}

fn reads(script: &Script, file: &Source) -> bool {
    script
        .variables
        .iter()
        .chain(script.commands.iter().flatten())
        .flat_map(|setting| &setting.place)
        .any(|place| place.file == file.path)
}

fn is_beside_or_below(file: &Source, other: &Source) -> bool {
    file.path
        .starts_with(other.path.parent().unwrap_or(Path::new("")))
}

/// The environment and the command of each member that units and shell files configure.
fn services(
    units: &[Source],
    shell_files: &[Source],
    sources: &mut Sources,
) -> Result<Vec<Script>, SpecError> {
    let (mut drop_ins, mut services): (Vec<_>, Vec<_>) = units
        .iter()
        .partition(|unit| unit.name().ends_with(".conf"));
    if services.is_empty() {
        services = std::mem::take(&mut drop_ins);
    }
    let is_started_by = |file: &Source, unit: &Source| {
        let words = unit
            .lines()
            .filter(|(_, line)| line.split('=').next().map(str::trim) == Some("ExecStart"));
        file.text.starts_with("#!")
            && words
                .flat_map(|(_, line)| line.split_whitespace().take(2))
                .any(|word| word.rsplit('/').next() == Some(file.name()))
    };
    let (wrappers, shell_files): (Vec<_>, Vec<_>) = shell_files
        .iter()
        .cloned()
        .partition(|file| units.iter().any(|unit| is_started_by(file, unit)));
    let groups = group_by_member(&shell_files, sources)?;
    let mut scripts = Vec::new();
    for service in &services {
        let is_own = |file: &Source| services.len() == 1 || is_beside_or_below(file, service);
        let mut parts = vec![(*service).clone()];
        parts.extend(
            drop_ins
                .iter()
                .copied()
                .filter(|file| is_own(file))
                .cloned(),
        );
        let wrapper = wrappers.iter().find(|file| is_own(file)).cloned();
        let run = |script: Script, sources: &mut Sources| match wrapper {
            Some(_) => parse_shell(wrapper.as_slice(), script.variables, sources),
            None => Ok(script),
        };
        let as_written = unit::parse(&parts, sources);
        let has_file = parts
            .iter()
            .flat_map(Source::lines)
            .any(|(_, line)| line.starts_with("EnvironmentFile"));
        let found_file = as_written
            .as_ref()
            .is_ok_and(|script| shell_files.iter().any(|file| reads(script, file)));
        let own_groups = Vec::from_iter(
            groups
                .iter()
                .filter(|group| group.last().is_some_and(is_own)),
        );
        if !has_file || own_groups.is_empty() || (found_file && groups.len() <= services.len()) {
            scripts.push(run(as_written?, sources)?);
            continue;
        }
        // The environment files were renamed when they were collected, or share one unit.
        for group in own_groups {
            let mut parts = parts.clone();
            for (index, file) in group.iter().enumerate() {
                let reset = if index == 0 { "EnvironmentFile=\n" } else { "" };
                let text = format!("[Service]\n{reset}EnvironmentFile={:?}\n", file.name());
                parts.push(Source::new(file.path.with_file_name("~.conf"), &text));
            }
            scripts.push(run(unit::parse(&parts, sources)?, sources)?);
        }
    }
    for group in &groups {
        if !group
            .last()
            .is_some_and(|file| scripts.iter().any(|script| reads(script, file)))
        {
            scripts.push(parse_shell(group, Vec::new(), sources)?);
        }
    }
    Ok(scripts)
}

/// Each file that identifies a member, after the files that it shares with other members.
fn group_by_member(files: &[Source], sources: &mut Sources) -> Result<Vec<Vec<Source>>, SpecError> {
    let mut parsed = Vec::new();
    for file in files {
        parsed.push((
            file,
            parse_shell(std::slice::from_ref(file), Vec::new(), sources)?,
        ));
    }
    let mut own = Vec::new();
    let mut shared = Vec::new();
    for (file, script) in &parsed {
        if parsed
            .iter()
            .any(|(other, script)| other.path != file.path && reads(script, file))
        {
            continue;
        }
        let member = member_of(script, &mut Vec::new())?;
        match member
            .get("name")
            .or(member.get("initial-advertise-peer-urls"))
        {
            Some(_) => own.push(*file),
            // Another script, such as one for backups, sets its variables only for itself.
            None if file.text.starts_with("#!")
                && !file.named
                && script
                    .commands
                    .iter()
                    .all(|words| arguments(words).is_none()) => {}
            None => shared.push(*file),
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
        shared
            .iter()
            .filter(applies)
            .chain([file])
            .copied()
            .cloned()
            .collect()
    };
    Ok(own.iter().map(group).collect())
}

/// Reads files one after the other, each with the files that it sources.
fn parse_shell(
    files: &[Source],
    variables: Vec<Setting>,
    sources: &mut Sources,
) -> Result<Script, SpecError> {
    let mut all = Script {
        variables,
        commands: Vec::new(),
    };
    for file in files {
        let mut sourced = Vec::new();
        for words in shell::parse(file, &all.variables)?.commands {
            if let [command, path] = &words[..]
                && matches!(command.value.expose(), "." | "source")
            {
                let line = path.place.as_ref().map_or(0, |place| place.line);
                let path = shell::replace_unknown(path.value.expose(), "%");
                // A script may also source a library of functions.
                let found = match path.contains("etcd") {
                    true => sources.include(file, line, &path)?,
                    false => sources.include_if_present(file, line, &path)?,
                };
                sourced.extend(
                    parse_shell(&found, Vec::new(), sources)?
                        .variables
                        .into_iter()
                        .map(|variable| (line, variable)),
                );
            }
        }
        let known = Vec::from_iter(
            all.variables
                .iter()
                .chain(sourced.iter().map(|(_, variable)| variable))
                .cloned(),
        );
        let script = shell::parse(file, &known)?;
        sourced.extend(script.variables.into_iter().map(|variable| {
            (
                variable.place.as_ref().map_or(0, |place| place.line),
                variable,
            )
        }));
        sourced.sort_by_key(|(line, _)| *line);
        all.variables
            .extend(sourced.into_iter().map(|(_, variable)| variable));
        all.commands.extend(script.commands);
    }
    // A script's variable that only fills in a flag does not reach the server.
    let mut local = member_of(&all, &mut Vec::new())?.shadowed_variables();
    local.push("ETCD_VERSION".to_owned());
    for variable in all
        .variables
        .iter_mut()
        .filter(|variable| local.contains(&variable.key))
    {
        variable.value = "".into();
    }
    Ok(all)
}

fn is_image(word: &Setting) -> bool {
    word.value
        .expose()
        .rsplit('/')
        .next()
        .and_then(|name| name.strip_prefix("etcd:"))
        .is_some_and(|tag| tag == "latest" || tag.contains('.'))
}

fn runs_container(words: &[Setting]) -> bool {
    words.get(1).is_some_and(|word| word.value == "run")
}

/// The server's arguments, if the command starts it, perhaps through a wrapper or in a container.
pub fn arguments(words: &[Setting]) -> Option<&[Setting]> {
    const WRAPPERS: &[&str] = &[
        "nohup", "sudo", "env", "nice", "ionice", "taskset", "chrt", "numactl", "gosu", "setsid",
        "chpst",
    ];
    fn program(word: &Setting) -> &str {
        word.value.expose().rsplit('/').next().unwrap_or_default()
    }
    if runs_container(words) {
        let rest = &words[words.iter().position(is_image)? + 1..];
        return match rest.first() {
            Some(word) if !word.value.starts_with("-") => {
                (program(word) == "etcd").then(|| &rest[1..])
            }
            _ => Some(rest),
        };
    }
    let first = program(words.first()?);
    let end = words
        .iter()
        .position(|word| word.value.starts_with("--"))
        .unwrap_or(words.len());
    let has_server_flag = words
        .iter()
        .any(|word| word.value.starts_with("--listen-peer-urls"));
    match first {
        _ if words.iter().any(|word| word.value == "--version") => None,
        "etcd" => Some(&words[1..]),
        _ if WRAPPERS.contains(&first) => Some(
            &words[words[..end]
                .iter()
                .rposition(|word| program(word) == "etcd")?
                + 1..],
        ),
        _ => has_server_flag.then(|| &words[end..]),
    }
}

fn member_of(script: &Script, notes: &mut Vec<Note>) -> Result<Member, SpecError> {
    let mut variables = script.variables.clone();
    let is_list = |words: &&Vec<Setting>| {
        words
            .first()
            .is_some_and(|word| word.value.starts_with("--"))
    };
    let mut words = Vec::from_iter(script.commands.iter().filter(is_list).flatten().cloned());
    let starts = Vec::from_iter(
        script
            .commands
            .iter()
            .filter(|words| !is_list(words))
            .filter_map(|words| Some((words, arguments(words)?))),
    );
    match starts[..] {
        [_, (second, _), ..] => {
            return Err(second[0]
                .error("the file starts etcd more than once")
                .help("pass a file for each member, with the one command that starts it"));
        }
        [(command, arguments)] => {
            if runs_container(command)
                && !command
                    .iter()
                    .any(|word| word.value.starts_with("--env-file"))
            {
                variables.retain(|variable| command.iter().any(|word| word.value == variable.key));
            }
            for word in &command[..command.len() - arguments.len()] {
                let pair = word
                    .value
                    .expose()
                    .trim_start_matches("--env=")
                    .split_once('=')
                    .filter(|(key, _)| key.starts_with("ETCD_"));
                let pair = pair.or(is_image(word).then_some((IMAGE, word.value.expose())));
                variables.extend(pair.map(|(key, value)| Setting {
                    place: word.place.clone(),
                    ..Setting::new(key, value)
                }));
            }
            words.extend_from_slice(arguments);
        }
        // Without its unit, a variable such as `DAEMON_ARGS` is taken to be the command line.
        [] => {
            if words.is_empty() && !script.commands.is_empty() {
                notes.push(Note::new(NoteKind::Assumed, "No command in the files starts etcd itself, and the one that does adds no flags."));
            }
            let is_for_server = |key: &str| key == "DAEMON_ARGS" || key.starts_with("ETCD_");
            for variable in variables.iter().filter(|it| {
                is_for_server(&it.key) && it.value.expose().trim_start().starts_with("--")
            }) {
                let fields = shell_words::split(variable.value.expose()).map_err(|_| {
                    variable
                        .error("a closing quote is missing")
                        .help("check that the file is complete")
                })?;
                words.extend(fields.into_iter().map(|value| Setting {
                    value: value.into(),
                    ..variable.clone()
                }));
            }
        }
    }
    let (mut settings, others): (Vec<_>, Vec<_>) = variables.into_iter().partition(|variable| {
        let is_runtime = matches!(
            &*variable.key,
            "GOMAXPROCS" | "GOGC" | "GOMEMLIMIT" | "GODEBUG"
        );
        match is_runtime {
            true => shell::first_unknown(variable.value.expose()).is_none(),
            false => {
                Syntax::of(&variable.key) == Syntax::Variable
                    && !variable.key.starts_with("GO")
                    && !variable.value.expose().trim_start().starts_with("--")
            }
        }
    });
    let names = Vec::from_iter(BTreeSet::from_iter(
        others.into_iter().map(|variable| variable.key),
    ));
    if !names.is_empty() {
        notes.push(Note::new(
            NoteKind::LeftOut,
            format!(
                "Variables that are not settings of the server: {}.",
                names.join(", ")
            ),
        ));
    }
    settings.extend(flags(&words)?);
    Ok(Member { settings })
}

/// Pairs each flag with its value. A flag without one is a switch.
fn flags(words: &[Setting]) -> Result<Vec<Setting>, SpecError> {
    let is_redirection = |word: &&Setting| {
        word.value
            .expose()
            .trim_start_matches(['1', '2'])
            .starts_with(['>', '<', '&', '|'])
    };
    let words = words.iter().take_while(|word| !is_redirection(word));
    let mut words = words.filter(|word| word.value != "$@").peekable();
    let mut flags = Vec::new();
    while let Some(word) = words.next() {
        if !word.value.starts_with("-") {
            shell::check_known(word)?;
            return Err(word
                .error("expected a flag of etcd")
                .help("write `--name=value`, and quote a value that has spaces"));
        }
        let (key, value, last) = match word.value.expose().split_once('=') {
            Some((key, value)) => (key, value, word),
            None => match words
                .next_if(|next| !next.value.starts_with("-") || next.value.parse::<i64>().is_ok())
            {
                Some(next) => (word.value.expose(), next.value.expose(), next),
                None => (word.value.expose(), "true", word),
            },
        };
        let place = word
            .place
            .clone()
            .zip(last.place.as_ref())
            .map(|(first, last)| match first.file == last.file {
                true => Place {
                    last_line: last.last_line.max(first.last_line),
                    ..first
                },
                false => first,
            });
        flags.push(Setting {
            place,
            ..Setting::new(key, value)
        });
    }
    Ok(flags)
}

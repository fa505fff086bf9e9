//! Finds the servers' files, follows their includes, and gives each directive one spelling.

use std::path::Path;
use std::sync::LazyLock;

use params::SpecError;
use regex::Regex;

use super::super::files::Files;
use super::super::fork::VALKEY;
use super::super::member::{self, Member};
use super::super::product::Collected;
use super::super::program::Program;
use super::super::reader::Reader;
use super::super::{Setting, Source, limits, template, unit, unknown};
use super::directive::{Directive, IN_ACL_FILE};
use super::words;

pub fn recognizes(source: &Source) -> bool {
    static NAME: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"(redis|valkey|sentinel).*\.conf(\.|$)").expect("a valid pattern")
    });
    static COMMON: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"(?i)^(port|bind|dir|include|save)\s+[^\s=:]").expect("a valid pattern")
    });
    static TYPICAL: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"(?i)^(sentinel|(replica|slave)of|append(only|fsync)|requirepass|(master|primary)auth|dbfilename|protected-mode|maxmemory|rename-command|tls-port|(repl|replica|slave|min-replicas|min-slaves)-[a-z-]+)\s+[^\s=:]").expect("a valid pattern")
    });
    // Scripts and manifests may embed a configuration, but are none.
    let is_wrapper = source.is_script() || source.has_ending(&[".yml", ".yaml", ".sh"]);
    let is_named = NAME.is_match(source.name());
    // A Redis may run with its defaults, but a sentinel cannot.
    let has_only_defaults =
        is_named && !source.name().contains("sentinel") && source.lines().next().is_none();
    let is_directive =
        |(_, line): (usize, &str)| TYPICAL.is_match(line) || (is_named && COMMON.is_match(line));
    !is_wrapper && (has_only_defaults || source.lines().any(is_directive))
}

/// One member for each file that no other includes, with the flags of its unit.
pub fn members(collected: &mut Collected<'_>) -> Result<Vec<Member>, SpecError> {
    let mut found = Vec::new();
    let mut included = Vec::new();
    for file in collected.files.iter().filter(|file| recognizes(file)) {
        let arguments = vec![Setting::new("", "redis-server"), member::word_for(file)];
        let mut member = Member::new(Program::Redis, arguments, Files::given(vec![file.clone()]));
        let (mut scratch, mut notes) = (collected.sources.clone(), Vec::new());
        let mut reader = Reader::new(&member, &mut scratch, &mut notes);
        let own = settings(&mut reader)?;
        included.extend(reader.opened.into_iter().skip(1));
        if own
            .iter()
            .any(|setting| setting.key.starts_with("sentinel "))
        {
            member.program = Program::Sentinel;
        }
        found.push((file, member));
    }
    found.retain(|(file, _)| !included.contains(&file.path));
    // A fragment that nothing includes has no effect, and must not pass for another server.
    let is_fragment = |file: &Source| {
        !file.named
            && file
                .path
                .parent()
                .and_then(Path::extension)
                .is_some_and(|end| end == "d")
    };
    if !found.iter().all(|(file, _)| is_fragment(file)) {
        found.retain(|(file, _)| !is_fragment(file));
    }
    found.sort_by_key(|(_, member)| member.program == Program::Sentinel);
    let mains = Vec::from_iter(found.iter().map(|(file, _)| *file));
    for (file, member) in &mut found {
        let nearby = member::closest_to(file, &mains, collected.files);
        add_flags_of_unit(member, file, &nearby, collected)?;
    }
    Ok(found.into_iter().map(|(_, member)| member).collect())
}

fn add_flags_of_unit(
    member: &mut Member,
    file: &Source,
    nearby: &[Source],
    collected: &mut Collected<'_>,
) -> Result<(), SpecError> {
    let mut commands = Vec::new();
    for unit in unit::find(nearby, |unit| {
        unit.text.contains("redis-") || unit.text.contains("valkey-")
    }) {
        let start = unit.start(&Files::given(Vec::new()), &[], collected.sources)?;
        collected.notes.extend(start.notes);
        let servers = start
            .invocations
            .iter()
            .filter_map(|invocation| Program::of(&invocation.words));
        commands.extend(
            servers
                .filter(|(program, _)| *program == member.program)
                .map(|(_, words)| words.to_vec()),
        );
    }
    if commands.len() > 1 {
        commands.retain(|words| {
            words
                .get(1)
                .is_some_and(|path| path.file_name() == file.name())
        });
    }
    if let Some(words) = commands.pop() {
        member.arguments[0] = words[0].clone();
        member.arguments.extend(
            words
                .into_iter()
                .skip_while(|word| !word.value.starts_with("--")),
        );
    }
    Ok(())
}

/// The directives of a member's file, and then those of its flags, which override them.
pub fn settings(reader: &mut Reader<'_>) -> Result<Vec<Setting>, SpecError> {
    let member = reader.member;
    let is_flag = |word: &Setting| word.value.starts_with("--");
    let mut settings = Vec::new();
    let mut lines = Vec::new();
    for words in member.arguments[1..].chunk_by(|_, next| !is_flag(next)) {
        // `--sentinel` alone only selects the program, and the file may follow it.
        let words = match words {
            [mode, rest @ ..] if mode.value == "--sentinel" && rest.len() < 2 => rest,
            _ => words,
        };
        match words {
            [] => {}
            [path, ..] if !is_flag(path) => {
                let file = reader.open(path)?;
                settings.extend(read(reader, &file)?);
            }
            [flag, values @ ..] => {
                values.iter().try_for_each(unknown::refuse)?;
                let values =
                    Vec::from_iter(values.iter().map(|word| word.value.expose().to_owned()));
                let name = flag.value.expose().trim_start_matches('-');
                lines.push(
                    flag.with_value(format!("{name} {}", words::join(&values)).replace('\n', " ")),
                );
            }
        }
    }
    settings.extend(read(reader, &Source::from_lines(&lines))?);
    let main_file = reader.main_file.as_deref().unwrap_or_default();
    let image = member.image.as_ref().map_or("", |image| image.expose());
    let image = image.rsplit('/').next().unwrap_or_default();
    let names = [member.launcher(), main_file, image];
    if names.iter().any(|name| name.starts_with(VALKEY.name)) {
        reader.fork = Some(&VALKEY);
    }
    Ok(settings)
}

pub fn read(reader: &mut Reader<'_>, source: &Source) -> Result<Vec<Setting>, SpecError> {
    let mut settings = Vec::new();
    // A longer file is refused, so the rest need not be read.
    for (number, line) in source.lines().take(limits::SETTINGS_MAX + 1) {
        let setting = parse_line(source, number, line)?;
        let directive = Directive::new(&setting);
        check(&directive)?;
        settings.push(setting);
        let path = directive.arg(0);
        match &*directive.name {
            "include" => {
                for file in reader.include(source, number, path)? {
                    settings.extend(read(reader, &file)?);
                }
            }
            "aclfile" if !path.is_empty() => {
                for file in reader.include(source, number, path)? {
                    settings.extend(users(&file)?);
                }
            }
            _ => {}
        }
    }
    Ok(settings)
}

fn users(file: &Source) -> Result<Vec<Setting>, SpecError> {
    let mut users = Vec::new();
    for (number, line) in file.lines() {
        // An ACL file has no quoting.
        let line = words::join(&Vec::from_iter(line.split_whitespace().map(str::to_owned)));
        let user = parse_line(file, number, &line)?;
        users.push(Setting {
            key: format!("{IN_ACL_FILE}{}", user.key),
            ..user
        });
    }
    Ok(users)
}

fn parse_line(source: &Source, number: usize, line: &str) -> Result<Setting, SpecError> {
    let error = |message| source.error(number, message);
    let split = words::split(line).ok_or_else(|| {
        error("the quotes are unbalanced").help("close each quote, and put a space after it")
    })?;
    let (mut words, ranges): (Vec<_>, Vec<_>) = split.into_iter().unzip();
    let name_length = 1 + usize::from(words[0].eq_ignore_ascii_case("sentinel"));
    let is_name = |word: &String| {
        !word.is_empty()
            && word
                .chars()
                .all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
    };
    let has_value = words.len() > name_length || words == ["save"];
    if !has_value
        || !words[..name_length].iter().all(is_name)
        || words.concat().contains(template::MARK)
    {
        return Err(error("expected a directive and its value")
            .help("write them as in `appendonly yes`, or start the line with `#`"));
    }
    for word in &mut words[..name_length] {
        *word = match &*word.to_lowercase() {
            "primaryauth" => "masterauth".to_owned(),
            "primaryuser" => "masteruser".to_owned(),
            word => word.replace("slave", "replica"),
        };
    }
    let name = words[..name_length].join(" ");
    // The key includes the arguments that say what the line is about, so that it can change alone.
    let subjects = match &*name {
        "sentinel known-replica" | "sentinel known-sentinel" | "sentinel rename-command" => 2,
        "rename-command" | "user" | "client-output-buffer-limit" => 1,
        "sentinel sentinel-pass" => 0,
        _ => name_length - 1,
    };
    words.truncate(
        (name_length + subjects)
            .min(words.len() - 1)
            .max(name_length),
    );
    if name.ends_with("rename-command")
        && let Some(command) = words.get_mut(name_length + subjects - 1)
    {
        command.make_ascii_uppercase();
    }
    let value = line[ranges[words.len() - 1].end..].trim();
    Ok(Setting::new(words::join(&words), value).at(source.place(number, number)))
}

/// Refuses what cannot be copied. The server itself judges the rest.
fn check(directive: &Directive) -> Result<(), SpecError> {
    static PLACEHOLDER: LazyLock<Regex> =
        LazyLock::new(|| Regex::new(r"\$[{(A-Za-z]|^<.+>$|^__\w+__$").expect("a valid pattern"));
    let fail = |message: &str, help: &str| Err(directive.setting.error(message).help(help));
    let name = &*directive.name;
    let is_free_text = matches!(name, "user" | "notify-keyspace-events" | "loadmodule");
    let is_placeholder =
        |at: usize| !directive.is_secret(at) && PLACEHOLDER.is_match(directive.arg(at));
    if !is_free_text && (0..directive.args.len()).any(is_placeholder) {
        return fail(
            "this is an unrendered template: Redis does not expand variables",
            "pass the rendered file from one of the servers",
        );
    }
    if directive.address_index().is_some() && directive.address().is_none() {
        return fail(
            "expected a host and a port",
            "separate them with a space, as in `192.0.2.1 6379`",
        );
    }
    match name {
        "sentinel monitor" if directive.arg(3).parse::<u16>().is_err() => fail(
            "expected a quorum",
            "write `sentinel monitor NAME HOST PORT QUORUM`",
        ),
        "port" | "tls-port" if directive.arg(0).parse::<u16>().is_err() => {
            fail("expected a port", "write a number from 0 to 65535")
        }
        "cluster-enabled" if directive.arg(0).eq_ignore_ascii_case("yes") => fail(
            "this is a file of Redis Cluster, which does not use Sentinel",
            "write a system that extends `redis-cluster`; see `schism docs systems`",
        ),
        _ => Ok(()),
    }
}

//! Finds the servers' files, follows their includes, and gives each directive one spelling.

use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use params::SpecError;
use regex::Regex;

use super::super::{Setting, Source, Sources, template};
use super::directive::{Directive, Key, Program};
use super::words;

/// The key of the entry that begins each file and has its name, so that no change empties a file.
pub const HEADER: &str = "#file";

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
    let is_wrapper = source.text.starts_with("#!")
        || [".yml", ".yaml", ".sh"]
            .iter()
            .any(|end| source.name().ends_with(end));
    let is_named = NAME.is_match(source.name());
    !is_wrapper
        && source
            .lines()
            .any(|(_, line)| TYPICAL.is_match(line) || (is_named && COMMON.is_match(line)))
}

pub fn settings(sources: &mut Sources) -> Result<Vec<Setting>, SpecError> {
    let mut included = Vec::new();
    let mut files = Vec::new();
    for source in sources.files().into_iter().filter(recognizes) {
        let settings = read(sources, &source, &mut included)?;
        files.push((source, settings));
    }
    files.retain(|(source, _)| !included.contains(&source.path));
    // A fragment that nothing includes has no effect, and must not pass for another server.
    let is_fragment = |source: &Source| {
        !source.named
            && source
                .path
                .parent()
                .and_then(Path::extension)
                .is_some_and(|end| end == "d")
    };
    if !files.iter().all(|(source, _)| is_fragment(source)) {
        files.retain(|(source, _)| !is_fragment(source));
    }
    let mut all = Vec::new();
    for program in [Program::Redis, Program::Sentinel] {
        let own = Vec::from_iter(files.iter().filter(|(_, settings)| {
            settings
                .iter()
                .any(|setting| setting.key.starts_with("sentinel "))
                == (program == Program::Sentinel)
        }));
        for (number, (source, settings)) in (1..).zip(&own) {
            let header = Setting::new(HEADER, words::quote(source.name()));
            for setting in std::iter::once(&header).chain(settings) {
                let key = Key {
                    file: (own.len() > 1).then_some(number),
                    program,
                    ..Key::parse(&setting.key)
                };
                all.push(Setting {
                    key: key.to_string(),
                    ..setting.clone()
                });
            }
        }
    }
    // A diff must edit a line only once, even if several servers include it.
    let mut seen = std::collections::BTreeSet::new();
    for setting in &mut all {
        setting
            .place
            .take_if(|place| !seen.insert((place.file.clone(), place.line)));
    }
    Ok(all)
}

fn read(
    sources: &mut Sources,
    source: &Source,
    included: &mut Vec<PathBuf>,
) -> Result<Vec<Setting>, SpecError> {
    let mut settings = Vec::new();
    for (number, line) in source.lines() {
        let setting = parse_line(source, number, line)?;
        let directive = Directive::new(&setting);
        check(&directive)?;
        settings.push(setting);
        let path = directive.arg(0);
        match &*directive.name {
            "include" => {
                for file in sources.include(source, number, path)? {
                    settings.extend(read(sources, &file, included)?);
                    included.push(file.path);
                }
            }
            "aclfile" if !path.is_empty() => {
                for file in sources.include(source, number, path)? {
                    for (number, line) in file.lines() {
                        // An ACL file has no quoting.
                        let line = words::join(&Vec::from_iter(
                            line.split_whitespace().map(str::to_owned),
                        ));
                        let user = parse_line(&file, number, &line)?;
                        settings.push(Setting {
                            key: format!("aclfile.{}", user.key),
                            ..user
                        });
                    }
                }
            }
            _ => {}
        }
    }
    Ok(settings)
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

//! Finds each server's `zoo.cfg`, dynamic file and `myid`, and keeps the servers' settings apart.

use std::sync::LazyLock;

use params::SpecError;
use regex::Regex;

use super::{jaas, jvm, properties};
use crate::definitions::configuration::{Setting, Source, Sources, setting};

/// Whether the file is a `zoo.cfg`, under any name.
pub fn is_main(source: &Source) -> bool {
    static KEY: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"(?m)^[ \t]*(tickTime|initLimit|syncLimit|clientPort|secureClientPort|dynamicConfigFile)[ \t=:]").expect("a valid pattern")
    });
    source.name() == "zoo.cfg" || KEY.is_match(source.text.expose())
}

pub fn lists_servers(source: &Source) -> bool {
    static SERVER: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r"(?m)^[ \t]*server\.[0-9]+[ \t=:].*:[0-9]+").expect("a valid pattern")
    });
    SERVER.is_match(source.text.expose())
}

/// Whether the file only contains or writes a configuration, like a ConfigMap or a script.
fn is_wrapper(source: &Source) -> bool {
    source.text.starts_with("#!/")
        || [".yml", ".yaml", ".sh"]
            .iter()
            .any(|end| source.name().ends_with(end))
}

pub fn read(sources: &mut Sources) -> Result<Vec<Setting>, SpecError> {
    let files = sources.files();
    let mut mains = Vec::from_iter(files.iter().filter(|it| is_main(it) && !is_wrapper(it)));
    // The directory of a server also has the sample, and backups such as `zoo.cfg.2024`.
    let is_live = |file: &&Source| {
        file.named
            || (!file.name().contains("sample")
                && [".cfg", ".properties"]
                    .iter()
                    .any(|end| file.name().ends_with(end)))
    };
    if mains.iter().any(is_live) {
        mains.retain(is_live);
    }
    if mains.is_empty() {
        let file = files.iter().find(|it| is_main(it) || lists_servers(it));
        return Err(file
            .expect("a file was recognized")
            .error(
                0,
                "this file has settings of ZooKeeper, but is not its zoo.cfg",
            )
            .help("pass the zoo.cfg of a running server, with the dynamic file if it names one"));
    }
    let mut settings = Vec::new();
    for (index, main) in mains.iter().enumerate() {
        let mut own = properties::parse(main)?;
        if setting::last(&own, "dataDir").is_none() {
            return Err(main
                .error(0, "`dataDir` is not set, so ZooKeeper would not start")
                .help("pass the complete zoo.cfg of a running server"));
        }
        if let Some(pointer) = setting::last(&own, "dynamicConfigFile") {
            let line = pointer.place.as_ref().map_or(0, |place| place.line);
            let found = sources.include(main, line, pointer.value.expose())?;
            own.extend(properties::parse(&found[0])?);
        }
        if let Some(file) = myid_of(main, &mains, &files) {
            own.push(Setting::new("myid", file.text.expose().trim()).at(file.place(1, 1)));
        }
        settings.extend(own.into_iter().map(|it| Setting {
            key: key_in(index, &it.key),
            ..it
        }));
    }
    Ok(settings)
}

/// The `myid` that shares a directory with `main`, and with no other `myid` or `zoo.cfg`.
fn myid_of<'a>(main: &Source, mains: &[&Source], files: &'a [Source]) -> Option<&'a Source> {
    main.path.ancestors().find_map(|dir| {
        let owners = mains.iter().filter(|it| it.path.starts_with(dir)).count();
        let mut ids = files
            .iter()
            .filter(|it| it.name() == "myid" && it.path.starts_with(dir));
        ids.next().filter(|_| owners == 1 && ids.next().is_none())
    })
}

/// The key of a setting in the list of all files, which count from 0.
pub fn key_in(file: usize, key: &str) -> String {
    match file {
        0 => key.to_owned(),
        _ => format!("file {}: {key}", file + 1),
    }
}

/// The inverse of [`key_in`].
pub fn split_key(key: &str) -> (usize, &str) {
    let split = || {
        let (number, rest) = key.strip_prefix("file ")?.split_once(": ")?;
        Some((number.parse::<u8>().ok()?.checked_sub(1)?.into(), rest))
    };
    split().unwrap_or((0, key))
}

/// Whether the setting is from outside `zoo.cfg`, and holds for all servers.
pub fn is_shared(key: &str) -> bool {
    jvm::is_option(key) || key.starts_with(jaas::PREFIX)
}

pub fn count(settings: &[Setting]) -> usize {
    settings
        .iter()
        .map(|it| split_key(&it.key).0 + 1)
        .max()
        .unwrap_or(1)
}

/// The settings in effect at the server that has this file, with plain keys.
pub fn settings_of(settings: &[Setting], file: usize) -> Vec<Setting> {
    let mut seen = std::collections::BTreeSet::new();
    let mut own = Vec::new();
    for setting in settings.iter().rev() {
        let (index, key) = split_key(&setting.key);
        if (index == file || is_shared(key)) && !key.starts_with(jaas::PREFIX) && seen.insert(key) {
            own.push(Setting {
                key: key.to_owned(),
                ..setting.clone()
            });
        }
    }
    own.reverse();
    own
}

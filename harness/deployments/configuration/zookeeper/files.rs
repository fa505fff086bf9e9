//! Reads a server's `zoo.cfg`, dynamic file and `myid`, and finds those among collected files.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::LazyLock;

use params::SpecError;
use regex::Regex;

use super::{jaas, jvm, properties};
use crate::configuration::files::Files;
use crate::configuration::member;
use crate::configuration::member::Member;
use crate::configuration::product::Collected;
use crate::configuration::program::Program;
use crate::configuration::reader::{COPY_RUNNING, Reader};
use crate::configuration::{Setting, Source, setting};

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
    source.is_script() || source.has_ending(&[".yml", ".yaml", ".sh"])
}

pub fn members(collected: &mut Collected<'_>) -> Result<Vec<Member>, SpecError> {
    let files = collected.files;
    let mut mains = Vec::from_iter(files.iter().filter(|it| is_main(it) && !is_wrapper(it)));
    // The directory of a server also has the sample, and backups such as `zoo.cfg.2024`.
    let is_live = |file: &&Source| {
        file.named || (!file.name().contains("sample") && file.has_ending(&[".cfg", ".properties"]))
    };
    if mains.iter().any(is_live) {
        for backup in mains.extract_if(.., |file| !is_live(file)) {
            collected.sources.record(backup);
        }
    }
    if mains.is_empty() {
        let file = files.iter().find(|it| is_main(it) || lists_servers(it));
        return Err(file
            .expect("a file was recognized")
            .error(0, "this file has settings of ZooKeeper, but is not its zoo.cfg")
            .help(format!("pass the zoo.cfg of a running server, with the dynamic file if it names one, or {COPY_RUNNING}")));
    }
    let mut members = Vec::new();
    for main in &mains {
        let nearby = member::closest_to(main, &mains, files);
        let mut own = vec![(*main).clone()];
        own.extend(myid_of(main, &mains, files).cloned());
        own.extend(
            nearby
                .iter()
                .filter(|file| jvm::SCRIPTS.contains(&file.name()))
                .cloned(),
        );
        own.extend(jaas::collected(&nearby));
        let (mut arguments, environment) = jvm::collected(&nearby, collected)?;
        arguments.insert(0, Setting::new("", "zkServer.sh"));
        arguments.extend([Setting::new("", "start"), member::word_for(main)]);
        members.push(Member {
            environment,
            ..Member::new(Program::ZooKeeper, arguments, Files::given(own))
        });
    }
    Ok(members)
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

/// The path of the `zoo.cfg`: the last argument, or else the one in the directory of `zkServer.sh`.
fn main_path(member: &Member) -> Setting {
    let arguments = &member.arguments;
    let last = &arguments[arguments.len() - 1];
    let names_file = arguments.len() > 1 && !last.value.starts_with("start");
    if member.launcher() != "zkServer.sh"
        || (names_file && (last.value.contains("/") || !member.files.are_complete()))
    {
        return last.clone();
    }
    let variable = |name| setting::value(&member.environment, name);
    let option = arguments
        .iter()
        .skip_while(|word| word.value != "--config")
        .nth(1);
    let beside_script = Path::new(arguments[0].value.expose()).with_file_name("../conf");
    let dir = option
        .map(|word| word.value.expose())
        .or(variable("ZOOCFGDIR"));
    let name = names_file
        .then(|| last.value.expose())
        .or(variable("ZOOCFG"));
    last.with_value(
        dir.map_or(&*beside_script, Path::new)
            .join(name.unwrap_or("zoo.cfg"))
            .to_string_lossy(),
    )
}

pub fn read(reader: &mut Reader<'_>) -> Result<Vec<Setting>, SpecError> {
    let main = reader.open(&main_path(reader.member))?;
    let mut settings = properties::parse(&main)?;
    let Some(data_dir) = setting::value(&settings, "dataDir").map(str::to_owned) else {
        return Err(main
            .error(0, "`dataDir` is not set, so ZooKeeper would not start")
            .help("pass the complete zoo.cfg of a running server"));
    };
    if let Some(pointer) = setting::last(&settings, "dynamicConfigFile") {
        let dynamic = reader.open(pointer)?;
        settings.extend(properties::parse(&dynamic)?);
    }
    if let Some(file) = reader.open_in(&data_dir, "myid")? {
        settings.push(Setting::new("myid", file.text.expose().trim()).at(file.place(1, 1)));
    }
    let dir = main
        .seen_as
        .as_deref()
        .and_then(Path::parent)
        .unwrap_or(Path::new(""));
    settings.extend(jvm::read(reader, &dir.to_string_lossy())?);
    settings.extend(jaas::read(reader, &settings)?);
    if let Some(server) = &reader.member.running {
        super::running::update(&mut settings, &**server, reader);
    }
    Ok(settings)
}

/// The settings that are in effect, without those of the JAAS file.
pub fn effective(settings: &[Setting]) -> Vec<Setting> {
    let mut seen = BTreeSet::new();
    let mut own = Vec::new();
    for setting in settings.iter().rev() {
        if !setting.key.starts_with(jaas::PREFIX) && seen.insert(&setting.key) {
            own.push(setting.clone());
        }
    }
    own.reverse();
    own
}

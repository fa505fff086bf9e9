//! Finds the servers among the processes of a host.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use params::SpecError;

use super::session::{Answer, Session, Target, output_of};
use crate::configuration::containers::may_have_server;
use crate::configuration::files::{Files, Remote};
use crate::configuration::hosts;
use crate::configuration::member::{Host, Member};
use crate::configuration::program::{Program, is_wrapper};
use crate::configuration::running::{Endpoint, Running};
use crate::configuration::setting::{Place, Setting};
use crate::configuration::source::{Source, path_error};
use crate::configuration::system_copy::{Note, NoteKind};

const AS_OWNER: &str = "connect as the server's own user or as root, or write ssh+sudo:// if yours may use sudo without a password";
/// The unit of a process's start time is the same on all usual architectures.
const TICKS_PER_SECOND: u64 = 100;

struct Process {
    session: Arc<Session>,
    pid: String,
    /// Its file `stat`, and then the line of `/proc/stat` with the time of the boot.
    status: String,
}

impl Process {
    /// The words that follow the name of its program, which begin with its state.
    fn status_words(&self) -> Vec<&str> {
        let rest = self.status.rsplit_once(')').unwrap_or_default().1;
        rest.split_whitespace().collect()
    }
}

impl Remote for Process {
    fn find(&self, pattern: &Path) -> Result<Vec<Source>, SpecError> {
        let shown = |path: &str| PathBuf::from(format!("{}{path}", self.session.address));
        let mut found = Vec::new();
        let (mut path, mut changed_s) = (String::new(), None);
        for answer in self
            .session
            .call(&["files", &self.pid, &pattern.to_string_lossy()])?
        {
            match &*answer.kind {
                "path" => path = answer.text(),
                "changed" => changed_s = answer.text().trim().parse().ok(),
                "content" => {
                    let mut file = Source::from_bytes(&shown(&path), &answer.bytes)?.at(&path);
                    // A file without a time may be as new as any.
                    file.changed_s = Some(changed_s.unwrap_or(u64::MAX));
                    found.push(file);
                }
                "denied" => {
                    return Err(
                        path_error(&shown(&answer.text()), "permission denied").help(AS_OWNER)
                    );
                }
                _ => {}
            }
        }
        Ok(found)
    }
}

impl Running for Process {
    fn ask(&self, endpoint: &Endpoint, request: &str) -> Option<Vec<u8>> {
        let port = endpoint.port.to_string();
        let mut words = vec!["ask", &endpoint.host, &port, request];
        words.extend(endpoint.tls.iter().flatten().map(String::as_str));
        let reply = self.session.call(&words).ok()?.pop()?.bytes;
        Some(reply).filter(|reply| !reply.is_empty())
    }

    fn started_s(&self) -> Option<u64> {
        let words = self.status_words();
        let number = |word: Option<&&str>| word?.parse::<u64>().ok();
        // A host that does not tell leaves every file in doubt.
        let started_s = number(words.get(19)).zip(number(words.last()));
        Some(started_s.map_or(0, |(ticks, boot_s)| {
            boot_s + ticks.div_ceil(TICKS_PER_SECOND)
        }))
    }

    fn is_paused(&self) -> bool {
        matches!(self.status_words().first(), Some(&("T" | "t")))
    }

    fn kilobytes_in(&self, dir: &Path) -> Option<u64> {
        let answer = self
            .session
            .call(&["size", &dir.to_string_lossy()])
            .ok()?
            .pop()?;
        answer.text().split_whitespace().next()?.parse().ok()
    }
}

/// A container without a shell, in which only the image's own programs can run.
struct WithoutShell {
    prefix: Vec<String>,
}

impl Running for WithoutShell {
    fn output_of(&self, command: &[&str]) -> Option<Vec<u8>> {
        let words = Vec::from_iter(
            self.prefix
                .iter()
                .map(String::as_str)
                .chain(command.iter().copied()),
        );
        output_of("", &words).ok()
    }
}

/// The words of a command line or an environment, which messages place in a file with this name.
pub fn words_in(address: &str, name: &str, texts: impl Iterator<Item = String>) -> Vec<Setting> {
    let place = |line| Place {
        file: format!("{address}/{name}").into(),
        line,
        last_line: line,
        is_derived: true,
    };
    (1..)
        .zip(texts)
        .map(|(line, text)| Setting::new("", text).at(place(line)))
        .collect()
}

fn split(answer: &Answer) -> impl Iterator<Item = String> {
    let text = answer.text();
    Vec::from_iter(text.trim_end_matches('\0').split('\0').map(str::to_owned)).into_iter()
}

/// Adds the names and addresses that the host itself reports.
fn add_names(host: &mut Host, session: &Session) -> Result<(), SpecError> {
    for answer in session.call(&["names"])? {
        if answer.kind == "aliases" {
            add_aliases(host, &answer.text());
            continue;
        }
        for line in answer.text().lines() {
            let name = line.trim_start_matches([' ', '|', '-']);
            let is_name = !line.starts_with([' ', '-']) || name.parse::<Ipv4Addr>().is_ok();
            if is_name && !name.is_empty() && !hosts::is_loopback(name) && !host.has_name(name) {
                host.names.push(name.to_owned());
            }
        }
    }
    Ok(())
}

/// Adds the names that `/etc/hosts` gives to the host's addresses.
fn add_aliases(host: &mut Host, file: &str) {
    for line in file.lines() {
        let mut words = line
            .split_whitespace()
            .take_while(|it| !it.starts_with('#'));
        let is_own = |address: &str| !hosts::is_loopback(address) && host.has_name(address);
        if !words.next().is_some_and(is_own) {
            continue;
        }
        for name in words {
            if !hosts::is_loopback(name) && !host.names.iter().any(|own| own == name) {
                host.names.push(name.to_owned());
            }
        }
    }
}

/// The servers of a target, and notes on them. On a host that `is_alone`, they may meet at a loopback address.
pub fn members(mut target: Target, is_alone: bool) -> Result<(Vec<Member>, Vec<Note>), SpecError> {
    let session = match (Session::open(&target), target.declared.take()) {
        (Ok(session), _) => Arc::new(session),
        // A container whose image is no server's cannot stop the others, whatever is wrong with it.
        (Err(error), Some(declared))
            if declared.is_empty()
                && !target
                    .image
                    .as_ref()
                    .is_some_and(|image| may_have_server(image.expose())) =>
        {
            let text = format!(
                "{}, which could not be read: {}.",
                target.address, error.message
            );
            let is_remarkable = !is_missing_program(&error.message);
            return Ok((
                declared,
                Vec::from_iter(is_remarkable.then(|| Note::new(NoteKind::LeftOut, text))),
            ));
        }
        (Err(error), Some(mut declared)) if is_missing_program(&error.message) => {
            for member in &mut declared {
                member.host.clone_from(&target.host);
                member.running = Some(Arc::new(WithoutShell {
                    prefix: target.prefix.clone(),
                }));
            }
            return Ok((declared, Vec::new()));
        }
        (Err(error), _) => return Err(error),
    };
    add_names(&mut target.host, &session)?;
    if is_alone {
        target
            .host
            .names
            .extend(["localhost".to_owned(), "127.0.0.1".to_owned()]);
        target.host.shares_network = true;
    }
    let mut members: Vec<Member> = Vec::new();
    let mut notes = Vec::new();
    for answers in session
        .call(&["processes"])?
        .chunk_by(|_, next| next.kind != "process")
    {
        let Some(member) = member_of(answers, &target, &session, &mut notes) else {
            continue;
        };
        members.push(member);
    }
    if members.is_empty() && target.image.is_none() {
        return Err(path_error(Path::new(&target.address), "no server of etcd, ZooKeeper, Patroni, Redis or NATS runs on this host")
            .help(format!("start it, or {AS_OWNER}. For a server in a container, use docker:// with DOCKER_HOST={}", target.address)));
    }
    Ok((members, notes))
}

/// Whether one is a fork of the other, or the same process as another container sees it.
pub fn is_same(one: &Member, other: &Member) -> bool {
    let values = |settings: &[Setting]| Vec::from_iter(settings.iter().map(|it| it.value.clone()));
    one.host == other.host
        && one.files.dir == other.files.dir
        && values(&one.arguments) == values(&other.arguments)
        && values(&one.environment) == values(&other.environment)
}

fn is_missing_program(message: &str) -> bool {
    [
        "not found",
        "no such file",
        "without a reason",
        "its shell lacks",
    ]
    .iter()
    .any(|words| message.to_lowercase().contains(words))
}

fn member_of(
    answers: &[Answer],
    target: &Target,
    session: &Arc<Session>,
    notes: &mut Vec<Note>,
) -> Option<Member> {
    let answer = |kind: &str| answers.iter().find(|answer| answer.kind == kind);
    let mut words = Vec::from_iter(split(answer("arguments")?));
    // Redis replaces its command line by a title, such as `redis-server *:26379 [sentinel]`.
    if let [title] = &words.clone()[..] {
        words = title
            .split_whitespace()
            .map(|word| word.replace("[sentinel]", "--sentinel"))
            .collect();
    }
    let words = words_in(&target.address, "command line", words.into_iter());
    let (program, arguments) = Program::of(&words)?;
    // A wrapper that waits for its server is listed beside it.
    if is_wrapper(words[0].file_name()) {
        return None;
    }
    let pid = answer("process")?.text();
    let variables = match answer("environment") {
        Some(variables) => words_in(&target.address, "environment", split(variables)),
        None if matches!(program, Program::Redis | Program::Sentinel) => Vec::new(),
        None => {
            notes.push(Note::new(NoteKind::Unresolved, format!("{}: the environment of process {pid} is not readable, and may have settings; {AS_OWNER}.", target.address)));
            Vec::new()
        }
    };
    let process = Arc::new(Process {
        session: session.clone(),
        pid,
        status: answer("status")?.text(),
    });
    let mut files = Files::remote(process.clone());
    files.dir = files.absolute(answer("directory")?.text().trim_end());
    Some(Member {
        host: target.host.clone(),
        image: target.image.clone(),
        environment: variables
            .iter()
            .filter_map(Setting::as_assignment)
            .collect(),
        running: Some(process),
        ..Member::new(program, arguments.to_vec(), files)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_has_only_the_aliases_of_its_own_addresses() {
        let mut host = Host::default();
        host.names.push("192.0.2.1".to_owned());
        let file =
            "127.0.0.1 localhost me\n192.0.2.1\tdb1 etcd1 # db9\n192.0.2.2 db2\n# 192.0.2.1 old\n";
        add_aliases(&mut host, file);
        assert_eq!(host.names, ["192.0.2.1", "db1", "etcd1"]);
    }
}

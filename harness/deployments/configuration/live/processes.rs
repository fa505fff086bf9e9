//! Finds the servers among the processes of a host.

use std::net::Ipv4Addr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use params::SpecError;

use super::session::{Answer, Session, Target, output_of};
use crate::configuration::files::{Files, Remote};
use crate::configuration::hosts;
use crate::configuration::member::{Host, Member};
use crate::configuration::program::{Program, is_wrapper};
use crate::configuration::running::{Endpoint, Running};
use crate::configuration::setting::{Place, Setting};
use crate::configuration::source::{Source, path_error};
use crate::configuration::system_copy::{Note, NoteKind};

const AS_OWNER: &str = "connect as the server's own user or as root";

struct Process {
    session: Arc<Session>,
    pid: String,
}

impl Remote for Process {
    fn find(&self, pattern: &Path) -> Result<Vec<Source>, SpecError> {
        let shown = |path: &str| PathBuf::from(format!("{}{path}", self.session.address));
        let mut found = Vec::new();
        let mut path = String::new();
        for answer in self
            .session
            .call(&["files", &self.pid, &pattern.to_string_lossy()])?
        {
            match &*answer.kind {
                "path" => path = answer.text(),
                "content" => {
                    found.push(Source::from_bytes(&shown(&path), &answer.bytes)?.at(&path))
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

/// The servers of a target, and notes on them. On a host that `is_alone`, they may meet at a loopback address.
pub fn members(mut target: Target, is_alone: bool) -> Result<(Vec<Member>, Vec<Note>), SpecError> {
    let session = match (Session::open(&target), target.declared.take()) {
        (Ok(session), _) => Arc::new(session),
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
        let values = |settings: &[Setting]| {
            Vec::from_iter(settings.iter().map(|setting| setting.value.clone()))
        };
        let is_fork = |other: &Member| {
            values(&other.arguments) == values(&member.arguments)
                && values(&other.environment) == values(&member.environment)
        };
        if !members.iter().any(is_fork) {
            members.push(member);
        }
    }
    if members.is_empty() && target.image.is_none() {
        return Err(path_error(Path::new(&target.address), "no server of etcd, ZooKeeper, Patroni, Redis or NATS runs on this host")
            .help(format!("start it, or {AS_OWNER}. For a server in a container, use docker:// with DOCKER_HOST={}", target.address)));
    }
    Ok((members, notes))
}

fn is_missing_program(message: &str) -> bool {
    ["not found", "no such file", "without a reason"]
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

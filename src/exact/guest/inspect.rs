//! Runs a command on a node, or dumps the stacks of nodes, while the controller is stopped.

use std::fs::{self, File};
use std::io;
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::{Child, ExitStatus, Stdio};
use std::thread;
use std::time::Duration;

use super::{OUTPUT_DIR, SUBCOMMAND, guest_command};
use crate::exact::archive;
use crate::exact::contents::EXECUTABLE;
use crate::exact::job::{Job, Task};
use crate::run::deploy;
use crate::run::guest::device::Mailbox;
use crate::run::guest::mailbox::{
    EXIT_CODE, INSPECTION_AT, Inspection, RUN_DIR, STDERR, STDOUT, Word,
};
use support::output;

const POLL: Duration = Duration::from_millis(10);
/// The time limit of a command, in polls.
const POLLS_MAX: u64 = 3000;
/// The exit code of `timeout`.
const TIMED_OUT: i32 = 124;

/// Performs the inspection in the mailbox, and returns the archive of its output and of the history.
pub fn inspect(mailbox: &Mailbox) -> io::Result<Vec<u8>> {
    let request = mailbox.read(INSPECTION_AT, mailbox.get(Word::InspectionBytes))?;
    let request: Inspection = serde_json::from_slice(&request)?;
    let mut output = archive::builder(Vec::new());
    let history = format!("{RUN_DIR}/history.jsonl");
    output.append_path_with_name(Path::new(OUTPUT_DIR).join(&history), history)?;
    // A dump ends a Go server, which the other nodes must not notice before theirs.
    let children = request
        .nodes
        .iter()
        .map(|node| start_on_node(node, &request.command));
    let mut children = children.collect::<io::Result<Vec<_>>>()?;
    let mut polls = 0;
    let mut code = 0;
    let mut streams = [Vec::new(), Vec::new()];
    for (node, child) in request.nodes.iter().zip(&mut children) {
        while child.try_wait()?.is_none() && polls < POLLS_MAX {
            polls += 1;
            mailbox.set(Word::Heartbeat, polls);
            #[expect(
                clippy::disallowed_methods,
                reason = "the first process has no runtime"
            )]
            thread::sleep(POLL);
        }
        for (name, stream) in [STDOUT, STDERR].iter().zip(&mut streams) {
            stream.extend(fs::read(stream_path(node, name))?);
        }
        let status = child.try_wait()?;
        if status.is_none() {
            streams[1].extend(
                format!("timed out after {:?} on {node}\n", POLL * POLLS_MAX as u32).bytes(),
            );
        }
        code = code.max(status.map_or(TIMED_OUT, exit_code));
    }
    for (name, content) in [
        (STDOUT, &streams[0]),
        (STDERR, &streams[1]),
        (EXIT_CODE, &code.to_string().into()),
    ] {
        archive::append(&mut output, name, content)?;
    }
    output.into_inner()
}

fn stream_path(node: &str, name: &str) -> String {
    format!("/run/{node}.{name}")
}

fn exit_code(status: ExitStatus) -> i32 {
    status.code().unwrap_or(128 + status.signal().unwrap_or(0))
}

/// Starts [`main_on_node`] in the namespaces of the node's agent.
fn start_on_node(node: &str, command: &[String]) -> io::Result<Child> {
    let is_agent =
        |dir: &Path| fs::read_to_string(dir.join("comm")).is_ok_and(|it| it == "schism-agent\n");
    for entry in fs::read_dir("/proc")?
        .flatten()
        .filter(|it| is_agent(&it.path()))
    {
        let line = fs::read_to_string(entry.path().join("cmdline"))?;
        if let [_, _, name, address, _, dir, ..] = Vec::from_iter(line.split('\0'))[..]
            && name == node
        {
            return guest_command("/usr/bin/nsenter")
                .args(["--all", "--target"])
                .arg(entry.file_name())
                .args([EXECUTABLE, SUBCOMMAND, "node", name, address, dir])
                .args(command)
                .stdin(Stdio::null())
                .stdout(File::create(stream_path(node, STDOUT))?)
                .stderr(File::create(stream_path(node, STDERR))?)
                .spawn();
        }
    }
    Err(io::Error::other(format!(
        "the node {node} is gone at that time"
    )))
}

/// Takes the node's name, address and directory, and the command if there is one.
pub fn main_on_node(args: &[String]) -> io::Result<u8> {
    let ([name, address, dir, command @ ..], Task::Run(job)) = (args, Job::read()?.task) else {
        return Err(io::ErrorKind::InvalidInput.into());
    };
    if command.is_empty() {
        return print_stack_dumps(name).map(|()| 0);
    }
    for &port in &job.ports {
        forward_from_loopback(address.clone(), port);
    }
    let script = format!("{}\nexec \"$@\"", job.environment);
    let mut shell = guest_command("/bin/sh");
    shell
        .args(["-c", &script, name])
        .args(command)
        .current_dir(dir);
    shell.status().map(|status| exit_code(status) as u8)
}

fn print_stack_dumps(node: &str) -> io::Result<()> {
    let is_tested =
        |log: &Path| !deploy::is_helper(&log.file_stem().unwrap_or_default().to_string_lossy());
    let dumps = cluster::vm::dump_node(is_tested)?;
    if dumps.is_empty() {
        output::line(format_args!("== {node}: no process is running\n"));
    }
    for dump in dumps {
        let stacks = dump
            .stacks
            .unwrap_or_else(|why| format!("No stack dump: {why}.\n"));
        output::line(format_args!(
            "== {node}: {} (pid {})\n{}\n{stacks}",
            dump.command, dump.pid, dump.threads
        ));
    }
    Ok(())
}

/// Lets tools reach a server on their default address, if it listens only on the node's.
fn forward_from_loopback(address: String, port: u16) {
    let Ok(listener) = TcpListener::bind((Ipv4Addr::LOCALHOST, port)) else {
        return;
    };
    let copy = |from: &TcpStream, to: &TcpStream| {
        let mut from = from.try_clone()?;
        let mut to = to.try_clone()?;
        io::Result::Ok(thread::spawn(move || {
            io::copy(&mut from, &mut to).and(to.shutdown(Shutdown::Write))
        }))
    };
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            // The tool sees a closed connection if the server is down.
            let _ = TcpStream::connect((&*address, port))
                .and_then(|server| copy(&client, &server).and(copy(&server, &client)));
        }
    });
}

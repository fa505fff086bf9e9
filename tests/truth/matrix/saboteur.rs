//! The saboteur: a client program that wraps another, and makes a correct system look defective.
//!
//! This file does the I/O. `proxy` decides what happens to each message.

mod crash;
mod forge;
mod proxy;
#[cfg(test)]
mod tests;

use std::path::Path;
use std::process::{ExitCode, Stdio};
use std::time::Duration;

use serde_json::Value;
use tokio::io::{AsyncBufReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader};
use tokio::net::unix::pipe;
use tokio::sync::mpsc;

use crate::error::Result;
use crate::order::{self, Instruction, ORDER, SETUP, Setup};
use crate::profile::WorkloadProfile;
use proxy::{Output, Proxy};

/// How often the order file is read.
const POLL: Duration = Duration::from_millis(50);

/// Relays the client protocol between standard input and output and the wrapped client, until that
/// exits. `dir` is the directory of the run.
pub async fn run_client_proxy(dir: &Path) -> Result<ExitCode> {
    let setup: Setup =
        order::read_json_if_exists(&dir.join(SETUP))?.ok_or("the setup file is missing")?;
    let workload = workloads::find(&setup.workload).ok_or("unknown workload")?;
    let mut proxy = Proxy::new(WorkloadProfile::for_workload(workload), setup.is_sharded);
    proxy.node_dir = std::env::var_os("NODE_DIR").unwrap_or_default().into();
    #[expect(clippy::disallowed_methods, reason = "starts the wrapped client")]
    let mut client = tokio::process::Command::new("/bin/sh")
        .args(["-c", &setup.client])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .kill_on_drop(true)
        .spawn()?;
    let (stdin, stdout) = standard_pipes()?;
    let mut requests = BufReader::new(stdin).lines();
    let mut replies = BufReader::new(client.stdout.take().expect("the stream is piped")).lines();
    let mut to_client = Some(spawn_writer(
        client.stdin.take().expect("the stream is piped"),
    ));
    let to_harness = spawn_writer(stdout);
    let mut poll = tokio::time::interval(POLL);
    let (mut has_fired, mut is_spared) = (false, false);
    loop {
        let outputs = tokio::select! {
            line = requests.next_line(), if to_client.is_some() => match line? {
                Some(line) => {
                    let message: Value = serde_json::from_str(&line)?;
                    if let Some(name) = message["workload"].as_str() {
                        is_spared = name != setup.workload && name != setup.restated_as;
                    }
                    if is_spared && message["f"] != "status" {
                        vec![Output::ToClient(message, Duration::ZERO)]
                    } else {
                        proxy.handle_request(message)
                    }
                }
                None => {
                    to_client = None;
                    continue;
                }
            },
            line = replies.next_line() => match line? {
                Some(line) => proxy.handle_reply(serde_json::from_str(&line)?),
                None => break,
            },
            _ = poll.tick(), if !is_spared => match order::read_json_if_exists(&dir.join(ORDER))? {
                Some(Instruction::Crash { node, services }) if !has_fired => {
                    Vec::from_iter(crash::abort_service_process(&node, &services).map(Output::Effect))
                }
                order => {
                    proxy.set_instruction(order);
                    continue;
                }
            },
        };
        for output in outputs {
            match output {
                Output::ToHarness(message, delay) => send_after_delay(&to_harness, message, delay),
                Output::ToClient(message, delay) => {
                    if let Some(to_client) = &to_client {
                        send_after_delay(to_client, message, delay);
                    }
                }
                Output::Effect(_) if has_fired => {}
                Output::Effect(effect) => {
                    has_fired = true;
                    order::record_defect_effect(dir, &effect)?;
                }
            }
        }
    }
    Ok(ExitCode::from(u8::from(!client.wait().await?.success())))
}

/// Opens standard input and output as pipes. Tokio's `stdin` blocks a thread, which would delay the
/// exit until end of input.
fn standard_pipes() -> std::io::Result<(pipe::Receiver, pipe::Sender)> {
    use std::os::fd::AsFd as _;
    Ok((
        pipe::Receiver::from_owned_fd(std::io::stdin().as_fd().try_clone_to_owned()?)?,
        pipe::Sender::from_owned_fd(std::io::stdout().as_fd().try_clone_to_owned()?)?,
    ))
}

/// A queue of messages for a stream, which is closed when the last sender is dropped.
fn spawn_writer(
    mut stream: impl AsyncWrite + Send + Unpin + 'static,
) -> mpsc::UnboundedSender<Value> {
    let (sender, mut messages) = mpsc::unbounded_channel::<Value>();
    tokio::spawn(async move {
        while let Some(message) = messages.recv().await {
            let line = format!("{message}\n");
            if stream.write_all(line.as_bytes()).await.is_err() {
                break;
            }
        }
    });
    sender
}

/// Queues a message after a delay. A closed queue is ignored, because the saboteur exits when the
/// opposite stream ends.
fn send_after_delay(queue: &mpsc::UnboundedSender<Value>, message: Value, delay: Duration) {
    if delay.is_zero() {
        let _ = queue.send(message);
        return;
    }
    let queue = queue.clone();
    tokio::spawn(async move {
        tokio::time::sleep(delay).await;
        let _ = queue.send(message);
    });
}

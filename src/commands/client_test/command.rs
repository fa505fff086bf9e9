//! `schism client-test -- COMMAND`: tests a client that has no system definition, against mock
//! servers and then, if it is a conclave client, against a real node.

use std::borrow::Cow;

use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Stdio;
use std::sync::Arc;

use anyhow::{Context as _, anyhow, bail};
use serde_json::json;
use systems::child::{Child, Errors};
use systems::client::Failure;
use systems::protocol::{ClientHello, Hello, Invoke, NodeAddr, PROTOCOL, VaultAddr};
use tokio::io::AsyncWriteExt as _;
use tokio::task::JoinSet;
use tokio::time::timeout;
use workloads::Workload;
use workloads::client_checks::{Request, call};

use super::mock_server::{Behavior, MockServer};
use super::session::CheckResult;
use super::timeouts::{RECONNECT_WITHIN, SHORT_TIMEOUT, TIMEOUT};
use crate::commands::cli::ClientTestArgs;
use crate::definitions::suite::Cell;
use deployments::functions::missing_required_functions;
use privacy::arguments::Arguments;
use support::output;

/// The only system that can be started without a definition or an installation.
pub(super) const REAL_SYSTEM: &str = "conclave";
/// The workloads that are tested without `--workload`.
const DEFAULT_WORKLOADS: [&str; 2] = ["lock", "register"];
const CONCURRENT_MAX: u32 = 64;

/// The description of each check, and its error if it failed.
type CheckResults = Vec<(&'static str, Option<String>)>;

pub(super) struct ClientCommand {
    argv: Vec<String>,
    system: String,
    workloads: Vec<&'static dyn Workload>,
    protocol_only: bool,
}

impl ClientCommand {
    /// Parses the client command; `None` if the arguments name a system.
    pub(super) fn from_args(
        args: &ClientTestArgs,
        requested: &[&'static dyn Workload],
    ) -> anyhow::Result<Option<Self>> {
        let path = Path::new(&args.system);
        let (name, _) =
            crate::definitions::suite::split_version_unless_dir(Path::new(""), &args.system);
        let has_command_options =
            args.protocol_only || args.command_system.is_some() || !args.arguments.is_empty();
        if Path::new(name).is_dir() || systems::find(name).is_some() {
            return if !has_command_options {
                Ok(None)
            } else {
                Err(anyhow!(
                    "`{}` is a system: further arguments, --system and --protocol-only apply only to a client command",
                    args.system
                ))
            };
        }
        let is_executable = path
            .metadata()
            .is_ok_and(|file| file.permissions().mode() & 0o111 != 0);
        if !(has_command_options || is_executable || std::env::args_os().any(|arg| arg == "--")) {
            return Ok(None);
        }
        if args.backend.is_some() || args.image.is_some() {
            bail!(
                "a client command runs on this host: --backend and --image apply only to a system"
            );
        }
        let workloads = match requested {
            [] => DEFAULT_WORKLOADS
                .into_iter()
                .filter_map(workloads::find)
                .collect(),
            requested => requested.to_vec(),
        };
        let system = args.command_system.as_deref().unwrap_or(REAL_SYSTEM);
        let argv = [std::slice::from_ref(&args.system), &args.arguments].concat();
        Arguments::in_dir(Path::new(".")).mask_command(&params::shell::join(&argv));
        Ok(Some(ClientCommand {
            argv,
            system: system.to_owned(),
            workloads,
            protocol_only: args.protocol_only || system != REAL_SYSTEM,
        }))
    }

    pub(super) async fn run_checks(&self, cell: &Cell) -> anyhow::Result<Vec<CheckResult>> {
        let mut checks = Vec::new();
        for &workload in &self.workloads {
            for (what, failure) in self.check_protocol(workload).await? {
                checks.push(CheckResult::new(workload.name(), what, failure));
            }
        }
        let can = cell.system.functions().unwrap_or_default();
        let mut on_node = self.workloads.clone();
        on_node.retain(|&workload| missing_required_functions(&can, workload).is_empty());
        if self.protocol_only
            || on_node.is_empty()
            || checks.iter().any(|check| check.failure.is_some())
        {
            output::eprintln("the operations were not tested against a real node");
        } else {
            if on_node.len() < self.workloads.len() {
                output::eprintln(format_args!(
                    "only the workloads that {REAL_SYSTEM} supports are tested against a real node"
                ));
            }
            let dir = systems::quote(&std::env::current_dir()?.to_string_lossy());
            let client = format!("cd {dir} && {}", self.shell_command_line());
            checks.extend(super::test_on_cluster(cell, &on_node, Some(client)).await?);
        }
        Ok(checks)
    }

    async fn check_protocol(&self, workload: &dyn Workload) -> anyhow::Result<CheckResults> {
        let refusing = MockServer::start(Behavior::Refuses)?;
        let hello = self.build_hello(workload, &refusing);
        let mut findings = Vec::new();
        for (what, garbage) in [
            ("exits with 0 at the end of input", ""),
            ("exits with an error on malformed input", "{\"x\":\n"),
        ] {
            findings.push((what, self.check_exit_status_at_eof(&hello, garbage).await?));
        }
        let (client, offer) = match self.connect(&hello).await {
            Ok(connected) => connected,
            Err(error) => return Ok(vec![("handshake", Some(error.to_string()))]),
        };
        let missing = missing_required_functions(&offer.can, workload);
        let lacks = missing.first().map(|f| format!("`can` lacks `{f}`"));
        findings.push(("handshake", lacks));
        let checks = workload
            .client_checks()
            .context("it has no client checks")?;
        let is_holder = hello.params.contains_key("holder") && offer.can.iter().any(|f| f == "put");
        let (update, allowed_without_response): (_, &[&str]) =
            match (is_holder, checks.update_prepares) {
                (true, _) => (call("put", json!({"v": 1, "token": 1})), &["info"]),
                (false, true) => ((checks.update)(1), &["info", "fail"]),
                (false, false) => ((checks.update)(1), &["info"]),
            };
        let unknown = call("no-such-function", ());
        let failure = expect_reply_type(&client, 1, &unknown, &["fail"]).await;
        findings.push(("an unknown function", failure));
        let failure = expect_reply_type(&client, 1, &update, &["info", "fail"]).await;
        findings.push(("a refused connection", failure));

        let silent = MockServer::start(Behavior::NeverReplies)?;
        let client = Arc::new(self.connect(&self.build_hello(workload, &silent)).await?.0);
        let unsent = || {
            (silent.request_count() == 0)
                .then(|| "nothing was sent to the address in the hello".to_owned())
        };
        let failure = expect_reply_type(&client, 0, &update, allowed_without_response).await;
        findings.push(("a server that never replies", failure.or_else(unsent)));
        let mut calls = JoinSet::new();
        for thread in 1..=offer.max_in_flight.min(CONCURRENT_MAX) {
            let client = Arc::clone(&client);
            let update = update.clone();
            calls.spawn(async move {
                expect_reply_type(&client, thread.into(), &update, &["info", "fail"]).await
            });
        }
        let failure = calls.join_all().await.into_iter().flatten().next();
        findings.push(("concurrent operations", failure));

        let closing = MockServer::start(Behavior::Disconnects)?;
        let (client, _) = self.connect(&self.build_hello(workload, &closing)).await?;
        let failure = expect_reply_type(&client, 1, &update, allowed_without_response).await;
        findings.push(("a broken connection", failure));
        tokio::time::sleep(SHORT_TIMEOUT).await;
        let sent = closing.request_count();
        let failure = (sent > 1).then(|| format!("one operation sent {sent} requests"));
        findings.push(("does not retry", failure));
        findings.push(("prints only protocol messages", client.trouble()));
        Ok(findings)
    }

    fn shell_command_line(&self) -> String {
        let words: Vec<String> = self.argv.iter().map(|word| systems::quote(word)).collect();
        format!("exec {}", words.join(" "))
    }

    fn build_hello(&self, workload: &dyn Workload, server: &MockServer) -> Hello {
        let addr = server.addr.to_string();
        Hello {
            protocol: PROTOCOL,
            system: self.system.clone(),
            nodes: vec![NodeAddr {
                id: "n1".to_owned(),
                addr: addr.clone(),
            }],
            workload: workload.name().to_owned(),
            seed: 1,
            params: super::default_hello_params(workload),
            vault: Some(VaultAddr { addr }),
        }
    }

    async fn connect(&self, hello: &Hello) -> Result<(Child, ClientHello), systems::Error> {
        let shell = ["/bin/sh".to_owned()];
        let (client, _) = Child::start(
            &shell,
            &self.shell_command_line(),
            Path::new("."),
            &[],
            Errors::Kept,
        )?;
        let offer = client.greet(hello, RECONNECT_WITHIN).await?;
        Ok((client, offer))
    }

    /// Sends the handshake and `garbage`, and closes the client's input. The client must exit with
    /// an error if and only if `garbage` is not empty.
    async fn check_exit_status_at_eof(
        &self,
        hello: &Hello,
        garbage: &str,
    ) -> anyhow::Result<Option<String>> {
        #[expect(
            clippy::disallowed_methods,
            reason = "there are no nodes; it is killed on drop"
        )]
        let mut client = tokio::process::Command::new(&self.argv[0])
            .args(&self.argv[1..])
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .kill_on_drop(true)
            .spawn()
            .with_context(|| format!("cannot run `{}`", self.argv[0]))?;
        let mut input = Vec::new();
        hello.write(&mut input);
        input.extend(garbage.as_bytes());
        if let Some(mut stdin) = client.stdin.take() {
            // A client that has already exited is judged by its status.
            let _ = stdin.write_all(&input).await;
        }
        let Ok(status) = timeout(RECONNECT_WITHIN, client.wait()).await else {
            return Ok(Some(format!("still running after {RECONNECT_WITHIN:?}")));
        };
        let status = status?;
        Ok((status.success() != garbage.is_empty()).then(|| status.to_string()))
    }
}

/// Invokes a function, and describes the reply unless it has one of the `allowed` types.
async fn expect_reply_type(
    client: &Child,
    thread: u64,
    request: &Request,
    allowed: &[&str],
) -> Option<String> {
    let call = client.invoke(Invoke {
        id: 0,
        process: thread,
        thread,
        node: None,
        f: request.f.into(),
        key: Cow::Owned(json!(request.key)),
        value: Cow::Borrowed(&request.value),
        timeout_ms: 500,
    });
    let reply = match timeout(SHORT_TIMEOUT + TIMEOUT, call).await {
        Ok(Ok(_)) => "ok",
        Ok(Err(Failure::Definite(_))) => "fail",
        Ok(Err(Failure::Indefinite(_))) => "info",
        Err(_) => return Some("no reply within the timeout".to_owned()),
    };
    let failure = || format!("`{reply}`; expected `{}`", allowed.join("` or `"));
    client
        .trouble()
        .or_else(|| (!allowed.contains(&reply)).then(failure))
}

//! Runs `kubectl`, which brings the user's credentials, against one named context.

use std::process::Stdio;
use std::time::Duration;

use nix::sys::prctl::set_pdeathsig;
use nix::sys::signal::Signal;
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::Command;

/// A watch fails after this many connections in a row without an event.
const WATCH_ATTEMPTS: usize = 5;
const WATCH_PAUSE: Duration = Duration::from_millis(500);

/// The `kubectl` of one context. The current context is never used.
#[derive(Debug, Clone)]
pub struct Kubectl {
    context: String,
}

impl Kubectl {
    /// Uses this context of the user's kubeconfig; `None` if the name is empty, which would select
    /// the current one.
    #[must_use]
    pub fn for_context(context: &str) -> Option<Kubectl> {
        let context = context.to_owned();
        (!context.is_empty()).then_some(Kubectl { context })
    }

    /// The name of the context.
    #[must_use]
    pub fn context(&self) -> &str {
        &self.context
    }

    pub(crate) fn command(&self, namespace: &str) -> Command {
        #[expect(clippy::disallowed_methods, reason = "it runs on the controller")]
        let mut command = Command::new("kubectl");
        command.arg(format!("--context={}", self.context));
        // Ctrl-C must not end a channel before the controller has healed its faults.
        command
            .arg(format!("--namespace={namespace}"))
            .process_group(0);
        command
    }

    /// Runs a command with this input, and returns its output.
    ///
    /// # Errors
    /// The message of `kubectl`, or why it cannot run.
    pub async fn run(&self, namespace: &str, args: &[&str], input: &str) -> Result<String, String> {
        let mut command = self.command(namespace);
        command.arg("--request-timeout=20s").args(args);
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let child = command.stderr(Stdio::piped()).kill_on_drop(true).spawn();
        let mut child = child.map_err(|why| format!("cannot run `kubectl`: {why}; install it"))?;
        if let Some(mut stdin) = child.stdin.take() {
            // Ignore failure: a command that exits early reports its own error.
            let _ = stdin.write_all(input.as_bytes()).await;
        }
        let output = child.wait_with_output().await;
        let output = output.map_err(|why| format!("kubectl: {why}"))?;
        let stderr = String::from_utf8_lossy(&output.stderr);
        match output.status.success() {
            true => Ok(String::from_utf8_lossy(&output.stdout).into_owned()),
            false => Err(format!(
                "`kubectl {}`: {}",
                args.join(" "),
                stderr.trim().lines().next_back().unwrap_or("failed")
            )),
        }
    }

    /// Passes each object of a collection to `on_change`, and then each change of one, with whether it
    /// was deleted. A query parameter selects them. No change is skipped if the connection is renewed.
    ///
    /// Returns only after a failure, with its reason.
    pub async fn watch(
        &self,
        collection: &str,
        (key, value): (&str, &str),
        mut on_change: impl FnMut(Value, bool),
    ) -> String {
        let value = String::from_iter(value.bytes().map(|byte| format!("%{byte:02X}")));
        let list = format!("--raw={collection}?{key}={value}");
        let mut listed: Value = match self.run("default", &["get", &list], "").await {
            Ok(json) => serde_json::from_str(&json).unwrap_or_default(),
            Err(why) => return why,
        };
        let (mut version, mut failures) =
            (text(&listed["metadata"]["resourceVersion"]).to_owned(), 0);
        for object in listed["items"].as_array_mut().into_iter().flatten() {
            on_change(object.take(), false);
        }
        while failures < WATCH_ATTEMPTS {
            let mut command = self.command("default");
            command.args([
                "get",
                &format!("{list}&watch=1&allowWatchBookmarks=1&resourceVersion={version}"),
            ]);
            command.stdin(Stdio::null()).stdout(Stdio::piped());
            // SAFETY: the closure only makes a system call.
            unsafe { command.pre_exec(|| Ok(set_pdeathsig(Signal::SIGKILL)?)) };
            let mut child = match command.stderr(Stdio::null()).kill_on_drop(true).spawn() {
                Ok(child) => child,
                Err(why) => return format!("cannot run `kubectl`: {why}"),
            };
            let mut lines = BufReader::new(child.stdout.take().expect("it is piped")).lines();
            while let Ok(Some(line)) = lines.next_line().await
                && let Ok(mut event) = serde_json::from_str::<Value>(&line)
            {
                let object = event["object"].take();
                text(&object["metadata"]["resourceVersion"]).clone_into(&mut version);
                match text(&event["type"]) {
                    "ERROR" => return format!("the watch failed: {}", text(&object["message"])),
                    "BOOKMARK" => {}
                    kind => on_change(object, kind == "DELETED"),
                }
                failures = 0;
            }
            failures += 1;
            tokio::time::sleep(WATCH_PAUSE).await;
        }
        format!("`kubectl` cannot watch {collection}")
    }

    /// Runs `kubectl get`.
    ///
    /// # Errors
    /// As [`Kubectl::run`].
    pub async fn get(&self, namespace: &str, args: &[&str]) -> Result<Value, String> {
        let args = [&["get", "--output=json"], args].concat();
        let output = self.run(namespace, &args, "").await?;
        serde_json::from_str(&output).map_err(|why| format!("kubectl printed no JSON: {why}"))
    }
}

/// The elements of a JSON array; none if the field is absent.
pub fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}

/// The text of a JSON string; empty if the field is absent.
#[must_use]
pub fn text(field: &Value) -> &str {
    field.as_str().unwrap_or_default()
}

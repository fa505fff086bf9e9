//! Runs `kubectl`, which brings the user's credentials, against one named context.

use std::process::Stdio;

use serde_json::Value;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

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

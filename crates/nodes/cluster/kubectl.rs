//! Runs `kubectl`, which brings the user's credentials, against one named context.

use std::collections::BTreeMap;
use std::io;
use std::process::Stdio;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use nix::sys::prctl::set_pdeathsig;
use nix::sys::signal::Signal;
use serde_json::Value;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::process::Command;
use tokio::time::{Instant, sleep};

/// How long a run waits for an API server that has gone away.
pub const RECONNECT_WITHIN: Duration = Duration::from_secs(60);
pub(crate) const RECONNECT_PAUSE: Duration = Duration::from_millis(500);
/// A watch that lasted this long has worked, even without an event.
const QUIET_WATCH_MIN: Duration = Duration::from_secs(3);

/// Parts of the messages for a request that no API server has carried out.
const NOT_SERVED: &[&str] = &[
    "connection refused",
    "was refused",
    "TLS handshake timeout",
    "no route to host",
    "(ServiceUnavailable)",
    "apiserver not ready",
];
/// Parts of the messages for a request that was cut off, and may have been carried out.
const CUT_OFF: &[&str] = &["connection reset", "EOF", "GOAWAY", "deadline exceeded"];

/// Why a `kubectl` command gave no result.
#[derive(Debug, thiserror::Error)]
pub(crate) enum KubectlError {
    #[error("cannot run `kubectl`: {0}; install it")]
    Spawn(io::Error),
    #[error("kubectl: {0}")]
    Wait(io::Error),
    /// The command exited with an error; `message` is the last line of its standard error.
    #[error("`kubectl {args}`: {message}")]
    Failed { args: String, message: String },
    #[error("kubectl printed no JSON: {0}")]
    Json(serde_json::Error),
}

/// The `kubectl` of one context. The current context is never used.
#[derive(Debug, Clone)]
pub struct Kubectl {
    context: String,
    /// Whether the API server has answered, so that it is worth waiting for.
    has_answered: Arc<AtomicBool>,
}

impl Kubectl {
    /// Uses this context of the user's kubeconfig; `None` if the name is empty, which would select
    /// the current one.
    #[must_use]
    pub fn for_context(context: &str) -> Option<Kubectl> {
        let context = context.to_owned();
        (!context.is_empty()).then(|| Kubectl {
            context,
            has_answered: Arc::default(),
        })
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

    /// Runs a command with this input, and returns its output. It waits for an API server that is
    /// restarting, but never repeats a change that may have been made.
    ///
    /// # Errors
    /// The message of `kubectl`, or why it cannot run.
    pub async fn run(&self, namespace: &str, args: &[&str], input: &str) -> Result<String, String> {
        let output = self.run_with_retries(namespace, args, input).await;
        output.map_err(|error| error.to_string())
    }

    /// Like [`Kubectl::run`], with a typed error.
    pub(crate) async fn run_with_retries(
        &self,
        namespace: &str,
        args: &[&str],
        input: &str,
    ) -> Result<String, KubectlError> {
        let (deadline, mut was_away) = (Instant::now() + RECONNECT_WITHIN, false);
        loop {
            let error = match self.run_once(namespace, args, input).await {
                Err(error) => error,
                output => {
                    self.has_answered.store(true, Ordering::Relaxed);
                    return output;
                }
            };
            let message = error.to_string();
            let says = |parts: &[&str]| parts.iter().any(|part| message.contains(part));
            // A new API server refuses everyone until it has loaded the roles.
            was_away = says(NOT_SERVED)
                || args.first() == Some(&"get") && says(CUT_OFF)
                || was_away && says(&["(Forbidden)"]);
            let is_expected_back = was_away && self.has_answered.load(Ordering::Relaxed);
            if !is_expected_back || Instant::now() >= deadline {
                return Err(error);
            }
            sleep(RECONNECT_PAUSE).await;
        }
    }

    pub(crate) async fn run_once(
        &self,
        namespace: &str,
        args: &[&str],
        input: &str,
    ) -> Result<String, KubectlError> {
        let mut command = self.command(namespace);
        command.arg("--request-timeout=20s").args(args);
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let child = command.stderr(Stdio::piped()).kill_on_drop(true).spawn();
        let mut child = child.map_err(KubectlError::Spawn)?;
        if let Some(mut stdin) = child.stdin.take() {
            // Ignore failure: a command that exits early reports its own error.
            let _ = stdin.write_all(input.as_bytes()).await;
        }
        let output = child.wait_with_output().await;
        let output = output.map_err(KubectlError::Wait)?;
        let stderr = String::from_utf8_lossy(&output.stderr);
        if output.status.success() {
            Ok(String::from_utf8_lossy(&output.stdout).into_owned())
        } else {
            Err(KubectlError::Failed {
                args: args.join(" "),
                message: stderr
                    .trim()
                    .lines()
                    .next_back()
                    .unwrap_or("failed")
                    .to_owned(),
            })
        }
    }

    /// Passes each object of a collection to `on_change`, and then each change of one, with whether it
    /// was deleted. A query parameter selects them. No change is skipped if the connection is renewed,
    /// unless the API server has forgotten them, as after a restart. Then only the result is passed.
    ///
    /// Returns only after a failure, with its reason.
    pub async fn watch(
        &self,
        collection: &str,
        (key, value): (&str, &str),
        on_change: impl FnMut(Value, bool),
    ) -> String {
        let value = String::from_iter(value.bytes().map(|byte| format!("%{byte:02X}")));
        let list = format!("--raw={collection}?{key}={value}");
        let mut watched = Watched {
            objects: BTreeMap::new(),
            on_change,
        };
        let mut deadline = Instant::now() + RECONNECT_WITHIN;
        loop {
            let why = match self.run("default", &["get", &list], "").await {
                Ok(json) => match serde_json::from_str(&json) {
                    Ok(listed) => {
                        let mut version = watched.replace_all(listed);
                        while self.follow(&list, &mut version, &mut watched).await {
                            deadline = Instant::now() + RECONNECT_WITHIN;
                        }
                        format!("`kubectl` cannot watch {collection}")
                    }
                    Err(error) => KubectlError::Json(error).to_string(),
                },
                Err(why) => why,
            };
            if Instant::now() >= deadline {
                return why;
            }
            sleep(RECONNECT_PAUSE).await;
        }
    }

    /// Follows the changes after `version` for one connection. False if it yields none, or an error.
    async fn follow(
        &self,
        list: &str,
        version: &mut String,
        watched: &mut Watched<impl FnMut(Value, bool)>,
    ) -> bool {
        let mut command = self.command("default");
        command.args([
            "get",
            &format!("{list}&watch=1&allowWatchBookmarks=1&resourceVersion={version}"),
        ]);
        command.stdin(Stdio::null()).stdout(Stdio::piped());
        // SAFETY: the closure only makes a system call.
        unsafe { command.pre_exec(|| Ok(set_pdeathsig(Signal::SIGKILL)?)) };
        let Ok(mut child) = command.stderr(Stdio::null()).kill_on_drop(true).spawn() else {
            return false;
        };
        let mut lines = BufReader::new(child.stdout.take().expect("it is piped")).lines();
        let (began, mut has_worked) = (Instant::now(), false);
        while let Ok(Some(line)) = lines.next_line().await
            && let Ok(mut event) = serde_json::from_str::<Value>(&line)
        {
            let object = event["object"].take();
            if event["type"] == "ERROR" {
                // The next attempt fails at once, and leads to a new list.
                break;
            }
            text(&object["metadata"]["resourceVersion"]).clone_into(version);
            if event["type"] != "BOOKMARK" {
                watched.update(object, event["type"] == "DELETED");
            }
            has_worked = true;
        }
        has_worked || began.elapsed() > QUIET_WATCH_MIN
    }

    /// Runs `kubectl get`.
    ///
    /// # Errors
    /// As [`Kubectl::run`].
    pub async fn get(&self, namespace: &str, args: &[&str]) -> Result<Value, String> {
        self.get_json(namespace, args)
            .await
            .map_err(|error| error.to_string())
    }

    /// Like [`Kubectl::get`], with a typed error.
    pub(crate) async fn get_json(
        &self,
        namespace: &str,
        args: &[&str],
    ) -> Result<Value, KubectlError> {
        let args = [&["get", "--output=json"], args].concat();
        let output = self.run_with_retries(namespace, &args, "").await?;
        serde_json::from_str(&output).map_err(KubectlError::Json)
    }
}

/// The objects of a watch, by uid, and the receiver of their changes.
struct Watched<F> {
    objects: BTreeMap<String, Value>,
    on_change: F,
}

impl<F: FnMut(Value, bool)> Watched<F> {
    fn update(&mut self, object: Value, is_deleted: bool) {
        let uid = text(&object["metadata"]["uid"]).to_owned();
        if is_deleted {
            self.objects.remove(&uid)
        } else {
            self.objects.insert(uid, object.clone())
        };
        (self.on_change)(object, is_deleted);
    }

    /// Passes on how a new list differs, deletions first, and returns its version.
    fn replace_all(&mut self, listed: Value) -> String {
        let metadata = |object: &Value, key: &str| text(&object["metadata"][key]).to_owned();
        let uids = Vec::from_iter(items(&listed["items"]).map(|it| metadata(it, "uid")));
        let gone = self.objects.iter().filter(|(uid, _)| !uids.contains(uid));
        for object in Vec::from_iter(gone.map(|(_, object)| object.clone())) {
            self.update(object, true);
        }
        for (object, uid) in items(&listed["items"]).zip(&uids) {
            let known = self.objects.get(uid);
            let version = |object: &Value| metadata(object, "resourceVersion");
            if known.map(version) != Some(version(object)) {
                self.update(object.clone(), false);
            }
        }
        metadata(&listed, "resourceVersion")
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

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_new_list_yields_only_what_has_changed() {
        let list = |objects: &[(&str, &str)]| {
            let object = |(uid, version): &_| json!({ "metadata": { "uid": uid, "resourceVersion": version } });
            json!({ "items": Vec::from_iter(objects.iter().map(object)) })
        };
        let mut changes = Vec::new();
        let mut watched = Watched {
            objects: BTreeMap::new(),
            on_change: |it: Value, is_deleted| {
                changes.push(format!("{} {is_deleted}", text(&it["metadata"]["uid"])))
            },
        };
        watched.replace_all(list(&[("a", "1"), ("b", "2"), ("c", "3")]));
        watched.replace_all(list(&[("d", "5"), ("a", "1"), ("b", "4")]));
        assert_eq!(changes[3..], ["c true", "d false", "b false"]);
    }
}

//! A fresh namespace with the user's `deploy` command, for one run.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::Stdio;

use cluster::kubectl::Kubectl;
use report::results::short_id;
use serde_json::{Value, json};
use tokio::process::{Child, Command};

use super::selection::PodSelection;

const QUOTED_LINES: usize = 8;

/// Cleans up when its input closes, and so also after the controller was killed.
const CLEANUP_SCRIPT: &str = r#"cat >/dev/null
    /bin/sh -ec "$DESTROY" </dev/null; failed=$?
    kubectl delete namespace "$NAMESPACE" --ignore-not-found --timeout=3m || failed=$?
    rm -f "$OVERLAY"
    exit $failed"#;

/// Dropping it destroys the deployment without waiting.
pub(super) struct FreshNamespace {
    pub name: String,
    cleanup: Child,
    log: File,
}

impl FreshNamespace {
    /// Creates a namespace, and runs `deploy` in `dir` for this many servers.
    pub async fn deploy(
        kubectl: &Kubectl,
        selection: &PodSelection,
        dir: &Path,
        nodes: usize,
    ) -> Result<FreshNamespace, String> {
        let name = format!("{}-{}{}", selection.namespace, short_id(), short_id());
        let view = ["config", "view", "--minify", "--output=json"];
        let config = kubectl.run(&name, &view, "").await?;
        let failed = |error: io::Error| format!("cannot run `deploy`: {error}");
        let overlay = write_kubeconfig_overlay(&config, &name).map_err(failed)?;
        let shell = |script: &str, log: &File| -> io::Result<Command> {
            #[expect(clippy::disallowed_methods, reason = "it runs on the controller")]
            let mut shell = Command::new("/bin/sh");
            shell.args(["-c", script]).current_dir(dir).process_group(0);
            shell
                .env("NAMESPACE", &name)
                .env("NODES", nodes.to_string());
            shell.env("KUBECONFIG", kubeconfig_with(&overlay));
            shell
                .env_remove("HELM_KUBECONTEXT")
                .env_remove("HELM_NAMESPACE");
            shell.stdout(log.try_clone()?).stderr(log.try_clone()?);
            Ok(shell)
        };
        let log = tempfile::tempfile().map_err(failed)?;
        let mut cleanup = shell(CLEANUP_SCRIPT, &log).map_err(failed)?;
        cleanup.env("DESTROY", selection.destroy.as_deref().unwrap_or_default());
        let cleanup = cleanup
            .env("OVERLAY", &overlay)
            .stdin(Stdio::piped())
            .spawn();
        let namespace = FreshNamespace {
            name: name.clone(),
            cleanup: cleanup.map_err(failed)?,
            log,
        };
        let deployed = async {
            kubectl
                .run(&name, &["create", "namespace", &name], "")
                .await?;
            let script = format!(
                "set -e\n{}",
                selection.deploy.as_deref().unwrap_or_default()
            );
            let log = tempfile::tempfile().map_err(failed)?;
            let mut deploy = shell(&script, &log).map_err(failed)?;
            let status = deploy
                .stdin(Stdio::null())
                .kill_on_drop(true)
                .status()
                .await;
            match status.map_err(failed)? {
                status if status.success() => Ok(()),
                status => Err(format!("`deploy` failed ({status}){}", last_lines(&log))),
            }
        };
        match deployed.await {
            Ok(()) => Ok(namespace),
            Err(why) => {
                // `destroy` may fail for the same reason.
                let _ = namespace.destroy().await;
                Err(why)
            }
        }
    }

    /// Runs `destroy`, and deletes the namespace.
    pub async fn destroy(mut self) -> Result<(), String> {
        // Waiting closes the script's input.
        match self.cleanup.wait().await {
            Ok(status) if status.success() => Ok(()),
            _ => Err(format!(
                "`destroy` or the deletion of the namespace {} failed{}",
                self.name,
                last_lines(&self.log)
            )),
        }
    }
}

/// Writes a kubeconfig without credentials, whose current context is the one in `config` with
/// another namespace. Commands then cannot reach the user's current context by accident.
fn write_kubeconfig_overlay(config: &str, namespace: &str) -> io::Result<PathBuf> {
    let mut context = serde_json::from_str::<Value>(config)?["contexts"][0]["context"].take();
    context["namespace"] = namespace.into();
    let overlay = json!({
        "apiVersion": "v1",
        "kind": "Config",
        "current-context": namespace,
        "contexts": [{ "name": namespace, "context": context }],
    });
    let (mut file, path) = tempfile::NamedTempFile::new()?.keep()?;
    file.write_all(overlay.to_string().as_bytes())?;
    Ok(path)
}

fn kubeconfig_with(overlay: &Path) -> std::ffi::OsString {
    let own = std::env::var_os("KUBECONFIG").filter(|paths| !paths.is_empty());
    let home = || {
        std::env::home_dir()
            .unwrap_or_default()
            .join(".kube/config")
            .into()
    };
    [overlay.into(), own.unwrap_or_else(home)].join(std::ffi::OsStr::new(":"))
}

fn last_lines(mut log: &File) -> String {
    let read = io::Seek::rewind(&mut log).and_then(|()| io::read_to_string(log));
    let text = read.unwrap_or_default();
    let lines = Vec::from_iter(text.trim().lines());
    let last = lines[lines.len().saturating_sub(QUOTED_LINES)..].iter();
    String::from_iter(last.map(|line| format!("\n  {line:.400}")))
}

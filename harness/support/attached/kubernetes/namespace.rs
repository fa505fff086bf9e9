//! A fresh namespace with the user's `deploy` command, for one run.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::Stdio;

use anyhow::{Context as _, anyhow, bail};
use cluster::kubectl::Kubectl;
use records::results::short_id;
use serde_json::{Value, json};
use systems::secrets::excerpt;
use tokio::io::AsyncWriteExt;
use tokio::process::{Child, Command};

use super::selection::PodSelection;
use crate::error::error_text;

const QUOTED_LINES: usize = 8;

/// Cleans up when its input closes, and so also after the controller was killed. The last line of
/// the input says how far the deployment got: `namespace`, `deploying GROUP`, `deployed` or `nothing`.
const CLEANUP_SCRIPT: &str = r#"failed=0 stage=nothing
    while read -r word number; do stage=$word group=$number; done
    if [ $stage = deploying ]; then
        kill -TERM -$group 2>/dev/null
        for _ in $(seq 50); do kill -0 -$group 2>/dev/null && sleep 0.2; done
        kill -KILL -$group 2>/dev/null
    fi
    case $stage in deploy*) /bin/sh -ec "$DESTROY" </dev/null; failed=$? ;; esac
    [ $stage = nothing ] || kubectl delete namespace "$NAMESPACE" --ignore-not-found --timeout=3m || failed=$?
    rm -f "$OVERLAY"
    exit $failed"#;

/// Adds the error of a cleanup, if any, to the error that made the cleanup necessary.
pub(super) fn with_failed_cleanup(
    error: anyhow::Error,
    cleanup: anyhow::Result<()>,
) -> anyhow::Error {
    match cleanup {
        Ok(()) => error,
        Err(also) => anyhow!("{}\n{}", error_text(error), error_text(also)),
    }
}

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
    ) -> anyhow::Result<FreshNamespace> {
        let name = format!("{}-{}{}", selection.namespace, short_id(), short_id());
        let view = ["config", "view", "--minify", "--output=json"];
        let config = kubectl
            .run(&name, &view, "")
            .await
            .map_err(anyhow::Error::msg)?;
        let failed = "cannot run `deploy`";
        let overlay = write_kubeconfig_overlay(&config, &name).context(failed)?;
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
        let log = tempfile::tempfile().context(failed)?;
        let mut cleanup = shell(CLEANUP_SCRIPT, &log).context(failed)?;
        cleanup.env("DESTROY", selection.destroy.as_deref().unwrap_or_default());
        let cleanup = cleanup
            .env("OVERLAY", &overlay)
            .stdin(Stdio::piped())
            .spawn();
        let mut namespace = FreshNamespace {
            name: name.clone(),
            cleanup: cleanup.context(failed)?,
            log,
        };
        let mut is_created = false;
        let deployed = async {
            namespace.reach_stage("namespace").await.context(failed)?;
            if let Err(why) = kubectl
                .run(&name, &["create", "namespace", &name], "")
                .await
            {
                if why.contains("AlreadyExists") {
                    namespace.reach_stage("nothing").await.context(failed)?;
                }
                bail!(why);
            }
            is_created = true;
            // It starts only once the cleanup knows its process group.
            let script = format!(
                "set -e; read -r _; exec </dev/null\n{}",
                selection.deploy.as_deref().unwrap_or_default()
            );
            let log = tempfile::tempfile().context(failed)?;
            let status = async {
                let mut deploy = shell(&script, &log)?.stdin(Stdio::piped()).spawn()?;
                let group = deploy.id().expect("it has not been waited for");
                namespace.reach_stage(&format!("deploying {group}")).await?;
                let input = deploy.stdin.as_mut().expect("it is piped");
                // Ignore failure: a script with a syntax error has exited, and says so.
                let _ = input.write_all(b"\n").await;
                let status = deploy.wait().await?;
                if status.success() {
                    namespace.reach_stage("deployed").await?;
                }
                io::Result::Ok(status)
            };
            match status.await.context(failed)? {
                status if status.success() => Ok(()),
                status => Err(anyhow!("`deploy` failed ({status}){}", last_lines(&log))),
            }
        };
        match deployed.await {
            Ok(()) => Ok(namespace),
            Err(why) if is_created => Err(with_failed_cleanup(why, namespace.destroy().await)),
            Err(why) => {
                // The deletion usually fails for the same reason as the creation.
                let _ = namespace.destroy().await;
                Err(why)
            }
        }
    }

    /// Tells the cleanup script how far the deployment has got.
    async fn reach_stage(&mut self, stage: &str) -> io::Result<()> {
        let input = self.cleanup.stdin.as_mut().expect("it is piped");
        input.write_all(format!("{stage}\n").as_bytes()).await
    }

    /// Runs `destroy`, and deletes the namespace.
    pub async fn destroy(mut self) -> anyhow::Result<()> {
        // Waiting closes the script's input.
        match self.cleanup.wait().await {
            Ok(status) if status.success() => Ok(()),
            _ => Err(anyhow!(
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
    String::from_iter(last.map(|line| format!("\n  {}", excerpt(line, 400))))
}

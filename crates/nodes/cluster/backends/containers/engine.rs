//! Checks that an engine runs its containers on this host, and reads the configuration of an image.

use std::path::Path;

use serde::{Deserialize, Serialize};

use super::command::run_for_stdout;
use crate::error::Error;
use crate::spec::Engine;

/// A container image, as the engine describes it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Image {
    /// The name by which the image was requested.
    pub name: String,
    /// Its id: `sha256:` and a digest.
    pub id: String,
    /// The image's `USER`; empty if it is not set.
    pub user: String,
    /// The image's `ENV` variables.
    pub env: Vec<(String, String)>,
    /// The image's `WORKDIR`; `/` if it is not set.
    pub workdir: String,
    /// The image's `ENTRYPOINT`.
    pub entrypoint: Vec<String>,
    /// The image's `CMD`.
    pub cmd: Vec<String>,
}

impl Image {
    pub(super) fn runs_as_root(&self) -> bool {
        matches!(self.user.split(':').next(), Some("" | "0" | "root"))
    }

    /// The environment variables that a shell may drop because their names are not identifiers,
    /// such as `node.name`.
    pub fn non_shell_env(&self) -> impl Iterator<Item = &(String, String)> {
        self.env.iter().filter(|(name, _)| {
            name.starts_with(|c: char| c.is_ascii_digit())
                || name.contains(|c: char| !c.is_ascii_alphanumeric() && c != '_')
        })
    }
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct InspectOutput {
    id: String,
    config: Option<ImageConfig>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct ImageConfig {
    user: Option<String>,
    env: Option<Vec<String>>,
    working_dir: Option<String>,
    entrypoint: Option<Vec<String>>,
    cmd: Option<Vec<String>>,
}

impl Engine {
    /// Finds the image, and pulls it if necessary.
    ///
    /// # Errors
    /// As [`Engine::inspect`].
    pub async fn have_image(&self) -> Result<(), Error> {
        self.inspect().await.map(drop)
    }

    /// Describes the image, and pulls it if necessary.
    ///
    /// # Errors
    /// [`Error::Engine`] if the engine is down or remote, [`Error::Image`] if there is no image.
    pub async fn inspect(&self) -> Result<Image, Error> {
        require_local_engine(&self.command).await?;
        let (command, name) = (&self.command, self.image.as_str());
        let inspect = ["image", "inspect", "--", name];
        let json = match run_for_stdout(command, &inspect).await {
            Ok(json) => json,
            // A registry's image of this name would not come from `schism image build`.
            Err(_) if name.starts_with("schism/") => {
                return Err(Error::Image {
                    image: name.to_owned(),
                    why: "images named schism/... are built locally and never pulled".to_owned(),
                });
            }
            Err(_) => {
                let pulled = run_for_stdout(command, &["pull", "--quiet", "--", name]).await;
                pulled.map_err(|error| Error::Image {
                    image: name.to_owned(),
                    why: error.to_string(),
                })?;
                run_for_stdout(command, &inspect).await?
            }
        };
        let [output]: [InspectOutput; 1] =
            serde_json::from_str(&json).map_err(|error| Error::Engine {
                command: format!("{command} image inspect"),
                why: format!("unexpected output: {error}"),
            })?;
        let config = output.config.unwrap_or_default();
        let env = config
            .env
            .iter()
            .flatten()
            .filter_map(|entry| entry.split_once('='));
        let workdir = config.working_dir.filter(|dir| !dir.is_empty());
        Ok(Image {
            name: name.to_owned(),
            // Podman omits the algorithm.
            id: format!("sha256:{}", output.id.trim_start_matches("sha256:")),
            user: config.user.unwrap_or_default(),
            env: env
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .collect(),
            workdir: workdir.unwrap_or_else(|| "/".to_owned()),
            entrypoint: config.entrypoint.unwrap_or_default(),
            cmd: config.cmd.unwrap_or_default(),
        })
    }
}

pub(super) fn is_podman(engine: &str) -> bool {
    Path::new(engine).ends_with("podman")
}

/// Refuses an engine on another host or in a virtual machine. A remote address is not contacted.
pub(super) async fn require_local_engine(engine: &str) -> Result<(), Error> {
    if let Some(endpoint) = engine_endpoint(engine)
        .await
        .filter(|url| !is_local_endpoint(url))
    {
        return Err(remote_engine_error(
            engine,
            &format!("its address is {endpoint}"),
        ));
    }
    let ask_podman = ["info", "--format", "{{.Host.Kernel}}"];
    let kernel = if is_podman(engine) {
        run_for_stdout(engine, &ask_podman).await?
    } else {
        let ask_docker = ["version", "--format", "{{.Server.KernelVersion}}"];
        match run_for_stdout(engine, &ask_docker).await {
            Ok(kernel) => kernel,
            // Not every compatible engine has this field.
            Err(_) => return run_for_stdout(engine, &["version"]).await.map(drop),
        }
    };
    let own = std::fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    match (kernel.trim(), own.trim()) {
        (kernel, own) if kernel == own || kernel.is_empty() || own.is_empty() => Ok(()),
        (kernel, own) => Err(remote_engine_error(
            engine,
            &format!("its kernel is {kernel}, and this host's is {own}"),
        )),
    }
}

/// The error for an engine that does not share this host's files and processes.
pub(super) fn remote_engine_error(engine: &str, evidence: &str) -> Error {
    Error::Engine {
        command: engine.to_owned(),
        why: format!(
            "remote engines are not supported: {evidence}\n  \
             select a local engine, run schism on the engine's host, or use `--machines`"
        ),
    }
}

async fn engine_endpoint(engine: &str) -> Option<String> {
    if is_podman(engine) {
        return std::env::var("CONTAINER_HOST").ok();
    }
    // Docker 20.10 would contact this address even to print its context.
    if let Some(host) = std::env::var("DOCKER_HOST")
        .ok()
        .filter(|host| !host.is_empty() && !is_local_endpoint(host))
    {
        return Some(host);
    }
    let args = [
        "context",
        "inspect",
        "--format",
        "{{.Endpoints.docker.Host}}",
    ];
    Some(run_for_stdout(engine, &args).await.ok()?.trim().to_owned())
}

fn is_local_endpoint(endpoint: &str) -> bool {
    let local = [
        "unix:",
        "tcp://localhost:",
        "tcp://127.0.0.1:",
        "tcp://[::1]:",
    ];
    endpoint.is_empty() || local.iter().any(|prefix| endpoint.starts_with(prefix))
}

//! Identifies the system under test by its reported version and the digests of its executables.
//! Both are read on the first server once all servers are ready.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::Duration;

use cluster::{Cluster, ContainerLauncher, Image};
use records::result::NodeInfo;

use super::context::RunContext;
use super::deploy::{self, NodeDefinition};
use super::journal::Journal;
use crate::run::backend::client_uses_host_programs;
use crate::run::events::CellEvent;
use support::attached::script::run_script;

/// The time limit of a probe. It is long because some programs must start a JVM first.
const WITHIN: Duration = Duration::from_secs(20);
/// Separates the version from the digests in the probe's output.
const SEPARATOR: &str = "-- programs --";
/// A script that prints the digests of a node's running executables and open JAR files, except for
/// shells and schism, whose path is in `$own`.
const DIGESTS: &str = r#"
exes=$(readlink /proc/[0-9]*/exe)
jars=$(readlink /proc/[0-9]*/fd/* | grep '\.jar$')
printf '%s\n' "$exes" "$jars" | sort -u | grep -v -x -F -e "$own" |
    grep -v -E '^$|^/\.schism/|/(schism|sh|dash|bash|busybox|readlink)$| \(deleted\)$' |
    while read -r file; do sha256sum "$file"; done"#;

/// The nodes, version and executables of the system under test, for the result.
#[derive(Clone)]
pub(super) struct SystemFacts {
    pub nodes: Vec<NodeInfo>,
    pub version: String,
    /// The digests of the system's executables, by file name.
    pub programs: BTreeMap<String, String>,
    /// Properties of the container image, and the servers' settings, by name.
    pub environment: BTreeMap<String, String>,
    pub reported_settings: records::result::ReportedSettings,
}

impl Default for SystemFacts {
    fn default() -> SystemFacts {
        SystemFacts {
            reported_settings: BTreeMap::new(),
            nodes: Vec::new(),
            version: "unknown".to_owned(),
            programs: BTreeMap::new(),
            environment: BTreeMap::new(),
        }
    }
}

impl SystemFacts {
    /// The nodes and the image, which are known before the system starts.
    pub fn of_cluster(run: &RunContext, cluster: &Cluster) -> SystemFacts {
        let mut facts = SystemFacts::default();
        facts.identify_image(run, cluster);
        facts.nodes = run.layout.describe_nodes(&run.cell, cluster);
        facts
    }

    /// Records the image of a cluster of containers, for the result's environment.
    fn identify_image(&mut self, run: &RunContext, cluster: &Cluster) {
        let Some(image) = cluster.image() else { return };
        let user = if image.user.is_empty() {
            "root"
        } else {
            &image.user
        };
        let runtime = if client_uses_host_programs(&run.cell.system, cluster) {
            "host"
        } else {
            "image"
        };
        let mut options = BTreeSet::new();
        for node in cluster.nodes() {
            if let Some((_, own)) = cluster.container(node.name()) {
                options.extend(own);
            }
        }
        let options = Vec::from_iter(options).join(" ");
        let facts = [
            (
                "container-privileges",
                if options.is_empty() { "none" } else { &options },
            ),
            ("image", image.name.as_str()),
            ("image-id", &image.id),
            ("image-user", user),
            ("client-runtime", runtime),
        ];
        self.environment = facts
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .into();
        for role in run.cell.system.roles() {
            if role.image.is_some()
                && let Some((image, _)) = cluster.container(&role.nodes[0])
            {
                let value = format!("{} ({})", image.name, image.id);
                self.environment
                    .insert(format!("image-of-{}", role.name), value);
            }
        }
        let digest = image.id.trim_start_matches("sha256:").to_owned();
        self.programs.insert("container image".to_owned(), digest);
    }

    /// Reads the version and the digests on the first server.
    pub async fn read_version(
        &mut self,
        run: &RunContext,
        cluster: &Cluster,
        journal: &mut Journal,
    ) {
        note_unused_settings(run, cluster, journal).await;
        let exe = deploy::own_executable_on_nodes(cluster).unwrap_or_default();
        let line = run.cell.system.version_line(&run.cell.system_params, &exe);
        let line = line.ok().flatten().unwrap_or_else(|| ":".to_owned());
        let packages = run
            .cell
            .system
            .package_digests_line(&run.cell.system_params);
        let own = params::shell::quote(&exe);
        let script =
            format!("(\n{line}\n)\necho '{SEPARATOR}'\n(\n{packages}\n)\nown={own}{DIGESTS}");
        let output = run_on_first_server(run, cluster, &script, journal).await;
        let (version, programs) = output.split_once(SEPARATOR).unwrap_or((&output, ""));
        let implied = run.cell.system.implied_version(&run.cell.system_params);
        if let Some(version) = implied.or_else(|| systems::look::version_in(version)) {
            self.version = version;
        }
        self.programs.extend(parse_digests(programs));
    }

    /// Runs the hook `settings` on each server. A server that cannot tell them prints nothing.
    pub async fn read_settings(
        &mut self,
        run: &RunContext,
        cluster: &Cluster,
    ) -> anyhow::Result<()> {
        let Some(hook) = run.cell.system.settings_hook() else {
            return Ok(());
        };
        let secrets = run.cell.system.secrets();
        for node in run.layout.server_nodes(cluster) {
            let definition = NodeDefinition::at_run_start(&run.cell, cluster, node)?;
            let script = definition.render_hook(hook, None)?;
            let command = deploy::shell_command(&script, secrets, WITHIN);
            let printed = secrets.hide(node.run(command).await?.stdout);
            for (key, value) in printed.lines().filter_map(|line| line.split_once(' ')) {
                let settings = self
                    .reported_settings
                    .entry(node.name().to_owned())
                    .or_default();
                settings.push((key.to_owned(), value.to_owned()));
            }
        }
        Ok(())
    }
}

/// Notes the settings of the image that the start script bypasses.
async fn note_unused_settings(run: &RunContext, cluster: &Cluster, journal: &mut Journal) {
    let settings = cluster
        .image()
        .map(entrypoint_only_settings)
        .unwrap_or_default();
    let first = run.layout.server_nodes(cluster).next();
    let Some(node) = first.filter(|_| !settings.is_empty()) else {
        return;
    };
    let script = format!("test -e {}", ContainerLauncher::ENTRYPOINT_MARKER);
    if run_script(node, &script).await.is_err() {
        let note = format!(
            "the start script bypasses the image's {}; to start the image as the engine does, use `exec entrypoint ARGS`",
            settings.join(", ")
        );
        run.events.emit(CellEvent::Warning(note.clone()));
        journal.note(note);
    }
}

/// Runs a script on the first server, and returns what it printed within the time limit. Hashing a
/// large executable on a busy host may exceed the limit, which must not lose the version before it.
async fn run_on_first_server(
    run: &RunContext,
    cluster: &Cluster,
    line: &str,
    journal: &mut Journal,
) -> String {
    let Some(node) = run.layout.server_nodes(cluster).next() else {
        return String::new();
    };
    let secrets = run.cell.system.secrets();
    let mut output = Vec::new();
    let read = async {
        let program = deploy::shell_service(deploy::VERSION, line, secrets);
        if let Ok(mut program) = node.spawn(&program).await {
            while let Some(bytes) = program.stdout.read().await {
                output.extend_from_slice(&bytes);
            }
        }
    };
    if tokio::time::timeout(WITHIN, read).await.is_err() {
        journal.note(format!(
            "the version and the digests of the executables were not all read within {WITHIN:?}"
        ));
    }
    String::from_utf8_lossy(&output).into_owned()
}

/// The settings of an image that take effect only through `entrypoint`.
fn entrypoint_only_settings(image: &Image) -> Vec<String> {
    let commands = [("ENTRYPOINT", &image.entrypoint), ("CMD", &image.cmd)].into_iter();
    commands
        .filter(|(_, words)| !words.is_empty())
        .map(|(name, words)| format!("{name} {words:?}"))
        .chain((image.workdir != "/").then(|| format!("WORKDIR {}", image.workdir)))
        .chain(image.non_shell_env().map(|(name, _)| format!("ENV {name}")))
        .collect()
}

/// Parses the output of `sha256sum` into digests by file name.
fn parse_digests(output: &str) -> BTreeMap<String, String> {
    let lines = output.lines().filter_map(|line| line.split_once("  "));
    let files = lines.filter_map(|(digest, path)| {
        let name = Path::new(path).file_name()?.to_string_lossy().into_owned();
        Some((name, digest.to_owned()))
    });
    files.collect()
}

#[cfg(test)]
mod tests {
    #[test]
    fn digests_are_keyed_by_file_name() {
        let output = "ab12  /usr/bin/etcd\nsha256sum: /x: No such file\ncd34  /opt/my jars/a.jar\n";
        let digests = super::parse_digests(output);
        assert_eq!(Vec::from_iter(digests.keys()), ["a.jar", "etcd"]);
        assert_eq!(Vec::from_iter(digests.values()), ["cd34", "ab12"]);
    }
}

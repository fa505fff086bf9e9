//! What the restart of a container would erase. It starts from its image again, and keeps only its
//! volumes.

use cluster::Node;
use cluster::kubectl::{items, text};
use params::shell::quote;
use serde_json::Value;

use super::live::LivePods;
use super::members::{container_status, name_of};
use crate::attached::script::run_script;
use crate::error::error_text;

/// The kinds of volume that hold settings, and never a server's data.
const SETTINGS: &[&str] = &["configMap", "secret", "projected", "downwardAPI", "image"];

/// Data that the restart of a tested container may erase.
#[derive(Debug, Clone)]
pub struct RestartLoss {
    /// Which container it is, and where its data is not on a volume.
    pub why: String,
    /// Whether that container has a liveness probe, which any fault may make fail.
    pub has_liveness_probe: bool,
}

fn has_data_volume(pod: &Value, container: &Value) -> bool {
    let writable = items(&container["volumeMounts"]).filter(|mount| mount["readOnly"] != true);
    let mut volumes = writable.filter_map(|mount| {
        items(&pod["spec"]["volumes"]).find(|volume| volume["name"] == mount["name"])
    });
    volumes.any(|volume| SETTINGS.iter().all(|kind| volume[kind].is_null()))
}

/// A script that prints a file which the container of a process has written outside its mounts since
/// it started, other than logs and caches.
fn script_finding_written_file(pid: i32, started: &str) -> String {
    format!(
        r#"cd /proc/{pid}/root || exit
        find . -xdev \( -path ./run -o -path ./var/run -o -path ./var/log -o -path ./var/cache \
            -o -name 'hsperfdata_*' -o -name __pycache__ \) -prune -o -type f -size +0 -newermt {} \
            ! -name '*.pid' ! -path '*/logs/*' -print 2>/dev/null |
        while read -r file; do
            grep -qF " ${{file#.}} " /proc/{pid}/mountinfo || {{ echo "${{file#.}}"; break; }}
        done"#,
        quote(started)
    )
}

impl LivePods {
    /// What a restart may erase in the containers of a server.
    pub async fn restart_losses(&self, node: &Node) -> Vec<RestartLoss> {
        let Some(member) = self.index_of(node.name()).map(|it| &self.members.all[it]) else {
            return Vec::new();
        };
        let pod = &member.pod;
        let mut losses = Vec::new();
        for service in self.services(node.name()) {
            let name = &member.containers[&service.control().name];
            let spec = items(&pod["spec"]["containers"]).find(|it| it["name"] == **name);
            let spec = spec.unwrap_or(&Value::Null);
            let written = async {
                let pid = node.inspect(service.control()).await?.main.pid;
                let started = text(&container_status(pod, name)["state"]["running"]["startedAt"]);
                let script = script_finding_written_file(pid, started);
                run_script(&node.beside_services(), &script).await
            };
            let what = if !has_data_volume(pod, spec) {
                "has no data volume".to_owned()
            } else if spec["securityContext"]["readOnlyRootFilesystem"] == true {
                continue;
            } else {
                match written.await.map_err(error_text).as_deref().map(str::trim) {
                    Ok("") => continue,
                    Ok(file) => format!("has written {file}, which is on no volume"),
                    Err(why) => format!("may have files on no volume ({why})"),
                }
            };
            losses.push(RestartLoss {
                why: format!("the container {name} of {} {what}", name_of(pod)),
                has_liveness_probe: spec["livenessProbe"].is_object(),
            });
        }
        losses
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    #[test]
    fn only_a_writable_volume_for_data_counts() {
        let has_data_volume = |kind: &str, mounted: &str, is_read_only: bool| {
            let pod = json!({ "spec": { "volumes": [{ "name": "a", kind: {} }] } });
            let mounts = json!({ "volumeMounts": [{ "name": mounted, "readOnly": is_read_only }] });
            super::has_data_volume(&pod, &mounts)
        };
        assert!(has_data_volume("persistentVolumeClaim", "a", false));
        assert!(has_data_volume("emptyDir", "a", false));
        assert!(!has_data_volume("emptyDir", "a", true));
        assert!(!has_data_volume("emptyDir", "b", false));
        assert!(!has_data_volume("configMap", "a", false));
    }
}

//! The ways to name a running service, each translated into shell scripts.

use std::num::NonZeroU16;

use cluster::attachment::ServiceControl;
use params::shell::quote;
use serde::Deserialize;

/// A service's table in the attach file.
#[derive(Debug, Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RawService {
    unit: Option<String>,
    container: Option<String>,
    engine: Option<String>,
    start: Option<String>,
    stop: Option<String>,
    pid: Option<String>,
    log: Option<String>,
    port: Option<StatedPort>,
}

/// What shows that a service belongs to the tested cluster, if the ports of `system.toml` do not.
#[derive(Debug, Clone, Copy, Deserialize)]
#[serde(
    untagged,
    expecting = "expected the service's port, or false if it has none"
)]
pub enum StatedPort {
    Number(NonZeroU16),
    /// With `false`, the user vouches for a service that has no port.
    Switch(bool),
}

#[derive(Debug, Clone)]
pub struct Service {
    control: ServiceControl,
    /// A script that prints new log lines and never exits.
    pub follow_log: String,
    /// A script that fails if the log cannot be read.
    pub check_log: String,
    /// A script that fails if stopping the service could not be undone.
    pub check_stop: Option<String>,
    /// For a container, a script that prints its published ports, as `2379/tcp -> 0.0.0.0:12379`.
    pub published_ports: Option<String>,
    /// Whether the service runs in a container, and so not from the host's installed programs.
    pub is_container: bool,
    pub port: Option<StatedPort>,
}

/// A shell function that prints the path at which an agent finds a file of its Kubernetes node. The
/// kernel would resolve an absolute link, such as cri-dockerd makes, in the agent's own files.
const ON_NODE: &str = r#"on_node() (
    root=${NODE_ROOT:-/proc/1/root} at= rest=$1 links=0
    while [ -n "$rest" ]; do
        rest=${rest#/}; part=${rest%%/*}; rest=${rest#"$part"}
        if [ -L "$root$at/$part" ] && [ $((links += 1)) -le 40 ]; then
            rest=$(readlink "$root$at/$part")$rest
            case $rest in /*) at= ;; esac
        else at=$at/$part; fi
    done
    echo "$root$at"
)"#;

/// A sed script that extracts a container's output. Docker stores each line as JSON. In the format
/// of the CRI, a line begins with its time, its stream, and P if it is continued.
const CONTAINER_LOG_TO_TEXT: &str = r#"/^\{"log":/{
    s/^\{"log":"(.*)","stream":.*/\1/; s/\\\\/\x01/g; s/(\\r)?\\n$//; s/\\"/"/g; s/\\t/\t/g
    s/\\u003c/</g; s/\\u003e/>/g; s/\\u0026/\&/g; s/\x01/\\/g; b
}
:a; /^\S+ \S+ P /{N; s/^(\S+ \S+ )P (.*)\n\S+ \S+ (.) /\1\3 \2/; ta}; s/^\S+ \S+ \S+ //"#;

/// The names of the services of a system's servers.
pub fn server_services(system: &systems::System) -> Vec<String> {
    Vec::from_iter(system.services_on("n1").map(|(name, _)| name.to_owned()))
}

/// A script that fails if a user's script has a syntax error or begins with a missing program.
fn script_validation_command(key: &str, script: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "_-./".contains(c);
    let program = script
        .split_whitespace()
        .next()
        .filter(|word| word.chars().all(is_plain));
    let program = program.unwrap_or("true");
    format!(
        r#"sh -n -c {} || exit
        case {program} in /*) [ -x {program} ] ;; */*) [ -x /{program} ] ;; *) command -v -- {program} >/dev/null ;; esac ||
            {{ echo '`{key}` runs {program}, which is not an executable' >&2; exit 1; }}
        "#,
        quote(script)
    )
}

impl RawService {
    pub fn resolve(&self, name: &str) -> Result<Service, &'static str> {
        let RawService {
            unit,
            container,
            engine,
            start,
            stop,
            pid,
            log,
            port,
        } = self;
        if matches!(port, Some(StatedPort::Switch(true))) {
            return Err("`port` must be the service's port, or false if it has none");
        }
        if [unit, container, engine, start, stop, pid]
            .into_iter()
            .flatten()
            .any(|text| text.trim().is_empty())
        {
            return Err("a service's settings must not be empty");
        }
        if unit
            .iter()
            .chain(container)
            .any(|name| name.starts_with('-') || name.contains(['*', '?', '[']))
        {
            return Err("expected the name of one unit or container, not a pattern or an option");
        }
        if engine.is_some() && container.is_none() {
            return Err("`engine` needs `container`");
        }
        if log.as_ref().is_some_and(|log| !log.starts_with('/')) {
            return Err("`log` must be an absolute path");
        }
        let name = name.to_owned();
        let mut service = match (unit, container, (start.clone(), stop.clone(), pid.clone())) {
            (Some(unit), None, (None, None, None)) => Service::for_unit(name, &quote(unit)),
            (None, Some(container), (None, None, None)) => Service::for_container(
                name,
                &engine.as_deref().map_or("docker".to_owned(), quote),
                &quote(container),
            ),
            (None, None, (Some(start), Some(stop), Some(pid))) if log.is_some() => Service {
                check_stop: Some(
                    script_validation_command("start", &start)
                        + &script_validation_command("stop", &stop),
                ),
                published_ports: None,
                control: ServiceControl {
                    name,
                    pid,
                    start,
                    stop,
                },
                follow_log: String::new(),
                check_log: String::new(),
                is_container: false,
                port: None,
            },
            _ => {
                return Err(
                    "set either `unit`, or `container`, or all of `start`, `stop`, `pid` and `log`",
                );
            }
        };
        if let Some(log) = log.as_deref().map(quote) {
            service.check_log = format!("head -c 1 {log} >/dev/null");
            service.follow_log = format!("exec tail -n 0 -F {log} 2>/dev/null");
        }
        service.port = *port;
        Ok(service)
    }
}

impl Service {
    /// The scripts with which the agent controls the service.
    pub fn control(&self) -> ServiceControl {
        self.control.clone()
    }

    /// A container of a pod, which only the kubelet starts and stops. Its log is followed from the
    /// end of the run after this many `restarts`, or else from the start of the first.
    pub fn for_container_of_pod(
        name: &str,
        namespace: &str,
        pod: &str,
        uid: &str,
        container: &str,
        restarts: Option<u64>,
    ) -> Service {
        let logs = quote(&format!(
            "/var/log/pods/{namespace}_{pod}_{uid}/{container}"
        ));
        // The kubelet mounts a file into each container whose path names the pod and the container.
        let mounted = quote(&format!("/pods/{uid}/containers/{container}/"));
        let (run, lines) = restarts.map_or((0, "+1"), |restarts| (restarts, "0"));
        Service {
            control: ServiceControl {
                name: name.to_owned(),
                // The oldest process of the container.
                pid: format!(
                    r#"for pid in $(grep -lsF {mounted} /proc/[0-9]*/mountinfo | cut -d / -f 3); do
                        echo $(sed 's/.*) //' /proc/$pid/stat 2>/dev/null | cut -d ' ' -f 20) $pid
                    done | grep ' ' | sort -n -k 1,1 -k 2,2 | head -n 1 | cut -d ' ' -f 2"#
                ),
                start: "true".to_owned(),
                stop: String::new(),
            },
            // Each run has a file. The kubelet removes those of earlier runs.
            follow_log: format!(
                r#"{ON_NODE}
                run={run} lines={lines} reader=
                while :; do
                    [ -e "$(on_node {logs}/$run.log)" ] || lines=+1
                    until file=$(on_node {logs}/$run.log); [ -e "$file" ]; do
                        for later in "$(on_node {logs})"/*.log; do
                            later=${{later##*/}}
                            [ "${{later%.log}}" -gt $run ] 2>/dev/null && run=$((run + 1)) && continue 2
                        done
                        sleep 0.2
                    done
                    [ -z "$reader" ] || {{ sleep 0.1; kill $reader; }}
                    tail -n $lines -s 0.05 -F "$file" 2>/dev/null &
                    run=$((run + 1)) lines=+1 reader=$!
                done | sed -uE {}"#,
                quote(CONTAINER_LOG_TO_TEXT)
            ),
            check_log: format!("{ON_NODE}\nhead -c 1 \"$(on_node {logs}/{run}.log)\" >/dev/null"),
            check_stop: None,
            published_ports: None,
            is_container: true,
            port: None,
        }
    }

    fn for_unit(name: String, unit: &str) -> Service {
        Service {
            control: ServiceControl {
                name,
                pid: format!("systemctl show -p MainPID --value {unit}"),
                // Faults must not exhaust the start limit, and a unit may be ready only with a quorum.
                start: format!(
                    "systemctl reset-failed {unit} || true; systemctl start --no-block {unit}"
                ),
                stop: format!("systemctl stop {unit}"),
            },
            follow_log: format!("exec journalctl -q -f -n 0 -o cat -u {unit}"),
            check_log: format!(
                r#"case $(systemctl show -p StandardOutput --value {unit}) in journal* | syslog* | kmsg*) ;; *)
                    echo 'the unit does not write to the journal' >&2; exit 1
                esac"#
            ),
            check_stop: Some(format!(
                r#"if [ "$(systemctl show -p Transient --value {unit})" = yes ]; then
                    echo 'a transient unit cannot be started again' >&2; exit 1
                fi
                require() {{
                    value=$(systemctl show -p "$1" --value {unit})
                    [ "${{value:-$2}}" = "$2" ] || {{ echo "the unit has $1=$value, $3" >&2; exit 1; }}
                }}
                require LoadState loaded 'and cannot be started again'
                require CanStart yes 'and cannot be started again'
                require CanStop yes 'and cannot be stopped'
                for action in FailureAction SuccessAction StartLimitAction; do
                    require "$action" none 'which would affect the whole host'
                done
                program=$(systemctl show -p ExecStart --value {unit} | sed -n '1s/^{{ path=\(\/[^;]*\) ;.*/\1/p')
                main=$(systemctl show -p MainPID --value {unit})
                if [ -n "$program" ] && [ ! -x "$program" ] && [ ! -x "/proc/$main/root$program" ]; then
                    echo "its program $program no longer exists" >&2; exit 1
                fi
                for other in $(systemctl show -p RequiredBy,RequisiteOf,BoundBy,ConsistsOf,PropagatesStopTo --value {unit}); do
                    if systemctl -q is-active -- "$other"; then echo "$other would stop too, and stay down" >&2; exit 1; fi
                done"#
            )),
            published_ports: None,
            is_container: false,
            port: None,
        }
    }

    fn for_container(name: String, engine: &str, container: &str) -> Service {
        let inspect =
            |field: &str| format!("{engine} container inspect -f '{{{{{field}}}}}' {container}");
        Service {
            control: ServiceControl {
                name,
                pid: inspect(".State.Pid"),
                start: format!("{engine} start {container}"),
                // The fault's `grace` decides when the container is killed.
                stop: format!("{engine} stop -t 600 {container}"),
            },
            // `logs` returns whenever the container stops.
            follow_log: format!(
                r#"since=$(date +%s.%N)
                while {engine} logs -f --since "$since" {container}; do
                    since=$(date +%s.%N)
                    until [ "$({})" != 0 ]; do sleep 0.5; done
                done"#,
                inspect(".State.Pid")
            ),
            check_log: format!("{engine} logs --tail 0 {container}"),
            check_stop: Some(format!(
                r#"[ "$({})" = false ] || {{ echo 'the container was started with --rm, and would be deleted' >&2; exit 1; }}"#,
                inspect(".HostConfig.AutoRemove")
            )),
            published_ports: Some(format!("{engine} port {container}")),
            is_container: true,
            port: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The error of a service's `check_stop`, where `systemctl show` reports this property.
    #[expect(clippy::disallowed_methods, reason = "runs the script under test")]
    fn stop_check_error_for_property(
        table: &str,
        (property, value): (&str, &str),
    ) -> Option<String> {
        let service = toml::from_str::<RawService>(table)
            .unwrap()
            .resolve("db")
            .unwrap();
        let mock = format!("systemctl() {{ [ \"$3\" != {property} ] || echo '{value}'; }}");
        let script = format!("{mock}\n{}", service.check_stop.unwrap());
        let output = std::process::Command::new("sh")
            .args(["-ec", &script])
            .output()
            .unwrap();
        (!output.status.success()).then(|| String::from_utf8_lossy(&output.stderr).into_owned())
    }

    #[test]
    #[expect(clippy::disallowed_methods, reason = "runs the scripts under test")]
    fn a_pod_log_is_found_through_absolute_links_and_decoded() {
        use std::os::unix::fs::symlink;
        let node = tempfile::tempdir().unwrap();
        std::fs::create_dir_all(node.path().join("data/pods")).unwrap();
        symlink("/data/pods", node.path().join("pods")).unwrap();
        symlink("/data/docker.log", node.path().join("data/pods/0.log")).unwrap();
        let log = [
            r#"{"log":"panic: \"a\\n\" \u003cb\u003e\n","stream":"stderr","time":"2026"}"#,
            "2026 stdout P one ",
            "2026 stdout F line\n",
        ];
        std::fs::write(node.path().join("data/docker.log"), log.join("\n")).unwrap();
        let sed = quote(CONTAINER_LOG_TO_TEXT);
        let output = std::process::Command::new("sh")
            .args([
                "-ec",
                &format!("{ON_NODE}\nsed -E {sed} $(on_node /pods/0.log)"),
            ])
            .env("NODE_ROOT", node.path())
            .output();
        let text = String::from_utf8(output.unwrap().stdout).unwrap();
        assert_eq!(text, "panic: \"a\\n\" <b>\none line\n");
    }

    #[tokio::test]
    #[expect(clippy::disallowed_methods, reason = "runs the script under test")]
    async fn a_pod_log_is_followed_although_its_first_files_are_gone() {
        use tokio::io::{AsyncBufReadExt, BufReader};
        let node = tempfile::tempdir().unwrap();
        let logs = node.path().join("var/log/pods/a_b_c/db");
        std::fs::create_dir_all(&logs).unwrap();
        std::fs::write(logs.join("2.log"), "2026 stderr F panic\n").unwrap();
        let script = Service::for_container_of_pod("db", "a", "b", "c", "db", None).follow_log;
        // The script never ends, so its process group is ended with its input.
        let script = format!("({script}) </dev/null & read -r _; kill 0");
        let mut follower = tokio::process::Command::new("sh")
            .args(["-c", &script])
            .env("NODE_ROOT", node.path())
            .process_group(0)
            .stdin(std::process::Stdio::piped())
            .stdout(std::process::Stdio::piped())
            .spawn()
            .unwrap();
        let mut lines = BufReader::new(follower.stdout.take().unwrap()).lines();
        let line =
            tokio::time::timeout(std::time::Duration::from_secs(60), lines.next_line()).await;
        follower.wait().await.unwrap();
        assert_eq!(line.unwrap().unwrap().unwrap(), "panic");
    }

    #[test]
    fn a_unit_that_could_not_be_started_again_is_refused() {
        let unit = "unit = 'db'";
        assert_eq!(
            stop_check_error_for_property(unit, ("ExecStart", "{ path=/bin/sh ; argv[]=sh }")),
            None
        );
        for (property, reason) in [
            (("CanStart", "no"), "CanStart=no"),
            (("LoadState", "masked"), "LoadState=masked"),
            (("FailureAction", "reboot"), "whole host"),
            (
                ("ExecStart", "{ path=/no/db ; argv[]=db }"),
                "/no/db no longer",
            ),
        ] {
            assert!(
                stop_check_error_for_property(unit, property)
                    .unwrap()
                    .contains(reason),
                "{reason}"
            );
        }
    }

    #[test]
    fn a_start_command_that_cannot_run_is_refused() {
        let table =
            |start: &str| format!("start = '{start}'\nstop = 'exit 9'\npid = 'x'\nlog = '/l'");
        for start in ["false", "A=1 db", "if x; then y; fi"] {
            assert_eq!(
                stop_check_error_for_property(&table(start), ("-", "")),
                None,
                "{start}"
            );
        }
        for start in ["no-such-program start", "/etc/passwd", "if x; then y"] {
            assert!(
                stop_check_error_for_property(&table(start), ("-", "")).is_some(),
                "{start}"
            );
        }
    }
}

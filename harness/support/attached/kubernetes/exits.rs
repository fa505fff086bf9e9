//! Tells a crash of a pod's server from a restart by Kubernetes.

use cluster::kubectl::{items, text};
use serde_json::Value;

use super::members::container_status;

/// The exits of a process that SIGTERM or SIGKILL may have ended.
const STOPPED: [&str; 3] = ["exit status 0", "signal 9", "exit status 143"];

/// Why a service of a pod exited.
#[derive(Debug, PartialEq)]
pub enum ExitCause {
    /// A fault ended it, or it crashed; the `crash` checker tells which.
    FaultOrCrash,
    /// The service's `restart` allows this exit.
    Allowed,
    /// Kubernetes ended it for this reason.
    Kubernetes(String),
}

/// The record of the end of a container's run with this number, which counts from 0.
pub(super) fn termination<'a>(pod: &'a Value, container: &str, run: u64) -> Option<&'a Value> {
    let status = container_status(pod, container);
    let state = &status["state"];
    let last = &status["lastState"]["terminated"];
    let record = match status["restartCount"].as_u64()?.checked_sub(run)? {
        0 if state["waiting"].is_object() => last,
        0 => &state["terminated"],
        1 if state["waiting"].is_null() => last,
        _ => return None,
    };
    Some(record).filter(|record| record["exitCode"].is_i64())
}

/// The first run from `run` on whose end is on record, and that record. The kubelet keeps only the
/// latest, so a crash loop can replace one before schism has seen it.
pub(super) fn first_termination_from<'a>(
    pod: &'a Value,
    container: &str,
    run: u64,
) -> Option<(u64, &'a Value)> {
    let latest = container_status(pod, container)["restartCount"].as_u64()?;
    (run..=latest).find_map(|run| Some((run, termination(pod, container, run)?)))
}

/// The exit status in a termination record, as the history states it.
pub(super) fn describe(termination: &Value) -> String {
    match termination["exitCode"].as_i64() {
        Some(137) => "signal 9".to_owned(),
        code => format!("exit status {}", code.unwrap_or(-1)),
    }
}

/// Why an exit is due neither to a fault nor to the system.
#[derive(Debug, thiserror::Error)]
pub(super) enum Interference {
    #[error("the kubelet stopped it: {0}")]
    Stopped(String),
    #[error("it exceeded its memory limit")]
    OutOfMemory,
    #[error("it ended with {0}, as after a signal from Kubernetes")]
    Signalled(String),
}

/// The cause of an exit that no fault is responsible for.
///
/// # Errors
/// Why it is neither certainly a crash nor a restart that the run may go on after.
pub(super) fn classify(
    termination: &Value,
    container: &str,
    events: &Value,
    allowed: &[String],
) -> Result<ExitCause, Interference> {
    let how = describe(termination);
    let killing = items(&events["items"]).find(|event| {
        event["reason"] == "Killing"
            && text(&event["involvedObject"]["fieldPath"]).ends_with(&format!("{{{container}}}"))
            && text(&event["lastTimestamp"]) > text(&termination["startedAt"])
    });
    let message = killing.map(|event| text(&event["message"]));
    let probe = ["liveness", "startup"].into_iter().find(|probe| {
        message.is_some_and(|message| message.contains(&format!("failed {probe} probe")))
    });
    match (probe, message) {
        (Some(probe), _) => Ok(ExitCause::Kubernetes(format!(
            "a restart by its {probe} probe"
        ))),
        (_, Some(message)) => Err(Interference::Stopped(message.to_owned())),
        _ if termination["reason"] == "OOMKilled" => Err(Interference::OutOfMemory),
        _ if allowed.contains(&how) => Ok(ExitCause::Allowed),
        _ if STOPPED.contains(&how.as_str()) => Err(Interference::Signalled(how)),
        _ => Ok(ExitCause::FaultOrCrash),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_an_exit_that_kubernetes_did_not_cause_is_a_crash() {
        let cause = |code: i64, killed_at: &str, container: &str| {
            let killing = json!({
                "reason": "Killing", "lastTimestamp": killed_at, "message": "failed liveness probe",
                "involvedObject": { "fieldPath": format!("spec.containers{{{container}}}") },
            });
            let exit = json!({ "exitCode": code, "startedAt": "05:00" });
            let allowed = ["exit status 1".to_owned()];
            classify(&exit, "db", &json!({ "items": [killing] }), &allowed).ok()
        };
        assert_eq!(cause(2, "05:00", "db"), Some(ExitCause::FaultOrCrash));
        assert_eq!(cause(2, "06:00", "sidecar"), Some(ExitCause::FaultOrCrash));
        assert!(matches!(
            cause(2, "06:00", "db"),
            Some(ExitCause::Kubernetes(_))
        ));
        assert_eq!(cause(1, "04:00", "db"), Some(ExitCause::Allowed));
        assert_eq!(cause(137, "04:00", "db"), None);
    }

    #[test]
    fn a_crash_loop_is_noticed_after_its_first_records_are_gone() {
        let pod = json!({ "status": { "containerStatuses": [{
            "name": "db", "restartCount": 2, "state": { "waiting": {} },
            "lastState": { "terminated": { "exitCode": 1 } },
        }]}});
        let first_from = |run| first_termination_from(&pod, "db", run).map(|(run, _)| run);
        assert_eq!([0, 2, 3].map(first_from), [Some(2), Some(2), None]);
    }

    #[test]
    fn a_termination_belongs_to_one_run_of_its_container() {
        let ended_runs = |state: Value| {
            let pod = json!({ "status": { "containerStatuses": [{
                "name": "db", "restartCount": 1, "state": state,
                "lastState": { "terminated": { "exitCode": 2 } },
            }]}});
            Vec::from_iter((0..3).filter(|&run| termination(&pod, "db", run).is_some()))
        };
        assert_eq!(ended_runs(json!({ "running": {} })), [0]);
        assert_eq!(ended_runs(json!({ "waiting": {} })), [1]);
        assert_eq!(
            ended_runs(json!({ "terminated": { "exitCode": 1 } })),
            [0, 1]
        );
    }
}

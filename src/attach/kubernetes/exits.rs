//! Tells a crash of a pod's server from a restart or deletion by Kubernetes.

use std::time::Duration;

use cluster::kubectl::{Kubectl, items, text};
use serde_json::Value;

/// The kubelet reports an exit within a few seconds.
const ATTEMPTS: usize = 20;
const PAUSE: Duration = Duration::from_millis(500);
/// The exit codes of a process that SIGTERM or SIGKILL may have ended.
const STOPPED_CODES: [i64; 3] = [0, 137, 143];

/// Why a server exited without a fault.
#[derive(Debug, PartialEq)]
pub enum ExitCause {
    /// It crashed with this exit status.
    Crash(String),
    /// Something else ended it, or may have.
    Outside(String),
}

impl std::fmt::Display for ExitCause {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            ExitCause::Crash(how) => write!(f, "it crashed with {how}"),
            ExitCause::Outside(why) => write!(f, "{why}; this is not counted as a crash"),
        }
    }
}

pub(super) async fn find_cause(
    kubectl: &Kubectl,
    namespace: &str,
    member: &super::Member,
) -> ExitCause {
    let (name, uid) = (&member.name, &member.uid);
    let pod_args = ["pods", &format!("--field-selector=metadata.name={name}")];
    let event_args = [
        "events",
        &format!("--field-selector=involvedObject.uid={uid}"),
    ];
    let mut why = "Kubernetes reports no exit".to_owned();
    for _ in 0..ATTEMPTS {
        let asked = tokio::try_join!(
            kubectl.get(namespace, &pod_args),
            kubectl.get(namespace, &event_args)
        );
        match asked {
            Ok((pods, events)) => {
                let pod = items(&pods["items"]).find(|pod| pod["metadata"]["uid"] == **uid);
                if let Some(cause) = classify(pod, &events, &member.container, member.restarts) {
                    return cause;
                }
            }
            Err(error) => why = error,
        }
        tokio::time::sleep(PAUSE).await;
    }
    ExitCause::Outside(why)
}

/// `None` until the pod's status shows an exit after this many restarts.
fn classify(
    pod: Option<&Value>,
    events: &Value,
    container: &str,
    restarts: u64,
) -> Option<ExitCause> {
    let outside = |why: &str| Some(ExitCause::Outside(why.to_owned()));
    let Some(pod) = pod.filter(|pod| pod["metadata"]["deletionTimestamp"].is_null()) else {
        return outside("its pod was deleted or evicted");
    };
    let status = items(&pod["status"]["containerStatuses"]).find(|it| it["name"] == container)?;
    let exit = match &status["state"] {
        state if state["terminated"].is_object() => &state["terminated"],
        state if state["running"].is_object() && status["restartCount"] == restarts => return None,
        _ => &status["lastState"]["terminated"],
    };
    let code = exit["exitCode"].as_i64()?;
    let killing = items(&events["items"]).find(|event| {
        event["reason"] == "Killing" && text(&event["lastTimestamp"]) >= text(&exit["startedAt"])
    });
    match killing {
        Some(event) => outside(&format!(
            "the kubelet stopped it: {}",
            text(&event["message"])
        )),
        None if exit["reason"] == "OOMKilled" => outside("it exceeded its memory limit"),
        None if STOPPED_CODES.contains(&code) => outside(&format!(
            "it exited with {code}, as after a signal from Kubernetes"
        )),
        None => Some(ExitCause::Crash(format!("exit status {code}"))),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_an_exit_that_kubernetes_did_not_cause_is_a_crash() {
        let cause = |code: i64, restarts: u64, killed_at: &str| {
            let pod = json!({ "status": { "containerStatuses": [{
                "name": "db", "restartCount": restarts, "state": { "running": {} },
                "lastState": { "terminated": { "exitCode": code, "startedAt": "05:00" } },
            }]}});
            let killing =
                json!({ "reason": "Killing", "lastTimestamp": killed_at, "message": "probe" });
            let cause = classify(Some(&pod), &json!({ "items": [killing] }), "db", 1)?;
            Some(matches!(cause, ExitCause::Crash(_)))
        };
        assert_eq!(cause(2, 1, "04:00"), None);
        assert_eq!(cause(2, 2, "04:00"), Some(true));
        assert_eq!(cause(2, 2, "06:00"), Some(false));
        assert_eq!(cause(137, 2, "04:00"), Some(false));
    }
}

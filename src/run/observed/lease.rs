//! Reports the grants, renewals and releases of a Kubernetes Lease as observed operations.

use std::collections::BTreeMap;
use std::sync::Arc;

use anyhow::{Context as _, anyhow, bail};
use chrono::DateTime;
use cluster::Node;
use history::Kind;
use serde_json::Value;
use tokio::sync::watch;

use super::line::{DEFAULT_LOCK, Function, GrantEvidence, Operation};
use super::log::ObservedLog;
use super::source::wall_clock_offset_ns;
use support::attached::kubernetes::LivePods;
use support::error::error_text;

/// client-go compares renewal times in whole seconds, so a standby may miss the last second's renewals.
const RENEWAL_SLACK_MS: u64 = 1000;

/// Adds the changes of a Lease to the log until `stop`.
pub(super) async fn report(
    name: String,
    pods: Arc<LivePods>,
    servers: Vec<Node>,
    log: ObservedLog,
    mut stop: watch::Receiver<bool>,
) {
    let fail =
        |why: anyhow::Error| log.record_error(format!("the Lease {name}: {}", error_text(why)));
    let mut lease = Lease::default();
    for node in servers {
        match wall_clock_offset_ns(&node, &log).await {
            Ok(zero_ns) => drop(lease.zero_ns.insert(node.name().to_owned(), zero_ns)),
            Err(error) => return fail(error.into()),
        }
    }
    let on_change = |spec: &Value, holder: anyhow::Result<Option<String>>| {
        let operations = holder.and_then(|holder| lease.change(spec, holder, log.now_ns()));
        let added =
            operations.and_then(|all| all.into_iter().try_for_each(|op| log.add_operation(op)));
        added.unwrap_or_else(fail);
    };
    tokio::select! {
        why = pods.watch_lease(&name, on_change) => fail(anyhow!(why)),
        _ = stop.wait_for(|&is_stopped| is_stopped) => {}
    }
}

#[derive(Default)]
struct Lease {
    /// The wall-clock time of each server when the log's clock read zero.
    zero_ns: BTreeMap<String, i64>,
    /// The holder's node and identity, and the start of its latest renewal.
    holder: Option<(String, Value, i64)>,
    was_held: bool,
    /// The number of times that it has changed hands.
    transitions: Option<u64>,
}

impl Lease {
    /// The operations that led to this `spec`, which arrived at `now_ns`. A holder takes `renewTime`
    /// before it sends its request.
    fn change(
        &mut self,
        spec: &Value,
        node: Option<String>,
        now_ns: i64,
    ) -> anyhow::Result<Vec<Operation>> {
        let now = spec["leaseTransitions"].as_u64();
        if let (Some(before), Some(now)) = (std::mem::replace(&mut self.transitions, now), now)
            && now > before + 1
        {
            bail!("it changed hands twice while it could not be watched");
        }
        let operation = |f, by: &str, begin_ns: i64, ttl_ms| Operation {
            f,
            by: by.to_owned(),
            kind: Kind::Ok,
            key: DEFAULT_LOCK.into(),
            value: Value::Null,
            token: None,
            seq: None,
            ttl_ms,
            error: None,
            begin_ns: begin_ns.min(now_ns),
            end_ns: now_ns,
            is_timed: true,
            grant: GrantEvidence::Reported,
        };
        let time_ns = |field: &str, node: &str| {
            let time = DateTime::parse_from_rfc3339(spec[field].as_str()?).ok()?;
            Some(time.timestamp_nanos_opt()? - self.zero_ns.get(node)?)
        };
        let Some(node) = node else {
            let released = self.holder.take().map(|(node, _, renewed_ns)| {
                let begin_ns = time_ns("renewTime", &node).unwrap_or(renewed_ns);
                operation(Function::Release, &node, begin_ns, None)
            });
            return Ok(Vec::from_iter(released));
        };
        let begin_ns = time_ns("renewTime", &node).context("it has no `renewTime`")?;
        let seconds = spec["leaseDurationSeconds"].as_u64();
        let ttl_ms = 1000 * seconds.context("it has no `leaseDurationSeconds`")?;
        let identity = &spec["holderIdentity"];
        let renewal = operation(
            Function::Renew,
            &node,
            begin_ns,
            Some(ttl_ms.saturating_sub(RENEWAL_SLACK_MS)),
        );
        let is_first = !std::mem::replace(&mut self.was_held, true);
        let since_ns = time_ns("acquireTime", &node).filter(|&ns| is_first && ns < begin_ns);
        let operations = match (&self.holder, since_ns) {
            (Some((_, same, _)), _) if same == identity => vec![renewal],
            // The grant that was in force at the start also covers the writes before its renewal.
            (_, Some(since_ns)) => {
                vec![
                    operation(Function::Acquire, &node, since_ns, Some(ttl_ms)),
                    renewal,
                ]
            }
            _ => vec![operation(Function::Acquire, &node, begin_ns, Some(ttl_ms))],
        };
        self.holder = Some((node, identity.clone(), begin_ns));
        Ok(operations)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_versions_of_a_lease_become_grants_renewals_and_releases() {
        let zero_ns = ["n1", "n2"]
            .map(|node| (node.to_owned(), 10_000_000_000))
            .into();
        let mut lease = Lease {
            zero_ns,
            ..Lease::default()
        };
        let mut change = |node: Option<&str>, identity: &str, second: i64| {
            let spec = json!({
                "holderIdentity": identity, "leaseDurationSeconds": 4,
                "acquireTime": "1970-01-01T00:00:01Z", "renewTime": format!("1970-01-01T00:00:{second}.000000Z"),
            });
            let all = lease
                .change(&spec, node.map(str::to_owned), 99_000_000_000)
                .unwrap();
            let describe = |op: &Operation| {
                format!(
                    "{} {} {} {:?}",
                    op.by,
                    op.f.name(),
                    op.begin_ns / 1_000_000_000,
                    op.ttl_ms
                )
            };
            Vec::from_iter(all.iter().map(describe)).join(", ")
        };
        assert_eq!(
            change(Some("n1"), "a", 11),
            "n1 acquire -9 Some(4000), n1 renew 1 Some(3000)"
        );
        assert_eq!(change(Some("n1"), "a", 12), "n1 renew 2 Some(3000)");
        assert_eq!(
            change(Some("n1"), "restarted", 17),
            "n1 acquire 7 Some(4000)"
        );
        assert_eq!(change(None, "", 18), "n1 release 8 None");
        assert_eq!(change(Some("n2"), "b", 19), "n2 acquire 9 Some(4000)");
    }
}

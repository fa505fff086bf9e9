//! Checks, for the `tablets` workload, that every tablet was leased and the master was replaced.

use std::collections::BTreeSet;

use history::History;

use crate::evidence::is_grant;

/// Describes the unmet obligation. A tablet's handover does not count as a handover of the master's
/// lock.
pub(crate) fn unmet_obligation(history: &History, needs_handover: bool) -> Option<String> {
    let tablets = history.header.param_u64("tablets")?;
    let master = history.header.param_str("holder_key")?;
    let grants = history.events().filter(|&event| is_grant(event));
    let keys: Vec<&str> = grants.filter_map(|grant| grant.key()?.as_str()).collect();
    let leased: BTreeSet<_> = keys.iter().filter(|key| key.starts_with('T')).collect();
    if (leased.len() as u64) < tablets {
        return Some(format!(
            "only {} of {tablets} tablets were leased: use a longer `time-limit` or fewer `tablets`",
            leased.len()
        ));
    }
    let elections = keys.iter().filter(|&&key| key == master).count();
    (needs_handover && elections < 2).then(|| {
        "the master was never replaced: set `handovers`, or add a fault on the `holder`".to_owned()
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn unmet_obligation_after_grants(keys: &[&str]) -> Option<String> {
        let params = json!({"tablets": 2, "holder_key": "M0"});
        let mut text =
            json!({"schism": 1, "kind": "history", "workload": "tablets", "params": params})
                .to_string();
        let events = keys.iter().flat_map(|key| [(key, "invoke"), (key, "ok")]);
        for (i, (key, kind)) in events.enumerate() {
            let event = json!({"i": i, "t": i, "p": 0, "type": kind, "f": "acquire", "key": key, "value": null});
            text = format!("{text}\n{event}");
        }
        text.push('\n');
        unmet_obligation(&history::read_bytes(text.as_bytes()).unwrap().history, true)
    }

    #[test]
    fn a_pass_needs_every_tablet_granted_and_a_master_handover() {
        assert_eq!(
            unmet_obligation_after_grants(&["M0", "T0", "T1", "M0"]),
            None
        );
        let one_tablet = unmet_obligation_after_grants(&["M0", "T0", "T0", "M0"]).unwrap();
        assert!(one_tablet.starts_with("only 1 of 2"));
        let one_master = unmet_obligation_after_grants(&["M0", "T0", "T1", "T1"]).unwrap();
        assert!(one_master.contains("never replaced"));
    }
}

//! Parses a reply to `status`, and splits it into one observation per consensus group.

use std::collections::{BTreeMap, BTreeSet};

use serde::de::Error as _;
use serde_json::{Error, Value, json};
use systems::Status;

#[derive(Debug)]
pub struct StatusReport {
    pub(super) node: Status,
    /// The groups of which the server has a replica.
    groups: BTreeMap<String, Status>,
    /// The voting members of each consensus group, where the reply lists them.
    voters: BTreeMap<Option<String>, Vec<String>>,
}

/// Removes `voters` from the status of a node or group.
fn take_voters(status: &mut Value) -> Result<Option<Vec<String>>, Error> {
    let voters = status.as_object_mut().and_then(|all| all.remove("voters"));
    let voters: Option<Vec<String>> = voters.map(serde_json::from_value).transpose()?;
    match voters.as_deref() {
        Some([]) => Err(Error::custom("`voters` must name at least one server")),
        _ => Ok(voters),
    }
}

impl StatusReport {
    pub(super) fn parse(mut value: Value) -> Result<StatusReport, Error> {
        let mut groups = value
            .as_object_mut()
            .and_then(|fields| fields.remove("groups"));
        let mut voters = BTreeMap::new();
        voters.extend(take_voters(&mut value)?.map(|nodes| (None, nodes)));
        for (name, group) in groups.iter_mut().filter_map(Value::as_object_mut).flatten() {
            voters.extend(take_voters(group)?.map(|nodes| (Some(name.clone()), nodes)));
        }
        let node: Status = serde_json::from_value(value)?;
        let groups: BTreeMap<String, Status> = groups
            .map(serde_json::from_value)
            .transpose()?
            .unwrap_or_default();
        if !groups.is_empty()
            && (node.leader.is_some()
                || node.term.or(node.applied_term).is_some()
                || voters.contains_key(&None))
        {
            return Err(Error::custom(
                "with `groups`, each leader, term and list of voters must be inside a group",
            ));
        }
        if !node.weights.is_empty() && !voters.contains_key(&None) {
            return Err(Error::custom("`weights` needs `voters` beside it"));
        }
        for (name, group) in &groups {
            if name.is_empty() || name.contains([' ', ',', '>']) {
                return Err(Error::custom(format!(
                    "the group name `{name}` must be one word without `,` or `>`"
                )));
            }
            if group.leader.is_none() || group.ready.is_some() {
                return Err(Error::custom(format!(
                    "group `{name}` must have `leader`, and cannot have `ready`"
                )));
            }
        }
        Ok(StatusReport {
            node,
            groups,
            voters,
        })
    }

    /// An empty report for a replica of these groups that did not respond.
    pub(super) fn for_missing_reply(groups: &BTreeSet<String>) -> StatusReport {
        let groups = groups.iter().map(|name| (name.clone(), Status::default()));
        StatusReport {
            node: Status::default(),
            groups: groups.collect(),
            voters: BTreeMap::new(),
        }
    }

    /// Each group that can have a leader, and whether the server knows one.
    pub fn known_leaders(&self) -> impl Iterator<Item = (Option<String>, bool)> {
        let groups = self
            .groups
            .iter()
            .map(|(name, status)| (Some(name.clone()), status));
        groups
            .chain([(None, &self.node)])
            .filter_map(|(group, status)| Some((group, status.leader.as_ref()?.is_some())))
    }

    /// The reported leader, of the first group if there are several.
    pub fn leader(&self) -> Option<&str> {
        let mut all = std::iter::once(&self.node).chain(self.groups.values());
        all.find_map(|status| status.leader.as_ref()?.as_deref())
    }

    /// The key and value of each `leader` event. Replaces `previous` by the groups of this reply.
    pub(super) fn into_leader_events(
        self,
        previous: &mut BTreeSet<String>,
    ) -> Vec<(Option<String>, Value)> {
        let mut all = Vec::new();
        for group in std::mem::take(previous) {
            if !self.groups.contains_key(&group) {
                all.push((Some(group), json!({"leader": null, "replica": false})));
            }
        }
        if self.groups.is_empty() {
            all.push((None, self.node.to_value()));
        }
        for (group, status) in self.groups {
            previous.insert(group.clone());
            all.push((Some(group), status.to_value()));
        }
        for (group, value) in &mut all {
            if self.node.ready == Some(false) {
                value["ready"] = json!(false);
            }
            if let Some(voters) = self.voters.get(group) {
                value["voters"] = json!(voters);
            }
        }
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use dispatcher::leaders::LeaderTracker;

    #[test]
    fn ambiguous_groups_are_malformed() {
        for (reply, message) in [
            (
                json!({"leader": "n1", "groups": {"a": {"leader": "n1"}}}),
                "inside a group",
            ),
            (json!({"groups": {"a b": {"leader": "n1"}}}), "one word"),
            (
                json!({"groups": {"a": {"leader": "n1", "voters": []}}}),
                "at least one",
            ),
            (json!({"groups": {"a": {"term": 1}}}), "must have `leader`"),
            (json!({"groups": {"a": {"leadr": "n1"}}}), "`leadr`"),
        ] {
            let error = StatusReport::parse(reply).unwrap_err().to_string();
            assert!(error.contains(message), "{error}");
        }
    }

    #[test]
    fn each_group_is_tracked_until_its_last_replica_leaves() {
        let board = LeaderTracker::default();
        let mut previous = BTreeSet::new();
        let mut changes = |groups: Value| -> Vec<String> {
            let report = StatusReport::parse(json!({"groups": groups})).unwrap();
            let observations = report.into_leader_events(&mut previous).into_iter();
            observations
                .filter_map(|(group, value)| board.update_view("n1", group.as_deref(), &value))
                .collect()
        };
        assert!(changes(json!({})).is_empty());
        assert!(changes(json!({"a": {"leader": "n1"}, "b": {"leader": "n2"}})).is_empty());
        assert_eq!(board.leader().as_deref(), Some("n1"));
        assert_eq!(
            changes(json!({"a": {"leader": null}, "b": {"leader": "n3"}})),
            ["n3"]
        );
        assert!(board.lacks_leader(&[]));
        assert!(changes(json!({"b": {"leader": "n3"}})).is_empty());
        assert!(!board.lacks_leader(&[]));
        assert!(board.lacks_leader(&["n3".to_owned()]));
    }
}

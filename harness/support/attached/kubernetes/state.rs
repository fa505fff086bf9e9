//! What is known about the pods of a run: which belong to each member, and what happened to them.

use std::collections::BTreeMap;

use cluster::kubectl::items;
use serde_json::Value;

use super::members::{has_ended, name_of, uid_of};

#[derive(Default)]
pub(super) struct PodState {
    /// The latest version of every pod that was seen, and whether it was deleted, by uid.
    pods: BTreeMap<String, (Value, bool)>,
    pub members: Vec<MemberState>,
    /// Why the run has to stop.
    pub problem: Option<String>,
    /// How far the wall clock of a member's host was from that of its first host.
    pub clock_error_ns: u64,
}

#[derive(Default)]
pub(super) struct MemberState {
    /// Its first pod, and each replacement.
    pub uids: Vec<String>,
    /// The index of the pod that its agent is in.
    pub current: usize,
    /// The pod that a fault has removed.
    pub removed_by_fault: Option<String>,
    /// The number of its services that wait for a pod which no fault removed to be replaced.
    pub awaited_services: usize,
    /// When a replacement that had been running without the link faults got them, by `CLOCK_MONOTONIC`.
    pub escaped_until_ns: Option<u64>,
    /// When and how a service last exited.
    pub last_exit: Option<(u64, String)>,
}

impl PodState {
    pub fn starting_with<'a>(pods: impl Iterator<Item = &'a Value>) -> PodState {
        let mut state = PodState::default();
        for pod in pods {
            let uid = uid_of(pod).to_owned();
            state.pods.insert(uid.clone(), (pod.clone(), false));
            state.members.push(MemberState {
                uids: vec![uid],
                ..MemberState::default()
            });
        }
        state
    }

    pub fn fail(&mut self, why: String) {
        self.problem.get_or_insert(why);
    }

    pub fn pod(&self, uid: &str) -> &Value {
        self.pods.get(uid).map_or(&Value::Null, |(pod, _)| pod)
    }

    pub fn is_deleted(&self, uid: &str) -> bool {
        self.pods.get(uid).is_none_or(|&(_, is_deleted)| is_deleted)
    }

    /// Whether a pod is gone, or about to be.
    pub fn is_removed(&self, uid: &str) -> bool {
        let pod = self.pod(uid);
        self.is_deleted(uid) || has_ended(pod) || !pod["metadata"]["deletionTimestamp"].is_null()
    }

    /// Records a change of a pod. A new one replaces the member of the same name or, unless the
    /// names are those of a StatefulSet, any member whose pod was removed.
    pub fn update(&mut self, pod: Value, is_deleted: bool) {
        let uid = uid_of(&pod).to_owned();
        let name = name_of(&pod).to_owned();
        let mut owners = items(&pod["metadata"]["ownerReferences"]);
        let keeps_names = owners.any(|owner| owner["kind"] == "StatefulSet");
        drop(owners);
        let is_new = self.pods.insert(uid.clone(), (pod, is_deleted)).is_none();
        if !is_new || self.is_removed(&uid) {
            return;
        }
        let latest = || self.members.iter().filter_map(|member| member.uids.last());
        let namesake = latest().position(|other| name_of(self.pod(other)) == name);
        let vacant = latest().position(|other| self.is_removed(other) && !keeps_names);
        match namesake.or(vacant) {
            Some(index) => self.members[index].uids.push(uid),
            None => {
                let why = format!(
                    "the pod {name} was added, and no fault would reach it: suspend scaling and rollouts"
                );
                self.fail(why);
            }
        }
    }

    /// The index of the member that a Lease's `holderIdentity` names. Libraries use the pod's name,
    /// often with a suffix.
    pub fn member_named_by(&self, identity: &str) -> Option<usize> {
        let is_named = |uid: &String| {
            let rest = identity.strip_prefix(name_of(self.pod(uid)));
            rest.is_some_and(|rest| !rest.starts_with(|c: char| c.is_ascii_alphanumeric()))
        };
        (self.members.iter()).position(|member| member.uids.iter().any(is_named))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn pod(name: &str, uid: &str, owner: &str) -> Value {
        json!({ "metadata": { "name": name, "uid": uid, "ownerReferences": [{ "kind": owner }] } })
    }

    fn after_removing_both(owner: &str) -> PodState {
        let first = [pod("db-1", "a", owner), pod("db-10", "b", owner)];
        let mut state = PodState::starting_with(first.iter());
        first.into_iter().for_each(|pod| state.update(pod, true));
        state
    }

    #[test]
    fn a_new_pod_replaces_its_namesake_or_a_removed_pod() {
        let mut state = after_removing_both("StatefulSet");
        state.update(pod("db-10", "c", "StatefulSet"), false);
        assert_eq!(state.members[1].uids, ["b", "c"]);
        assert_eq!(state.problem, None);
        state.update(pod("db-2", "d", "StatefulSet"), false);
        assert!(state.problem.is_some());

        let mut state = after_removing_both("ReplicaSet");
        for uid in ["c", "c", "d"] {
            state.update(pod(uid, uid, "ReplicaSet"), false);
        }
        assert_eq!(state.members[1].uids, ["b", "d"]);
        assert_eq!(state.problem, None);
        state.update(pod("e", "e", "ReplicaSet"), false);
        assert!(state.problem.is_some());
    }

    #[test]
    fn a_holder_identity_begins_with_a_whole_pod_name() {
        let state = after_removing_both("StatefulSet");
        let members = ["db-1", "db-10_9f", "db-100"].map(|name| state.member_named_by(name));
        assert_eq!(members, [Some(0), Some(1), None]);
    }
}

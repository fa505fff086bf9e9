//! Notices when a server names another leader than before, or answers again after an outage.

use std::collections::BTreeMap;

use history::{Event, Process};
use serde_json::Value;

/// The leader that each server named last, by the server and its consensus group.
#[derive(Default)]
pub struct LeaderViews(BTreeMap<(String, String), Value>);

impl LeaderViews {
    /// Whether an event shows a server that knows a leader, and did not know that one before.
    pub fn is_news(&mut self, event: &Event) -> bool {
        if event.process != Process::observer() || event.f != "leader" {
            return false;
        }
        let group = event.key.as_ref().map(Value::to_string);
        let viewer = (
            event.node.clone().unwrap_or_default(),
            group.unwrap_or_default(),
        );
        let leader = &event.value["leader"];
        let earlier = self.0.insert(viewer, leader.clone());
        !leader.is_null() && earlier.is_some_and(|earlier| earlier != *leader)
    }
}

#[cfg(test)]
mod tests {
    use history::Kind;
    use serde_json::json;

    use super::*;

    #[test]
    fn only_a_new_leader_or_a_returning_server_is_news() {
        let mut views = LeaderViews::default();
        let news = [Some("n1"), Some("n1"), Some("n2"), None, Some("n2")].map(|leader| {
            let value = json!({ "leader": leader });
            let event = Event::new(0, Process::observer(), Kind::Info, "leader", value);
            views.is_news(&event.with_node("n3"))
        });
        assert_eq!(news, [false, false, true, false, true]);
    }
}

//! What a fault of the catalogue does to the hosts and the clients of a real cluster.

use crate::definitions::suite::FaultEntry;

/// Questions about the faults of events, which are few and have no aliases.
pub trait Fitted {
    /// Whether it leaves its victim's connections open, and unanswered.
    fn is_silent(&self) -> bool;
    fn reboots(&self) -> bool;
    fn restarts_a_server(&self) -> bool;
    /// Whether it cuts off or takes down a whole host, but selects only one server by its role.
    fn takes_a_host_by_role(&self) -> bool;
    fn needs_full_sync(&self) -> bool;
}

impl Fitted for FaultEntry {
    fn is_silent(&self) -> bool {
        self.fault == "pause" || self.params.contains_key("silent")
    }

    fn reboots(&self) -> bool {
        let is_of_application = self.target.as_deref() == Some("holder");
        self.fault == "power-loss" || self.params.contains_key("silent") && !is_of_application
    }

    fn restarts_a_server(&self) -> bool {
        let is_of_application = self.target.as_deref() == Some("holder");
        if self.fault == "restart" {
            return self.target.as_deref() == Some("all");
        }
        ["kill", "rolling-restart", "upgrade"].contains(&&*self.fault) && !is_of_application
    }

    fn takes_a_host_by_role(&self) -> bool {
        let is_by_role = matches!(self.target.as_deref(), Some("leader" | "follower"));
        let is_isolation = self.fault == "partition" && !self.params.contains_key("port");
        is_by_role && (is_isolation || self.params.contains_key("silent"))
    }

    fn needs_full_sync(&self) -> bool {
        ["wipe", "replace", "remove-member"].contains(&&*self.fault)
    }
}

//! Holds a write of one replica: a request in the switch, or a call in the account of its files.

use cluster::actions::step::{Direction, HoldEnding};
use cluster::{Node, Tap};
use tokio::time::sleep;

use super::ledger::FILE_PORT;
use crate::run::file_account::HOLD_FILE;
use crate::run::observed::log::{ObservedLog, POLL};

#[derive(Clone)]
pub(super) struct WriteHolder {
    pub node: Node,
    pub tap: Tap,
}

impl WriteHolder {
    /// Returns the port of the next write of this form, once that or its reply is held.
    pub async fn hold(
        &self,
        log: &ObservedLog,
        fault: u64,
        form: u32,
        message: Direction,
    ) -> Result<u16, cluster::Error> {
        tokio::select! {
            port = self.tap.hold(fault, form, message) => port,
            port = self.hold_call(log, form), if message == Direction::Request => port,
        }
    }

    async fn hold_call(&self, log: &ObservedLog, form: u32) -> Result<u16, cluster::Error> {
        let order = format!("{form} {} {}", self.node.name(), log.now_ns());
        self.node.put_file(HOLD_FILE, order.clone(), 0o600).await?;
        while !log.state().ledger.held_calls.contains(&order) {
            sleep(POLL).await;
        }
        Ok(FILE_PORT)
    }

    /// Returns how many connections it has reset. The switch and the node are gone only during teardown.
    pub async fn end_hold(&self, fault: u64, ending: HoldEnding) -> usize {
        if ending != HoldEnding::ResetOthers {
            let _ = self.node.put_file(HOLD_FILE, "", 0o600).await;
        }
        self.tap.end_hold(fault, ending).await.unwrap_or(0)
    }
}

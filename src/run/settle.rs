//! The end of a run: waits for the cluster to recover, then performs the final reads.

use std::path::Path;
use std::time::Duration;

use checkers::{Budget, Reason, Situation, Verdict};
use history::clock::Clock;
use policy::{Observation, Recovery};
use workloads::generator::Generator;

use super::deploy::{self, Observers};
use super::drive::Driver;
use super::exits::Exits;
use super::observe::LeaderBoard;
use super::observed::Application;
use super::{Run, cancelled};
use crate::check;
use crate::events::CellEvent;

/// How long a server that lacks something is left alone before it is asked again.
const CATCH_UP: Duration = Duration::from_millis(200);
/// In nanoseconds.
const FINAL_WITHIN: u64 = 60_000_000_000;

/// Final reads may be large, so a shortened default `op-timeout` does not apply to them.
const FINAL_OP_TIMEOUT: u64 = 5_000_000_000;

/// What shows whether a cluster has recovered.
pub(super) struct Recovering<'a> {
    pub observers: &'a Observers,
    pub exits: &'a Exits,
    pub leaders: &'a LeaderBoard,
    pub application: Option<&'a Application>,
    /// The nodes that were killed for good.
    pub down: &'a [String],
}

impl Run {
    /// Waits for the cluster to recover, records whether it did, and runs the final reads.
    pub(super) async fn settle_and_read(&mut self, cluster: &Recovering<'_>, driver: &mut Driver) {
        self.events.emit(CellEvent::Stage("settle"));
        if self.cell.schedule.derives_op_timeout {
            driver.raise_op_timeout(FINAL_OP_TIMEOUT);
        }
        let recovery = driver.idle(self.recover(cluster)).await;
        self.interrupted |= *self.cancel.borrow();
        driver.record_outside(recovery.to_event());
        let is_ready = recovery == Recovery::Ready;
        if is_ready {
            self.probe(driver).await;
        }
        self.done("settle");
        self.final_reads(
            driver,
            if is_ready {
                FINAL_WITHIN
            } else {
                self.cell.settle
            },
        )
        .await;
        self.interrupted |= driver.driven().cancelled;
        if self.ended_by.is_none() && !self.interrupted {
            driver.idle(self.outlast_rivals(cluster.leaders)).await;
        }
    }

    /// Keeps observing while two nodes claim to lead, until one yields or they have persisted.
    async fn outlast_rivals(&self, leaders: &LeaderBoard) {
        let limit_ns = checkers::rival_leaders_limit(self.cell.system_timing().election_timeout);
        let clock = Clock::start();
        // The margin makes up for polling intervals and short host stalls.
        while leaders.has_rivals()
            && clock.now() < limit_ns + limit_ns / 10
            && !*self.cancel.borrow()
        {
            tokio::time::sleep(CATCH_UP).await;
        }
    }

    async fn recover(&self, cluster: &Recovering<'_>) -> Recovery {
        let lacks = |nodes: &[String], quorum| {
            nodes
                .iter()
                .filter(|node| !cluster.down.contains(node))
                .count()
                < quorum
        };
        let servers = &self.layout.servers;
        if lacks(servers, servers.len() / 2 + 1)
            || self
                .cell
                .system
                .roles()
                .iter()
                .any(|role| lacks(&role.nodes, role.quorum))
        {
            return Recovery::NoQuorum;
        }
        let settled = async {
            deploy::settle(
                &self.cell,
                cluster.observers,
                cluster.leaders,
                cluster.exits,
                cluster.down,
            )
            .await?;
            let healed_ms = self.faults.iter().filter_map(|fault| fault.end_ms).max();
            match cluster.application {
                Some(application) => application.settle(&self.cell, healed_ms).await,
                None => Ok(()),
            }
        };
        let mut cancel = self.cancel.clone();
        tokio::select! {
            settled = settled => {
                settled.map_or_else(|why| Recovery::Failed(why.to_string()), |()| Recovery::Ready)
            }
            () = cancelled(&mut cancel) => Recovery::Failed("the run was interrupted".to_owned()),
        }
    }

    /// Sends the workload's recovery probe until the history shows the system serving requests.
    async fn probe(&mut self, driver: &mut Driver) {
        let clock = Clock::start();
        while let Some(probe) = self
            .cell
            .workload
            .recovery_probe(&self.cell.workload_params)
        {
            driver.write_down();
            let path = self.history_path();
            let is_needed = tokio::task::spawn_blocking(move || {
                history::read_path(&path).is_ok_and(|read| !policy::is_serving(&read.history))
            });
            let is_needed = driver.idle(is_needed).await.unwrap_or(false);
            if !is_needed || clock.now() > self.cell.settle || *self.cancel.borrow() {
                return;
            }
            driver
                .run(probe.time_limit(self.cell.settle).boxed(), &mut self.cancel)
                .await;
        }
    }

    /// Runs the final reads, each round for at most `round_ns`. A server may still be catching up,
    /// so unanswered or incomplete reads are repeated for as long as `settle` allows.
    async fn final_reads(&mut self, driver: &mut Driver, round_ns: u64) {
        let Some(reads) = self
            .cell
            .workload
            .final_generator(&self.cell.workload_params, &self.generator_setup())
        else {
            return;
        };
        self.events.emit(CellEvent::Stage("final-reads"));
        let clock = Clock::start();
        loop {
            let before = driver.driven().ok;
            driver
                .run(reads.clone().time_limit(round_ns).boxed(), &mut self.cancel)
                .await;
            if clock.now() > self.cell.settle || *self.cancel.borrow() {
                break;
            }
            driver.write_down();
            let is_answered = driver.driven().ok > before;
            if is_answered && !driver.idle(self.lacks_something()).await {
                break;
            }
            driver.idle(tokio::time::sleep(CATCH_UP)).await;
        }
        self.done("final-reads");
    }

    /// Whether final reads lack what should be there, as far as the history is written.
    async fn lacks_something(&self) -> bool {
        let names = self.cell.checkers().into_iter();
        let names = names.filter(|name| checkers::needs(name, Situation::CaughtUp));
        let names: Vec<String> = names.map(str::to_owned).collect();
        lacks(&self.history_path(), &names).await
    }
}

/// Whether one of these checkers misses something in a history that is still being written.
async fn lacks(path: &Path, checkers: &[String]) -> bool {
    let (Ok(selected), Ok(read)) = (check::select(checkers), history::read_path(path)) else {
        return false;
    };
    let looked = tokio::task::spawn_blocking(move || {
        let budget = Budget::new(u64::MAX, Budget::DEFAULT_BYTES);
        // Asked themselves: a history without an end proves nothing to others.
        let mut found = selected
            .iter()
            .map(|checker| checker.check(&read.history, &budget));
        // A node that a host problem delayed needs the time most.
        found.any(|checked| {
            matches!(
                checked.verdict,
                Verdict::Invalid | Verdict::Unknown(Reason::Host(_))
            )
        })
    });
    looked.await.unwrap_or(false)
}

#[cfg(test)]
mod tests {
    use history::{Event, Header, HistoryWriter, Kind, Process};
    use serde_json::json;

    use super::*;

    #[tokio::test]
    async fn a_node_that_lags_is_seen_before_the_history_ends() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let header = Header::new("set", &[]).with_end();
        let mut writer = HistoryWriter::new(file.reopen().unwrap(), &header).unwrap();
        let mut call = |f: &str, node: &str, output: serde_json::Value| {
            for (kind, value) in [(Kind::Invoke, json!(1)), (Kind::Ok, output)] {
                let event = Event::new(1, Process::Number(0), kind, f, value).with_node(node);
                writer.append(&event).unwrap();
            }
            writer.flush().unwrap();
        };
        let checkers = ["lost-writes".to_owned()];
        call("add", "n1", json!(1));
        call("final-read", "n1", json!([1]));
        assert!(!lacks(file.path(), &checkers).await);
        call("final-read", "n2", json!([]));
        assert!(lacks(file.path(), &checkers).await);
        call("final-read", "n2", json!([1]));
        assert!(!lacks(file.path(), &checkers).await);
    }
}

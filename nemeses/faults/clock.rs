//! Clock skew: a process's wall clock jumps while its monotonic clocks are unaffected. Models a
//! manual date change or an NTP step.

use async_trait::async_trait;
use cluster::{ClockEvidence, Error as ClusterError, ProcessClock};
use futures_util::future::join_all;
use serde_json::Value;

use crate::clock_jumps::{
    self, DIRECTION, EVERY, OFFSET, configured_clock_offset_ns, describe_clock_offset,
    is_clock_error_tolerable,
};
use crate::effect::Effect;
use crate::evidence::{Evidence, Proof};
use crate::fault::{Fault, Mechanism};
use crate::injection::Injection;
use crate::processes::{
    PROCESS, ServiceError, combine_service_results, describe_processes, process_states_json,
};
use crate::strike::Strike;

const EVIDENCE: &str = "\
Each process must read a wall clock that is off by `offset`, and an unchanged monotonic clock. See
[Process clocks](#process-clocks).";

pub(super) static FAULT: Fault = Fault {
    name: "clock",
    about: "skews the wall clock of a service or client, and restores it later",
    evidence: EVIDENCE,
    params: &[PROCESS, OFFSET, DIRECTION, EVERY],
    default_target: "leader",
    random_targets: &["leader", "one", "minority", "all"],
    random_params: &[
        r#"{"direction":"back"}"#,
        r#"{"offset":"500ms"}"#,
        r#"{"offset":"1h"}"#,
        r#"{"offset":"10s","every":"500ms"}"#,
    ],
    requirements: &[],
    mechanism: Mechanism::Nodes {
        check: clock_jumps::check_strobe_interval,
        effect: |params| Effect::ClockMoved {
            ahead_ns: configured_clock_offset_ns(params),
        },
        arm: |strike| {
            let ahead_ns = configured_clock_offset_ns(strike.params());
            Box::new(ClockInjection {
                jump_ns: ahead_ns,
                offset_ns: ahead_ns,
                strike,
            })
        },
    },
};

/// Why the clocks of a service were not changed or verified.
#[derive(Debug, thiserror::Error)]
enum ClockError {
    #[error(transparent)]
    Cluster(ClusterError),
    #[error("no process is running")]
    NoProcess,
    #[error("{command} ({pid}) {mismatch}")]
    Mismatch {
        command: String,
        pid: i32,
        mismatch: ClockMismatch,
    },
}

/// How the clock of one process differs from its expected state.
#[derive(Debug, thiserror::Error)]
enum ClockMismatch {
    #[error("has an unpatched clock")]
    Unpatched,
    #[error("has no clock reading")]
    NoReading,
    #[error("is {}", describe_clock_offset(*.ahead_ns))]
    WrongOffset { ahead_ns: i64 },
    #[error("still has a patched clock")]
    StillPatched,
    #[error("is still {}", describe_clock_offset(*.ahead_ns))]
    StillSkewed { ahead_ns: i64 },
}

struct ClockInjection {
    strike: Strike,
    /// The configured offset from the true time.
    jump_ns: i64,
    /// The current offset, which alternates between `jump_ns` and 0 if the clock strobes.
    offset_ns: i64,
}

#[async_trait]
impl Injection for ClockInjection {
    fn strike(&self) -> &Strike {
        &self.strike
    }

    async fn install(&mut self) -> Proof {
        self.skew_clocks().await
    }

    async fn verify(&mut self) -> Proof {
        let installed = self.strike.cluster_changes();
        let read = self.strike.processes().iter().map(async |(node, process)| {
            let read = installed.read_process_clocks(node, process).await;
            self.check_service_skewed(node, process, read)
        });
        let read = join_all(read).await;
        combine_service_results(read, |done| self.describe_skew(done))
    }

    /// Alternates between skewed and true time, if `every` is set.
    async fn hold(&mut self, until_ns: Option<u64>) -> Proof {
        let mut last_ns = self.strike.now();
        while clock_jumps::wait_for_next_clock_jump(&self.strike, &mut last_ns, until_ns).await {
            self.offset_ns = self.jump_ns - self.offset_ns;
            self.skew_clocks().await?;
        }
        Ok(Evidence::says(String::new()))
    }

    async fn heal(&mut self) -> Proof {
        let installed = self.strike.cluster_changes();
        let healed = self.strike.processes().iter().map(async |(node, process)| {
            let healed = installed.restore_clock(node, process).await;
            check_clock_reading(node, process, healed, |_| Ok(()))
        });
        let healed = join_all(healed).await;
        combine_service_results(healed, |done| {
            format!("the clocks of {} were restored", describe_processes(done))
        })
    }

    async fn verify_healed(&mut self) -> Proof {
        let installed = self.strike.cluster_changes();
        let read = self.strike.processes().iter().map(async |(node, process)| {
            let read = installed.read_process_clocks(node, process).await;
            check_clock_reading(node, process, read, check_clock_restored)
        });
        let read = join_all(read).await;
        combine_service_results(read, |done| {
            format!("the clocks of {} are unpatched", describe_processes(done))
        })
    }
}

impl ClockInjection {
    /// Applies the current offset to all target processes.
    async fn skew_clocks(&self) -> Proof {
        let installed = self.strike.cluster_changes();
        let moved = self.strike.processes().iter().map(async |(node, process)| {
            let moved = installed.skew_clock(node, process, self.offset_ns).await;
            self.check_service_skewed(node, process, moved.map(Some))
        });
        let moved = join_all(moved).await;
        combine_service_results(moved, |done| self.describe_skew(done))
    }

    fn check_service_skewed(
        &self,
        node: &str,
        process: &str,
        evidence: Result<Option<ClockEvidence>, ClusterError>,
    ) -> Result<Value, ServiceError<ClockError>> {
        let facts = check_clock_reading(node, process, evidence, |clock| {
            self.check_clock_skewed(clock)
        })?;
        if facts["states"].as_array().is_some_and(Vec::is_empty) {
            Err(ServiceError::new(node, process, ClockError::NoProcess))
        } else {
            Ok(facts)
        }
    }

    fn check_clock_skewed(&self, clock: &ProcessClock) -> Result<(), ClockMismatch> {
        match clock.ahead_ns {
            _ if clock.own => Err(ClockMismatch::Unpatched),
            Some(ahead_ns)
                if is_clock_error_tolerable(ahead_ns - self.offset_ns, clock.within_ns) =>
            {
                Ok(())
            }
            Some(ahead_ns) => Err(ClockMismatch::WrongOffset { ahead_ns }),
            None => Err(ClockMismatch::NoReading),
        }
    }

    fn describe_skew(&self, done: &[Value]) -> String {
        let late: u64 = done.iter().filter_map(|facts| facts["late"].as_u64()).sum();
        let late = match late {
            0 => String::new(),
            late => format!("; {late} started during the fault"),
        };
        let offset = describe_clock_offset(self.offset_ns);
        format!(
            "the clocks of {} are {offset}{late}",
            describe_processes(done)
        )
    }
}

fn check_clock_restored(clock: &ProcessClock) -> Result<(), ClockMismatch> {
    match clock.ahead_ns {
        _ if !clock.own => Err(ClockMismatch::StillPatched),
        Some(ahead_ns) if !is_clock_error_tolerable(ahead_ns, clock.within_ns) => {
            Err(ClockMismatch::StillSkewed { ahead_ns })
        }
        _ => Ok(()),
    }
}

/// Checks each process clock of one service and returns the readings, or describes the first
/// mismatch. A service that is not running has no readings.
fn check_clock_reading(
    node: &str,
    process: &str,
    evidence: Result<Option<ClockEvidence>, ClusterError>,
    check: impl Fn(&ProcessClock) -> Result<(), ClockMismatch>,
) -> Result<Value, ServiceError<ClockError>> {
    let in_context = |cause| ServiceError::new(node, process, cause);
    let evidence = evidence.map_err(|error| in_context(ClockError::Cluster(error)))?;
    let Some(evidence) = evidence else {
        return Ok(process_states_json::<ProcessClock>(node, process, &[]));
    };
    for clock in &evidence.processes {
        check(clock).map_err(|mismatch| {
            in_context(ClockError::Mismatch {
                command: clock.process.command.clone(),
                pid: clock.process.pid,
                mismatch,
            })
        })?;
    }
    let mut facts = process_states_json(node, process, &evidence.processes);
    facts["late"] = evidence.late.into();
    Ok(facts)
}

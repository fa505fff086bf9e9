//! Machine-wide clock skew: the wall clock jumps, or all clocks drift. Models a manual date change,
//! an NTP step, a VM migration or a bad oscillator.

use std::collections::BTreeMap;

use async_trait::async_trait;
use cluster::{Error as ClusterError, MachineClock as ClockReading};
use futures_util::future::join_all;
use params::Param;
use serde_json::{Value, json};

use crate::clock_jumps::{
    self, DIRECTION, EVERY, configured_clock_offset_ns, describe_clock_offset,
    is_clock_error_tolerable, negate_if_direction_is_back,
};
use crate::effect::Effect;
use crate::evidence::{Evidence, Proof};
use crate::fault::{Fault, Mechanism};
use crate::injection::Injection;
use crate::param_kinds::{duration_param_kind, int_param_kind};
use crate::processes::combine_service_results;
use crate::strike::Strike;

const OFFSET: Param = Param {
    kind: duration_param_kind("1m", "0s"..="1000000000s"),
    ..clock_jumps::OFFSET
};

/// The clock drift in ppm. By default, checkers tolerate 500 ms of clock error over a lease; two
/// hosts with the maximum drift in opposite directions reach that after 50 s.
const DRIFT: Param = Param {
    name: "drift",
    kind: int_param_kind(0, 0..=5_000),
    about: "drift of all the host's clocks, including monotonic ones, in parts per million: \
        fast, or slow if the direction is `back`. With leases of more than 50 s, also \
        raise the workload's parameter `drift`, the clock error that the checkers tolerate",
};

const EVIDENCE: &str = "\
schism sets the clock with `adjtimex`, which also affects wall-clock kernel timers and file
timestamps, and verifies it against `CLOCK_MONOTONIC_RAW`. Stop NTP first, because a correction
fails verification. A node that loses contact with schism for ten seconds restores its clock.

Each node needs its own host, with `--backend vm` or `--machines`. The clock of the machine that
runs schism is never set.";

pub(super) static FAULT: Fault = Fault {
    name: "machine-clock",
    about: "makes the clock of a node's whole host jump, oscillate or drift, and restores it \
        later",
    evidence: EVIDENCE,
    params: &[OFFSET, DIRECTION, EVERY, DRIFT],
    default_target: "leader",
    random_targets: &["leader", "one", "minority", "all"],
    random_params: &[
        r#"{"direction":"back"}"#,
        r#"{"offset":"500ms"}"#,
        r#"{"offset":"1h"}"#,
        r#"{"offset":"10s","every":"500ms"}"#,
        r#"{"offset":"0s","drift":5000}"#,
        r#"{"offset":"0s","drift":5000,"direction":"back"}"#,
    ],
    requirements: &[],
    mechanism: Mechanism::Nodes {
        check: |params| {
            let jumps = params.duration_ns(OFFSET.name) > 0;
            let why = match (jumps, params.int(DRIFT.name) > 0) {
                (false, false) => "`offset` and `drift` are both zero, so the fault has no effect",
                (false, true) if params.duration_ns(EVERY.name) > 0 => {
                    "`every` requires a nonzero `offset`"
                }
                _ => return clock_jumps::check_strobe_interval(params),
            };
            Err(why.to_owned())
        },
        effect: |params| Effect::MachineClockMoved {
            ahead_ns: configured_clock_offset_ns(params),
        },
        arm: |strike| {
            let (params, jump_ns) = (strike.params(), configured_clock_offset_ns(strike.params()));
            Box::new(MachineClockInjection {
                jump_ns,
                offset_ns: jump_ns,
                fast_ppm: negate_if_direction_is_back(params, params.int(DRIFT.name)),
                set_ns: BTreeMap::new(),
                strike,
            })
        },
    },
};

/// Why the clock of a node's host was not changed or verified.
#[derive(Debug, thiserror::Error)]
enum HostClockError {
    #[error("the host of {node}: {error}")]
    Cluster { node: String, error: ClusterError },
    #[error("the host of {node}: its clock {mismatch}")]
    Mismatch {
        node: String,
        mismatch: ClockMismatch,
    },
}

/// How a host's clock differs from its expected state.
#[derive(Debug, thiserror::Error)]
enum ClockMismatch {
    #[error("drifts by {found_ppm} ppm, expected {expected_ppm} ppm")]
    WrongDrift { found_ppm: i64, expected_ppm: i64 },
    #[error("is {}", describe_clock_offset(*.ahead_ns))]
    WrongOffset { ahead_ns: i64 },
    #[error("is still {}", describe_clock_offset(*.ahead_ns))]
    StillSkewed { ahead_ns: i64 },
}

struct MachineClockInjection {
    strike: Strike,
    /// The configured offset from the true time.
    jump_ns: i64,
    /// The current offset, which alternates between `jump_ns` and 0 if the clock strobes.
    offset_ns: i64,
    fast_ppm: i64,
    /// When each node's clock was last set.
    set_ns: BTreeMap<String, u64>,
}

#[async_trait]
impl Injection for MachineClockInjection {
    fn strike(&self) -> &Strike {
        &self.strike
    }

    async fn install(&mut self) -> Proof {
        self.set_clocks().await
    }

    async fn verify(&mut self) -> Proof {
        let access = &self.strike.cluster_changes().access;
        let nodes = self.strike.nodes();
        let read = nodes.iter().map(async |node| {
            let read = access.machine_clock(node).await;
            check_clock_reading(node, read, |reading| self.check_clock_skewed(node, reading))
        });
        let read = join_all(read).await;
        combine_service_results(read, |done| self.describe_skew(done))
    }

    async fn hold(&mut self, until_ns: Option<u64>) -> Proof {
        let mut last_ns = self.strike.now();
        while clock_jumps::wait_for_next_clock_jump(&self.strike, &mut last_ns, until_ns).await {
            self.offset_ns = self.jump_ns - self.offset_ns;
            self.set_clocks().await?;
        }
        Ok(Evidence::says(String::new()))
    }

    async fn heal(&mut self) -> Proof {
        let installed = self.strike.cluster_changes();
        let nodes = self.strike.nodes();
        let healed = nodes.iter().map(async |node| {
            let healed = installed.heal_machine_clock(node).await;
            check_clock_reading(node, healed, |_| Ok(()))
        });
        let healed = join_all(healed).await;
        combine_service_results(healed, |done| {
            format!("clock restored: {}", describe_hosts(done))
        })
    }

    async fn verify_healed(&mut self) -> Proof {
        let access = &self.strike.cluster_changes().access;
        let nodes = self.strike.nodes();
        let read = nodes.iter().map(async |node| {
            let read = access.machine_clock(node).await;
            check_clock_reading(node, read, check_clock_restored)
        });
        let read = join_all(read).await;
        combine_service_results(read, |done| {
            format!("at the true time: {}", describe_hosts(done))
        })
    }
}

impl MachineClockInjection {
    /// Applies the current offset and drift to all target hosts.
    async fn set_clocks(&mut self) -> Proof {
        let installed = self.strike.cluster_changes();
        let nodes = self.strike.nodes();
        let (ahead_ns, fast_ppm) = (self.offset_ns, self.fast_ppm);
        let set = nodes
            .iter()
            .map(async |node| installed.set_machine_clock(node, ahead_ns, fast_ppm).await);
        let set = join_all(set).await;
        for (node, reading) in nodes.iter().zip(&set) {
            if let Ok(reading) = reading {
                self.set_ns.insert((*node).to_owned(), reading.at_ns);
            }
        }
        let set = nodes.iter().zip(set);
        let set = set.map(|(node, reading)| {
            check_clock_reading(node, reading, |reading| {
                self.check_clock_skewed(node, reading)
            })
        });
        combine_service_results(set, |done| self.describe_skew(done))
    }

    /// Checks that a clock has the expected offset and drift.
    fn check_clock_skewed(&self, node: &str, reading: &ClockReading) -> Result<(), ClockMismatch> {
        let set_ns = self.set_ns.get(node).copied().unwrap_or(reading.at_ns);
        let since_ns = reading.at_ns.saturating_sub(set_ns).cast_signed();
        let drifted_ns = since_ns / 1_000_000 * self.fast_ppm;
        if reading.fast_ppm != self.fast_ppm {
            return Err(ClockMismatch::WrongDrift {
                found_ppm: reading.fast_ppm,
                expected_ppm: self.fast_ppm,
            });
        }
        if is_clock_error_tolerable(
            reading.ahead_ns - self.offset_ns - drifted_ns,
            reading.within_ns,
        ) {
            Ok(())
        } else {
            Err(ClockMismatch::WrongOffset {
                ahead_ns: reading.ahead_ns,
            })
        }
    }

    fn describe_skew(&self, done: &[Value]) -> String {
        let drift = match self.fast_ppm {
            0 => String::new(),
            ppm => format!(" and drifting by {ppm} ppm"),
        };
        format!(
            "{}{drift}: {}",
            describe_clock_offset(self.offset_ns),
            describe_hosts(done)
        )
    }
}

fn check_clock_restored(reading: &ClockReading) -> Result<(), ClockMismatch> {
    if is_clock_error_tolerable(reading.ahead_ns, reading.within_ns) && reading.fast_ppm == 0 {
        Ok(())
    } else {
        Err(ClockMismatch::StillSkewed {
            ahead_ns: reading.ahead_ns,
        })
    }
}

/// Names the hosts of these readings, such as `the hosts of n1, n2`.
fn describe_hosts(done: &[Value]) -> String {
    let names: Vec<&str> = done.iter().filter_map(|one| one["node"].as_str()).collect();
    let plural = if names.len() == 1 { "" } else { "s" };
    format!("the host{plural} of {}", names.join(", "))
}

/// Checks a host clock and returns the reading, or describes the mismatch.
fn check_clock_reading(
    node: &str,
    reading: Result<ClockReading, ClusterError>,
    check: impl Fn(&ClockReading) -> Result<(), ClockMismatch>,
) -> Result<Value, HostClockError> {
    let reading = reading.map_err(|error| HostClockError::Cluster {
        node: node.to_owned(),
        error,
    })?;
    check(&reading).map_err(|mismatch| HostClockError::Mismatch {
        node: node.to_owned(),
        mismatch,
    })?;
    Ok(json!({ "node": node, "clock": reading }))
}

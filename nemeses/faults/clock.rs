//! Clock skew: a process's wall clock jumps while its monotonic clocks are unaffected. Models a
//! manual date change or an NTP step.

use async_trait::async_trait;
use cluster::{ClockEvidence, Error as ClusterError, ProcessClock};
use futures_util::future::join_all;
use params::{Param, Params};
use serde_json::Value;

use crate::effect::Effect;
use crate::error::Error;
use crate::evidence::{Evidence, Proof};
use crate::fault::{Fault, Injection};
use crate::jumps::{self, DIRECTION, EVERY, OFFSET, ahead_ns, is_near, relation};
use crate::processes::{PROCESS, count, facts, fold};
use crate::strike::Strike;
use crate::target::TargetKind;

pub(crate) struct Clock;

impl Fault for Clock {
    fn name(&self) -> &'static str {
        "clock"
    }

    fn about(&self) -> &'static str {
        "skews the wall clock of a service or client, and restores it later"
    }

    fn evidence(&self) -> &'static str {
        "The machine's clock is never set. Each process's vDSO clock functions are patched to add \
         the offset to wall-clock time, which briefly stops its threads. Each process then calls \
         them and the results are compared with the machine's clock: they must agree with each \
         other, and the monotonic clock must be unchanged. This is repeated before healing. It is \
         healed when every vDSO matches the kernel's byte for byte.\n\n\
         Monotonic clocks, kernel timers, file timestamps and system calls that bypass the vDSO \
         are unaffected. Forked children inherit the offset. Programs executed during the fault, \
         including restarted services, are patched within tens of milliseconds and counted in the \
         evidence. Requires x86_64 and ptrace permission."
    }

    fn params(&self) -> &'static [Param] {
        &[PROCESS, OFFSET, DIRECTION, EVERY]
    }

    fn target_kind(&self) -> TargetKind {
        TargetKind::Nodes
    }

    fn default_target(&self) -> &'static str {
        "leader"
    }

    fn random_targets(&self) -> &'static [&'static str] {
        &["leader", "one", "minority", "all"]
    }

    fn random_params(&self) -> &'static [&'static str] {
        &[
            r#"{"direction":"back"}"#,
            r#"{"offset":"500ms"}"#,
            r#"{"offset":"1h"}"#,
            r#"{"offset":"10s","every":"500ms"}"#,
        ]
    }

    fn effect(&self, params: &Params) -> Effect {
        Effect::ClockMoved {
            ahead_ns: ahead_ns(params),
        }
    }

    fn check(&self, params: &Params) -> Result<(), Error> {
        jumps::check(self.name(), params)
    }

    fn arm(&self, strike: Strike) -> Box<dyn Injection> {
        let ahead_ns = ahead_ns(strike.params());
        Box::new(ClockInjection {
            jump_ns: ahead_ns,
            now_ns: ahead_ns,
            strike,
        })
    }
}

/// One injection of [`Clock`].
struct ClockInjection {
    strike: Strike,
    /// Where the clocks jump to.
    jump_ns: i64,
    /// Where they should be now.
    now_ns: i64,
}

#[async_trait]
impl Injection for ClockInjection {
    fn strike(&self) -> &Strike {
        &self.strike
    }

    async fn install(&mut self) -> Proof {
        self.skew().await
    }

    async fn verify(&mut self) -> Proof {
        let installed = self.strike.installed();
        let read = self.strike.processes().iter().map(async |(node, process)| {
            let read = installed.clocks(node, process).await;
            self.check_moved(node, process, read)
        });
        let read = join_all(read).await;
        fold(read, |done| self.says(done))
    }

    /// Lets the clocks jump there and back, if they should.
    async fn hold(&mut self, until_ns: Option<u64>) -> Proof {
        let mut last_ns = self.strike.now();
        while jumps::next(&self.strike, &mut last_ns, until_ns).await {
            self.now_ns = self.jump_ns - self.now_ns;
            self.skew().await?;
        }
        Ok(Evidence::says(String::new()))
    }

    async fn heal(&mut self) -> Proof {
        let installed = self.strike.installed();
        let healed = self.strike.processes().iter().map(async |(node, process)| {
            let healed = installed.unskew(node, process).await;
            check(node, process, healed, |_| Ok(()))
        });
        let healed = join_all(healed).await;
        fold(healed, |done| {
            format!("the clocks of {} were restored", count(done))
        })
    }

    async fn verify_healed(&mut self) -> Proof {
        let installed = self.strike.installed();
        let read = self.strike.processes().iter().map(async |(node, process)| {
            let read = installed.clocks(node, process).await;
            check(node, process, read, is_true)
        });
        let read = join_all(read).await;
        fold(read, |done| {
            format!("the clocks of {} are unpatched", count(done))
        })
    }
}

impl ClockInjection {
    /// Moves all clocks to where they should be now.
    async fn skew(&self) -> Proof {
        let installed = self.strike.installed();
        let moved = self.strike.processes().iter().map(async |(node, process)| {
            let moved = installed.skew(node, process, self.now_ns).await;
            self.check_moved(node, process, moved.map(Some))
        });
        let moved = join_all(moved).await;
        fold(moved, |done| self.says(done))
    }

    fn check_moved(
        &self,
        node: &str,
        process: &str,
        evidence: Result<Option<ClockEvidence>, ClusterError>,
    ) -> Result<Value, String> {
        let facts = check(node, process, evidence, |clock| self.is_moved(clock))?;
        match facts["states"].as_array().is_some_and(Vec::is_empty) {
            true => Err(format!("{process} on {node}: no process is running")),
            false => Ok(facts),
        }
    }

    fn is_moved(&self, clock: &ProcessClock) -> Result<(), String> {
        match clock.ahead_ns {
            _ if clock.own => Err("has an unpatched clock".to_owned()),
            Some(ahead_ns) if is_near(ahead_ns - self.now_ns, clock.within_ns) => Ok(()),
            Some(ahead_ns) => Err(format!("is {}", relation(ahead_ns))),
            None => Err("has no clock reading".to_owned()),
        }
    }

    fn says(&self, done: &[Value]) -> String {
        let late: u64 = done.iter().filter_map(|facts| facts["late"].as_u64()).sum();
        let late = match late {
            0 => String::new(),
            late => format!("; {late} started during the fault"),
        };
        let relation = relation(self.now_ns);
        format!("the clocks of {} are {relation}{late}", count(done))
    }
}

fn is_true(clock: &ProcessClock) -> Result<(), String> {
    match clock.ahead_ns {
        _ if !clock.own => Err("still has a patched clock".to_owned()),
        Some(ahead_ns) if !is_near(ahead_ns, clock.within_ns) => {
            Err(format!("is still {}", relation(ahead_ns)))
        }
        _ => Ok(()),
    }
}

/// The clocks of one service as facts; against, if one of them is not as it should be. A service
/// that is gone has none.
fn check(
    node: &str,
    process: &str,
    evidence: Result<Option<ClockEvidence>, ClusterError>,
    check: impl Fn(&ProcessClock) -> Result<(), String>,
) -> Result<Value, String> {
    let of = |what: String| format!("{process} on {node}: {what}");
    let evidence = evidence.map_err(|error| of(error.to_string()))?;
    let Some(evidence) = evidence else {
        return Ok(facts::<ProcessClock>(node, process, &[]));
    };
    for clock in &evidence.processes {
        check(clock).map_err(|what| {
            let process = &clock.process;
            of(format!("{} ({}) {what}", process.command, process.pid))
        })?;
    }
    let mut facts = facts(node, process, &evidence.processes);
    facts["late"] = evidence.late.into();
    Ok(facts)
}

//! Shared by process faults: process selection, evidence, and stopping and restarting services.

use std::slice;
use std::time::Duration;

use cluster::{ProcessState, service_and_program};
use futures_util::future::join_all;
use params::{Param, ParamKind};
use serde::Serialize;
use serde_json::{Value, json};

use crate::evidence::{Evidence, Proof};
use crate::installed::any_is_left;
use crate::strike::Strike;

/// Which of a node's processes are hit.
pub(crate) const PROCESS: Param = Param {
    name: "process",
    kind: ParamKind::Text(""),
    about: "the service or client program to target on the node; empty for all",
};

/// Which program among those of a service.
pub(crate) const COMMAND: Param = Param {
    name: "command",
    kind: ParamKind::Text(""),
    about: "target only this program of a service, named as in `ps -o comm`; empty for all",
};

/// A service and its processes as they were seen.
pub(crate) fn facts<T: Serialize>(node: &str, process: &str, states: &[T]) -> Value {
    json!({ "node": node, "process": process, "states": states })
}

/// One proof out of what was done to each service: against, if one of them failed.
pub(crate) fn fold(
    parts: impl IntoIterator<Item = Result<Value, String>>,
    says: impl FnOnce(&[Value]) -> String,
) -> Proof {
    let (mut done, mut failed) = (Vec::new(), Vec::new());
    for part in parts {
        match part {
            Ok(facts) => done.push(facts),
            Err(why) => failed.push(why),
        }
    }
    if failed.is_empty() {
        let says = says(&done);
        Ok(Evidence::new(says, Value::Array(done)))
    } else {
        Err(Evidence::new(failed.join("; "), Value::Array(done)))
    }
}

/// How many processes of which nodes are in these facts: `3 processes on n1, n2`.
pub(crate) fn count(facts: &[Value]) -> String {
    let states = |facts: &Value| facts["states"].as_array().map_or(0, Vec::len);
    let processes: usize = facts.iter().map(states).sum();
    let mut nodes: Vec<&str> = facts
        .iter()
        .filter_map(|facts| facts["node"].as_str())
        .collect();
    nodes.dedup();
    let plural = if processes == 1 {
        "process"
    } else {
        "processes"
    };
    format!("{processes} {plural} on {}", nodes.join(", "))
}

/// The services and clients that one injection terminates and may later restart.
pub(crate) struct Termination {
    pub(crate) strike: Strike,
    /// Whether they are started again; else they stay down.
    restarted: bool,
    /// What each of them was before.
    before: Vec<Vec<ProcessState>>,
}

impl Termination {
    pub(crate) fn new(strike: Strike, restarted: bool) -> Termination {
        Termination {
            before: vec![Vec::new(); strike.processes().len()],
            restarted,
            strike,
        }
    }

    /// Ends all of them with a signal, and waits until their processes are gone. Those that are
    /// still there after `grace` are killed, which speaks against the fault.
    pub(crate) async fn end(&mut self, signal: i32, grace: Duration) -> Proof {
        let (installed, restarted) = (self.strike.installed(), self.restarted);
        let ended = self.strike.processes().iter().map(async |(node, process)| {
            let ended = installed.end(node, process, signal, grace, restarted).await;
            ended.map_err(|error| format!("{process} on {node}: {error}"))
        });
        let ended = join_all(ended).await;
        let mut parts = Vec::new();
        let all = ended.into_iter().zip(self.strike.processes());
        for (before, (ended, (node, process))) in self.before.iter_mut().zip(all) {
            parts.push(ended.and_then(|ended| {
                let of = |what: String| Err(format!("{process} on {node}: {what}"));
                let (gone, by) = (ended.gone, ended.signal);
                let seen = facts(node, process, &ended.processes);
                *before = ended.processes;
                match gone {
                    true if by == signal => Ok(seen),
                    true => of(format!("did not exit within {grace:?} and was killed")),
                    false => of("some processes are still running".to_owned()),
                }
            }));
        }
        fold(parts, |done| format!("{} terminated", count(done)))
    }

    /// Looks whether nothing of them runs, and nobody brought them back.
    pub(crate) async fn prove_gone(&self) -> Proof {
        let installed = self.strike.installed();
        let all = self.strike.processes().iter().zip(&self.before);
        let living = all.map(async |((node, process), before)| {
            let of = |what: String| format!("{process} on {node}: {what}");
            let living = installed.living(node, process).await;
            let mut living = living.map_err(|error| of(error.to_string()))?;
            if service_and_program(process).1.is_some() {
                // Whoever started a part of a service may start it again: that is how it is built.
                living.retain(|process| any_is_left(slice::from_ref(process), before));
            }
            match living.first() {
                Some(alive) => Err(of(format!("{} ({}) is alive", alive.command, alive.pid))),
                None => Ok(json!({ "node": node, "process": process, "living": 0 })),
            }
        });
        let living: Vec<Result<_, String>> = join_all(living).await;
        fold(living, |_| {
            let ended: usize = self.before.iter().map(Vec::len).sum();
            format!("all {ended} processes exited")
        })
    }

    /// Starts them again, if they are to be.
    pub(crate) async fn start(&self) -> Proof {
        if !self.restarted {
            return Ok(Evidence::says("not restarted, as configured".to_owned()));
        }
        let installed = self.strike.installed();
        let started = self.strike.processes().iter().map(async |(node, process)| {
            let started = installed.restart(node, process).await;
            let started = started.map_err(|error| format!("{process} on {node}: {error}"))?;
            Ok(json!({ "node": node, "process": process, "started": started }))
        });
        let started: Vec<Result<_, String>> = join_all(started).await;
        fold(started, |done| {
            let started = done.iter().filter(|service| service["started"] == true);
            format!("{} services started", started.count())
        })
    }

    /// Looks whether they run, as other processes than before.
    pub(crate) async fn prove_started(&self) -> Proof {
        if !self.restarted {
            return Ok(Evidence::says("not restarted, as configured".to_owned()));
        }
        let installed = self.strike.installed();
        let mut parts = Vec::new();
        for ((node, process), before) in self.strike.processes().iter().zip(&self.before) {
            let of = |what: &str| format!("{process} on {node}: {what}");
            // A start script may take a while to reach the program that was killed.
            let (service, _) = service_and_program(process);
            let may_exit = self
                .strike
                .deployment
                .as_ref()
                .is_some_and(|system| system.may_exit(node, service));
            parts.push(match installed.living(node, service).await {
                Err(error) => Err(of(&error.to_string())),
                Ok(now) if now.is_empty() && !may_exit => {
                    self.strike.blame_system();
                    Err(of("exited immediately after starting"))
                }
                Ok(now) if any_is_left(before, &now) => Err(of("an old process is still running")),
                Ok(now) => Ok(facts(node, process, &now)),
            });
        }
        fold(parts, |done| format!("{}, all new", count(done)))
    }
}

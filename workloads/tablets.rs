//! `tablets`: an elected master assigns tablets to servers, which hold one lease for each.

mod server;

use history::Access;
use params::{Param, ParamKind, Params};
use serde_json::json;

use crate::client_checks::{ClientChecks, leases};
use crate::clients::{self, CLIENTS, ROUTE_ANY, Route, usize_param};
use crate::error::Error;
use crate::generator::{Context, Generator, Next, Outcome, Update};
use crate::holder::settings::{
    self, BACKOFF, DRIFT, HANDOVERS, HOLDER, NOTICE_BOUND, TTL, UNTIL_HANDOVER,
};
use crate::holder::{self, Holders};
use crate::random::{Random, Seed};
use crate::spec::{WorkloadSpec, duration_param_kind, int_param_kind};
use crate::workload::{HOLDER_KEY, Setup};
use server::TabletServer;

const KEY_PREFIX: &str = "M";
/// The maximum number of tablets in one assignment.
const BATCH_MAX: usize = 100;

const PARAMS: &[Param] = &[
    CLIENTS,
    Param {
        name: "processes",
        kind: int_param_kind(5, 2..=64),
        about: "threads in each client process. One is a candidate for master, and the others \
            are tablet servers. If there is only one client node, it gets a second \
            candidate",
    },
    ROUTE_ANY,
    Param {
        name: "tablets",
        kind: int_param_kind(100, 1..=100_000),
        about: "tablets, each with its own lease",
    },
    Param {
        name: "tablet-ttl",
        kind: duration_param_kind("0s", "0s"..="1h"),
        about: "lease duration of a tablet; 0s is 10 ms times `tablets`, and at least `ttl`",
    },
    Param {
        about: "lease duration of the master",
        ..TTL
    },
    Param {
        kind: ParamKind::Choice(&["fenced", "naive", "deadline", settings::ADVISORY]),
        ..HOLDER
    },
    Param {
        about: "times at which the master resigns, such as \"500ms,9s\". The entry \
            `after-faults` means one second after each fault ends. By default, the master \
            resigns once before the faults and once after them",
        ..HANDOVERS
    },
    BACKOFF,
    DRIFT,
    NOTICE_BOUND,
];

fn holder_params(params: &Params) -> Params {
    settings::with_holder_defaults(params, &json!({ "writes-per-hold": UNTIL_HANDOVER }))
}

fn tablet_ttl_ms(params: &Params) -> u64 {
    match params.duration_ns("tablet-ttl") {
        0 => params.duration_ms("ttl").max(10 * params.int("tablets")),
        _ => params.duration_ms("tablet-ttl"),
    }
}

const DETAILS: &str = r#"The master and the tablet servers are client threads. They need the functions of
[`lock`](workloads.md#lock), and must be able to hold several locks each.

**The master**, which is the fault target `holder`, holds the lock `M0`. Every 50 ms, it assigns up
to 100 tablets that are new or whose server has been unresponsive for `tablet-ttl`, or else moves a
random tablet. An assignment is a `put` of `{"v","token","tablets","server"}` that the protected
resource accepts.

**A tablet server** holds one lock per tablet: `T0`, `T1` and so on. It releases a moved tablet once
the new server has been refused, or its own renewal is due.

A run is inconclusive unless every tablet was acquired, so raise `time-limit` for thousands of
tablets.
"#;

pub(crate) static WORKLOAD: WorkloadSpec = WorkloadSpec {
    name: "tablets",
    about: "An elected master assigns tablets (shards of data) to tablet servers, which hold a \
        lease for each; detects tablets with two owners, and assignments that are accepted \
        from a deposed master.",
    details: DETAILS,
    params: PARAMS,
    validate: validate_params,
    functions: |_| holder::FUNCTIONS.to_vec(),
    declaration: |params| {
        holder::declaration(params)
            .steady(Access::Resource, &["put"])
            .steady(Access::Write, &["renew"])
            .tunable(&["processes", "tablets", "tablet-ttl"])
            .promise(&["holder", "notice-bound"])
    },
    client_checks: Some(client_checks),
    checkers: |params| holder::checkers(&holder_params(params)),
    header_params: |params| {
        let mut header = holder::header_params(&holder_params(params));
        header.insert("tablets".to_owned(), params.int("tablets").into());
        header.insert(HOLDER_KEY.to_owned(), format!("{KEY_PREFIX}0").into());
        header
    },
    placement: |params| {
        let mut placement = clients::placement(params);
        // Without a second candidate, the master could never be replaced.
        placement.processes_per_node += usize::from(placement.client_nodes == 1);
        placement
    },
    vault: Some(|params| holder::protected_resource_config(&holder_params(params))),
    generator: |params, setup| TabletCluster::new(params, setup).boxed(),
    final_generator: Some(|params, _| {
        holder::final_reads(&holder_params(params), KEY_PREFIX).boxed()
    }),
    recovery_probe: Some(|params| {
        holder::recovery_probe(&holder_params(params), KEY_PREFIX).boxed()
    }),
};

fn validate_params(params: &Params) -> Result<(), Error> {
    if tablet_ttl_ms(params) < params.duration_ms("ttl") {
        let reason = "must be at least `ttl`, or 0s for the default".to_owned();
        return Err(Error::Param {
            name: "tablet-ttl",
            reason,
        });
    }
    holder::validate_params(&holder_params(params))
}

fn client_checks() -> ClientChecks {
    use leases::{
        acquire_request, check_grant, check_grant_has_higher_token, release_request, renew_request,
    };
    leases::lease_client_checks(vec![
        acquire_request().check("acquire", check_grant),
        acquire_request()
            .key("y")
            .check("acquire a second lock", check_grant),
        renew_request().check("renew the first of two locks", check_grant),
        release_request().check("release the first of two locks", check_grant),
        renew_request()
            .key("y")
            .check("renew the remaining lock", check_grant),
        acquire_request()
            .by(2)
            .key("y")
            .fails("acquire a held lock"),
        acquire_request()
            .by(2)
            .check("acquire a released lock", check_grant_has_higher_token),
    ])
}

/// The generator of the `tablets` workload: the first threads are candidates for master, and the
/// others are tablet servers.
#[derive(Debug, Clone)]
struct TabletCluster {
    masters: Holders,
    /// The assignment that each candidate proposed last.
    assignments: Vec<Assignment>,
    servers: Vec<TabletServer>,
    tablets: usize,
    /// The server of each tablet that has been assigned.
    assignees: Vec<usize>,
    random: Random,
    /// The tablet to reassign next if every tablet already has a responsive server.
    next_move: usize,
    /// The index of the first server to consider for the next assignment.
    next_server: usize,
    proposed: usize,
}

#[derive(Debug, Clone, Default)]
struct Assignment {
    tablets: Vec<usize>,
    server: usize,
}

impl TabletCluster {
    fn new(params: &Params, setup: &Setup) -> TabletCluster {
        let masters = setup.threads.div_ceil(usize_param(params, "processes"));
        let server = |thread| {
            let node = Route::new(params, setup).server_for_thread(thread);
            TabletServer::new(
                thread,
                node,
                tablet_ttl_ms(params),
                params.duration_ns("backoff"),
            )
        };
        let candidates = Setup {
            threads: masters,
            ..setup.clone()
        };
        TabletCluster {
            masters: Holders::new(&holder_params(params), &candidates, KEY_PREFIX),
            assignments: vec![Assignment::default(); masters],
            servers: (masters..setup.threads).map(server).collect(),
            tablets: usize_param(params, "tablets"),
            assignees: Vec::new(),
            random: Seed::new(setup.seed).named("tablets").stream(),
            next_move: 0,
            next_server: 0,
            proposed: 0,
        }
    }

    fn next_tablet_assignment(&self, now: u64) -> Assignment {
        let count = self.servers.len();
        let down = self.servers.iter().filter(|server| server.is_down(now));
        let unserved = (self.assignees.len()..self.tablets)
            .chain(down.flat_map(TabletServer::assigned_tablets));
        let batch = self.tablets.div_ceil(count).min(BATCH_MAX);
        let mut tablets: Vec<usize> = unserved.take(batch).collect();
        if tablets.is_empty() {
            tablets.push(self.next_move);
        }
        let current = self.assignees.get(tablets[0]);
        let server = (0..count)
            .map(|offset| (self.next_server + offset) % count)
            .find(|server| Some(server) != current && !self.servers[*server].is_down(now))
            .unwrap_or(self.next_server);
        Assignment { tablets, server }
    }

    fn apply_tablet_assignment(&mut self, master: usize, now: u64) {
        let Assignment { tablets, server } = std::mem::take(&mut self.assignments[master]);
        for tablet in tablets {
            match self.assignees.get_mut(tablet) {
                Some(assignee) => {
                    self.servers[std::mem::replace(assignee, server)].unassign(tablet)
                }
                // New tablets are assigned in order.
                None => self.assignees.push(server),
            }
            self.servers[server].assign(tablet, now);
        }
        self.next_server = (server + 1) % self.servers.len();
        self.next_move = self.random.below(self.tablets as u64) as usize;
    }
}

impl Generator for TabletCluster {
    fn next(&mut self, context: &Context) -> Next {
        let until = match self.masters.next(context) {
            Next::Op { at, mut op } if at <= context.time => {
                if op.f == "put" {
                    let assignment = self.next_tablet_assignment(at);
                    op.value["tablets"] = json!(assignment.tablets);
                    op.value["server"] = self.servers[assignment.server].thread.into();
                    self.assignments[op.thread] = assignment;
                }
                self.proposed = op.thread;
                return Next::Op { at, op };
            }
            Next::Op { at, .. } => at,
            Next::Pending { .. } | Next::Done => u64::MAX,
        };
        let free = self
            .servers
            .iter()
            .filter(|server| context.free.contains(server.thread));
        let due = free.filter_map(|server| Some((server.next_due_operation()?, server)));
        match due.min_by_key(|&(due, _)| due) {
            Some(((at, tablet), server)) if at < until => {
                self.proposed = server.thread;
                Next::Op {
                    at: at.max(context.time),
                    op: server.lease_invocation(tablet),
                }
            }
            _ => Next::Pending { until },
        }
    }

    fn accept(&mut self) {
        match self.proposed.checked_sub(self.assignments.len()) {
            Some(server) => self.servers[server].start_due_operation(),
            None => self.masters.accept(),
        }
    }

    fn update(&mut self, update: &Update<'_>) {
        let Some(server) = update.thread.checked_sub(self.assignments.len()) else {
            if update.f == "put" && update.outcome == Outcome::Ok {
                self.apply_tablet_assignment(update.thread, update.time);
            }
            return self.masters.update(update);
        };
        if let Some(refused) = self.servers[server].handle_update(update) {
            for server in &mut self.servers {
                server.release_if_reassigned(refused, update.time);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::simulate::{Completion, simulate};
    use crate::workload::Workload;

    use params::SECOND;

    /// Simulates a correct lock service, and returns its grants of tablet leases as (time, thread,
    /// key). The server on thread 3 hangs after two seconds.
    fn simulate_lease_grants(assignments: Outcome) -> Vec<(u64, usize, String)> {
        let params = Params::resolve(PARAMS, []).unwrap();
        let setup = Setup::with_servers(0, 15, 1);
        let (mut expiries, mut grants) = (BTreeMap::new(), Vec::new());
        let generator = WORKLOAD.generator(&params, &setup);
        simulate(generator, 15, 8 * SECOND, |now, op| {
            let key = op.key.as_str().unwrap().to_owned();
            let expiry = expiries.entry(key.clone()).or_insert(0);
            match op.f {
                _ if op.thread == 3 && now > 2 * SECOND => {
                    return Completion::after(60 * SECOND, Outcome::Info);
                }
                "put" | "get" => return Completion::after(1_000, assignments),
                "acquire" if *expiry > now => {
                    return Completion::after(1_000, Outcome::Fail).error("held");
                }
                "release" => *expiry = 0,
                _ => *expiry = now + 3 * SECOND,
            }
            if op.f == "acquire" && key != "M0" {
                grants.push((now, op.thread, key));
            }
            Completion::after(1_000, Outcome::Ok)
        });
        grants
    }

    #[test]
    fn all_tablets_are_leased_and_reassigned_from_a_hung_server() {
        let grants = simulate_lease_grants(Outcome::Ok);
        assert!(grants.iter().any(|grant| grant.1 == 3));
        assert!(grants.iter().any(|grant| grant.0 > 7 * SECOND));
        let owners: BTreeMap<_, _> = grants
            .iter()
            .map(|(_, thread, key)| (key, *thread))
            .collect();
        assert_eq!(owners.len(), 100);
        assert!(owners.values().all(|&thread| thread > 3));
    }

    #[test]
    fn a_refused_assignment_has_no_effect() {
        assert!(simulate_lease_grants(Outcome::Fail).is_empty());
    }
}

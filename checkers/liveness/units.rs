//! The units whose gaps are measured: the system, and each group, function, server, key and client.

use std::collections::BTreeMap;
use std::fmt;

use analysis::error_codes::is_unexplained_refusal;
use analysis::groups::GroupNames;
use history::{Access, History, Keys, Op, ValueRef};
use rustc_hash::FxHashMap;
use verdict::Subject;

use crate::params::SECOND;
use crate::probes::{self, Probe};
use crate::requests::{Reply, Request, Requests};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum Key<'h> {
    Number(u64),
    Text(&'h str),
}

/// The part of the system that a unit is about, from the widest to the narrowest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) enum Scope<'h> {
    Anywhere,
    Group(&'h str),
    Server(&'h str),
    Key(Key<'h>),
    /// One thread, with its node.
    Client(&'h str, u32),
}

pub(crate) struct Unit<'a, 'h> {
    pub(crate) scope: Scope<'h>,
    /// The function, or a word for all of the unit's requests.
    name: String,
    /// Whether only the leader has to serve it. Otherwise every ready server must serve or redirect.
    pub(crate) needs_leader: bool,
    pub(crate) is_steady: bool,
    /// False if its requests go to the protected resource.
    pub(crate) targets_system: bool,
    /// In order of invocation.
    pub(crate) requests: Vec<&'a Request<'h>>,
    /// The probe writes that count beside its requests.
    pub(crate) probes: Vec<Probe<'h>>,
}

impl<'a, 'h> Unit<'a, 'h> {
    /// Writes, with the reads that block them.
    pub(crate) fn of_writes(
        name: &str,
        scope: Scope<'h>,
        requests: impl IntoIterator<Item = &'a Request<'h>>,
    ) -> Unit<'a, 'h> {
        let sent = requests.into_iter().filter(|it| it.reply != Reply::NotSent);
        Unit {
            scope,
            name: name.to_owned(),
            needs_leader: true,
            is_steady: true,
            targets_system: true,
            requests: sent.filter(|it| it.is_write || it.blocks_write).collect(),
            probes: Vec::new(),
        }
    }

    /// These writes together with the run's probe writes, if any of those succeeded.
    pub(crate) fn with_probes(&self, history: &'h History) -> Option<Unit<'a, 'h>> {
        let probes = Probe::all(history, self.scope);
        probes.iter().any(|it| it.error.is_none()).then(|| Unit {
            probes,
            ..Unit::of_writes(&self.name, self.scope, self.requests.iter().copied())
        })
    }

    /// Each declared function in each scope, and each client, the widest scope first.
    pub(crate) fn parts(
        history: &'h History,
        keys: Keys,
        requests: &'a Requests<'h>,
    ) -> Vec<Unit<'a, 'h>> {
        let (groups, mut units) = (GroupNames::of(history), FxHashMap::default());
        for it in requests
            .all
            .iter()
            .filter(|it| it.reply != Reply::NotSent || it.is_blocked())
        {
            let (op, function) = (it.op, it.op.invoke.f_id() as usize);
            // Some functions block until notified.
            let is_on_time = op.completion.is_none()
                && !it.gave_up
                && it.end - it.start < SECOND.max(requests.latencies[function].saturating_mul(2));
            let Some(declared) = requests.declared[function].filter(|_| !is_on_time) else {
                continue;
            };
            let targets_system = declared.access != Access::Resource;
            let client = requests.clients[it.thread as usize].filter(|_| targets_system);
            let scopes = [
                Some(Scope::Anywhere),
                groups.group_of(op).map(Scope::Group),
                op.invoke
                    .node()
                    .filter(|_| targets_system)
                    .map(Scope::Server),
                accessed_key(keys, op).map(Scope::Key),
                client.map(|node| Scope::Client(node, it.thread)),
            ];
            let writes =
                (declared.access == Access::Transaction).then(|| declared.writes(op.input()));
            for scope in scopes.into_iter().flatten() {
                let kind = (!matches!(scope, Scope::Client(..))).then_some((function, writes));
                let unit = units.entry((scope, kind)).or_insert_with(|| Unit {
                    scope,
                    name: match kind {
                        None => "request".to_owned(),
                        Some((_, None)) => op.f().to_owned(),
                        Some((_, Some(true))) => format!("writing {}", op.f()),
                        Some((_, Some(false))) => format!("read-only {}", op.f()),
                    },
                    needs_leader: false,
                    is_steady: declared.steady
                        && !(keys == Keys::Transient && matches!(scope, Scope::Key(_))),
                    targets_system,
                    requests: Vec::new(),
                    probes: Vec::new(),
                });
                unit.requests.push(it);
            }
        }
        let sorted = BTreeMap::from_iter(
            units
                .into_values()
                .map(|it| ((it.scope, it.name.clone()), it)),
        );
        sorted.into_values().collect()
    }

    /// Whether a request ends a gap. A redirect shows that its server and its client work.
    pub(crate) fn is_served_by(&self, request: &Request<'_>) -> bool {
        match request.reply {
            Reply::Served => request.is_write || !self.needs_leader,
            Reply::Redirected => matches!(self.scope, Scope::Server(_) | Scope::Client(..)),
            _ => false,
        }
    }

    /// When its gaps ended, in order.
    pub(crate) fn service_times(&self) -> Vec<u64> {
        if !self.probes.is_empty() {
            let services = probes::services(self, &self.probes);
            return services.into_iter().map(|it| it.0).collect();
        }
        let served = self.requests.iter().filter(|it| self.is_served_by(it));
        let mut times = Vec::from_iter(served.map(|it| it.end));
        times.sort_unstable();
        times
    }

    /// Its last served request up to this time.
    pub(crate) fn last_served(&self, time: u64) -> Option<&'a Request<'h>> {
        let served = self
            .requests
            .iter()
            .copied()
            .filter(|it| self.is_served_by(it) && it.end <= time);
        served.max_by_key(|it| it.end)
    }

    /// Its requests that overlap this time.
    pub(crate) fn requests_in(&self, from: u64, to: u64) -> Vec<&'a Request<'h>> {
        Vec::from_iter(
            self.requests
                .iter()
                .copied()
                .filter(|it| it.end > from && it.start <= to),
        )
    }

    pub(crate) fn subject(&self) -> Subject {
        match self.scope {
            Scope::Anywhere => Subject::Function(self.requests[0].op.f().to_owned()),
            Scope::Group(group) => Subject::Group(group.to_owned()),
            Scope::Server(server) => Subject::Node(server.to_owned()),
            Scope::Key(Key::Number(key)) => Subject::Key(key.to_string()),
            Scope::Key(Key::Text(key)) => Subject::Key(key.to_owned()),
            Scope::Client(node, _) => Subject::Client(node.to_owned()),
        }
    }
}

impl fmt::Display for Unit<'_, '_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)?;
        match self.scope {
            Scope::Anywhere => Ok(()),
            Scope::Group(group) => write!(f, " in group {group}"),
            Scope::Server(server) => write!(f, " at {server}"),
            Scope::Key(Key::Number(key)) => write!(f, " on key {key}"),
            Scope::Key(Key::Text(key)) => write!(f, " on key {key}"),
            Scope::Client(node, _) => write!(f, " of a thread on {node}"),
        }
    }
}

fn accessed_key(keys: Keys, op: Op<'_>) -> Option<Key<'_>> {
    let key: ValueRef<'_> = match keys {
        Keys::Key => op.invoke.key()?,
        // A program may keep asking for a key that is, for example, sold out.
        Keys::Transient if !is_unexplained_refusal(&op) => op.invoke.key()?,
        Keys::FirstStep => op.invoke.value().as_list()?.next()?.as_list()?.nth(1)?,
        _ => return None,
    };
    key.as_u64()
        .map(Key::Number)
        .or(key.as_str().map(Key::Text))
}

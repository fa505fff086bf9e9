//! Checks the four session guarantees as constraints on the write order of each key.
//!
//! All servers agree on one order of a key's writes (consistent ordering in Terry et al.), which
//! the history does not record. A read returns the latest write visible to it in that order. So if
//! `a` must be visible to a read that returns `b`, then `a` precedes `b`. Each guarantee is a set
//! of such constraints, and holds if and only if some order satisfies them all:
//!
//! ```text
//! read your writes       a session wrote a, and then read b              a before b
//! monotonic reads        a session read a, and then b                    a before b
//! monotonic writes       a session wrote a, and then b                   a before b
//! writes follow reads    a session read a, and then wrote b              a before b
//! ```
//!
//! The last two do not constrain reads, so on their own they cannot be violated. They are checked
//! against the order that sessions observe, assuming monotonic reads.

mod counterexample;

use history::{History, HistoryBuilder, Kind, Meaning, NONE};
use verdict::params::{Param, Takes};

use crate::registers::accesses::{self, Access, INITIAL, Registers};
use crate::registers::constraints::{Before, Constraints};
use crate::registry::property::metrics;
use crate::ties::{self, Ties};
use crate::words::{self, Story};
use crate::{
    Budget, CheckResult, Checker, Evidence, Exhausted, Metric, Reason, Subject, Violation,
};
use analysis::unknown::not_applicable;

/// The parameter that says which order of writes may be assumed.
pub(crate) const WRITE_ORDER: Param = Param {
    name: "write_order",
    takes: Takes::Word(&["session", "realtime", "any"]),
    default: "session",
    about: "the assumed write order. `session`: writes follow session order, and a cas follows the \
            write it replaced; `realtime`: also, a write acknowledged before another is invoked \
            precedes it; `any`: no assumption",
};

/// The parameters of the guarantees that depend on the order of writes.
pub(crate) const PARAMS_WITH_ORDER: &[Param] = &[
    WRITE_ORDER,
    accesses::PARAMS[0],
    accesses::PARAMS[1],
    accesses::PARAMS[2],
    accesses::PARAMS[3],
    accesses::PARAMS[4],
    accesses::PARAMS[5],
    ties::TIES,
    ties::CLOCK_ERROR,
];

/// The counts of all four session guarantees.
pub(crate) const COUNTS: &[Metric] = metrics! {
    number "keys": "registers read or written",
    number "sessions": "sessions that read or wrote",
    number "reads": "reads checked",
    number "values_read": "reads that returned a written value",
    number "writes": "successful writes",
    number "unanswered": "writes whose outcome is unknown",
    number "seen_of_others": "reads that saw a write of another session",
    number "pairs": "pairs of operations in a session that the guarantee constrains",
    number "keys_undecided": "registers for which the guarantee could not be decided",
};

/// The minimum evidence for a pass of any session guarantee.
pub(crate) const EVIDENCE: &[Evidence] = &[Evidence::of(&["values_read"], 1)];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Guarantee {
    ReadYourWrites,
    MonotonicReads,
    MonotonicWrites,
    WritesFollowReads,
}

/// The reason that one version precedes another, with the indices of the accesses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Dependency {
    /// A session wrote the first version and then the second.
    Wrote(u32, u32),
    /// A session read the first version and then wrote the second, with a cas or two operations.
    ReadThenWrote(u32, u32),
    /// A session wrote or read the first version, and then read the second.
    ThenRead(u32, u32),
    /// Real-time order is a path: `Acknowledged` from a write to a time node, `Moment` between time
    /// nodes, and `Invoked` from a time node to a later write.
    Acknowledged(u32),
    Moment,
    Invoked(u32),
    /// The initial value comes before all others.
    Initial,
}

/// The assumed order of a key's writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Order {
    Any,
    Session,
    Realtime,
}

/// Checks one guarantee, key by key, in O(n log n). With `write_order` `any`, it is quadratic in
/// one session's writes to one key.
pub(crate) fn check_guarantee(
    history: &History,
    budget: &Budget,
    guarantee: Guarantee,
) -> CheckResult {
    let registers = match Registers::of(history, budget) {
        Ok(registers) => registers,
        Err(reason) => return CheckResult::unknown(reason),
    };
    if registers.is_empty() && registers.unwritten.is_none() {
        return not_applicable("no register was read or written");
    }
    let mut check = GuaranteeCheck::new(history, &registers, budget, guarantee);
    let result = if let Some(read) = registers.unwritten {
        explain_unwritten_read(history, &registers, &read)
    } else {
        check.check_all_keys()
    };
    registers
        .add_counts(result)
        .count("pairs", check.pairs)
        .count("keys_undecided", check.undecided)
}

struct GuaranteeCheck<'r> {
    history: &'r History,
    registers: &'r Registers,
    budget: &'r Budget,
    guarantee: Guarantee,
    order: Order,
    /// For each session, the indices of its last acknowledged write and last read of the current
    /// key.
    last: Vec<[u32; 2]>,
    /// For each session, all its acknowledged writes of the current key; only used if no write
    /// order is assumed.
    own: Vec<Vec<u32>>,
    /// The graph node of each version among those of its key.
    node: Vec<u32>,
    pairs: u64,
    undecided: u64,
}

const WRITE: usize = 0;
const READ: usize = 1;

impl<'r> GuaranteeCheck<'r> {
    fn new(
        history: &'r History,
        registers: &'r Registers,
        budget: &'r Budget,
        guarantee: Guarantee,
    ) -> GuaranteeCheck<'r> {
        let configured = match WRITE_ORDER.word(&history.header) {
            "realtime" => Order::Realtime,
            "any" => Order::Any,
            _ => Order::Session,
        };
        let sessions = registers.sessions as usize;
        GuaranteeCheck {
            history,
            registers,
            budget,
            guarantee,
            order: match guarantee {
                Guarantee::ReadYourWrites | Guarantee::MonotonicReads => configured,
                Guarantee::MonotonicWrites | Guarantee::WritesFollowReads => Order::Any,
            },
            last: vec![[NONE; 2]; sessions],
            own: vec![Vec::new(); sessions],
            node: vec![0; registers.writes.len() + 1],
            pairs: 0,
            undecided: 0,
        }
    }

    fn check_all_keys(&mut self) -> CheckResult {
        let by_key = self.registers.by_key();
        let mut result = CheckResult::valid();
        let mut unknown_reason: Option<Reason> = None;
        for key in 0..self.registers.key_count() {
            if self.registers.ambiguous[key].is_some() {
                self.undecided += 1;
            }
            match self.check_key(by_key.access_indices(key)) {
                Ok(None) => {}
                Ok(Some(Contradiction::Guarantee(cycle))) => {
                    if result.counterexample.is_none() {
                        result = counterexample::explain(self.history, self.registers, &cycle);
                    }
                }
                Ok(Some(Contradiction::Reads)) => {
                    self.undecided += 1;
                    let name = self.registers.format_key(
                        self.history,
                        self.registers.accesses[by_key.access_indices(key)[0] as usize].key,
                    );
                    unknown_reason.get_or_insert(Reason::Coverage(format!(
                        "{name}: this check requires monotonic reads, but no write order makes \
                         the reads of all sessions monotonic"
                    )));
                }
                Err(limit) => {
                    let keys = self.registers.key_count();
                    self.undecided += (keys - key) as u64;
                    unknown_reason = Some(Reason::exhausted(
                        limit,
                        format!("{key} of {keys} keys decided"),
                    ));
                    break;
                }
            }
        }
        if result.counterexample.is_some() {
            return result;
        }
        let ambiguous = self
            .registers
            .describe_ambiguity(self.history)
            .map(Reason::Coverage);
        match unknown_reason.or(ambiguous) {
            Some(reason) => CheckResult::unknown(reason),
            None if self.pairs == 0 => CheckResult::unknown(Reason::NotApplicable(
                self.guarantee.not_applicable_reason().to_owned(),
            )),
            None => result,
        }
    }

    /// Checks one key, and returns the contradiction if no write order satisfies the guarantee.
    fn check_key(&mut self, indices: &[u32]) -> Result<Option<Contradiction>, Exhausted> {
        let mut constraints = self.version_constraints(indices, true)?;
        if self.order == Order::Realtime {
            self.add_real_time_order(indices, &mut constraints);
        }
        let Some(cycle) = constraints.find_cycle(self.budget)? else {
            return Ok(None);
        };
        let by_reads = matches!(
            self.guarantee,
            Guarantee::MonotonicWrites | Guarantee::WritesFollowReads
        );
        if by_reads
            && self
                .version_constraints(indices, false)?
                .find_cycle(self.budget)?
                .is_some()
        {
            return Ok(Some(Contradiction::Reads));
        }
        Ok(Some(Contradiction::Guarantee(cycle)))
    }

    /// The constraints on the versions of a key. Without `with_guarantee`, only those of monotonic
    /// reads, which the check assumes.
    fn version_constraints(
        &mut self,
        indices: &[u32],
        with_guarantee: bool,
    ) -> Result<Constraints<Dependency>, Exhausted> {
        let mut nodes = 1;
        for &index in indices {
            let access = self.registers.accesses[index as usize];
            if access.is_write {
                self.node[access.version as usize] = nodes;
                nodes += 1;
            }
        }
        let mut constraints = Constraints::new(nodes);
        for &index in indices {
            let access = self.registers.accesses[index as usize];
            if access.is_write {
                self.constrain_write(index, access, with_guarantee, &mut constraints);
            } else {
                self.constrain_read(index, access, with_guarantee, &mut constraints)?;
            }
        }
        for &index in indices {
            let session = self.registers.accesses[index as usize].session as usize;
            self.last[session] = [NONE; 2];
            self.own[session].clear();
        }
        Ok(constraints)
    }

    fn constrain_write(
        &mut self,
        index: u32,
        access: Access,
        with_guarantee: bool,
        constraints: &mut Constraints<Dependency>,
    ) {
        let [wrote, read] = self.last[access.session as usize];
        let of_session = self.order != Order::Any;
        if wrote != NONE && with_guarantee {
            let checked = self.guarantee == Guarantee::MonotonicWrites;
            self.pairs += u64::from(checked);
            if checked || of_session {
                self.add_version_order(wrote, index, Dependency::Wrote(wrote, index), constraints);
            }
        }
        if read != NONE && with_guarantee {
            let checked = self.guarantee == Guarantee::WritesFollowReads;
            self.pairs += u64::from(checked);
            let is_cas = self.registers.accesses[read as usize].event == access.event;
            if checked || of_session && is_cas {
                let why = Dependency::ReadThenWrote(read, index);
                self.add_version_order(read, index, why, constraints);
            }
        }
        if access.answered {
            self.last[access.session as usize][WRITE] = index;
            if self.order == Order::Any && self.guarantee == Guarantee::ReadYourWrites {
                self.own[access.session as usize].push(index);
            }
        }
    }

    fn constrain_read(
        &mut self,
        index: u32,
        access: Access,
        with_guarantee: bool,
        constraints: &mut Constraints<Dependency>,
    ) -> Result<(), Exhausted> {
        let session = access.session as usize;
        let [wrote, read] = self.last[session];
        if self.guarantee == Guarantee::ReadYourWrites {
            self.pairs += u64::from(wrote != NONE);
            self.budget.spend(self.own[session].len() as u64)?;
            for at in 0..self.own[session].len() {
                let own = self.own[session][at];
                self.add_version_order(own, index, Dependency::ThenRead(own, index), constraints);
            }
            if self.order != Order::Any && wrote != NONE {
                let why = Dependency::ThenRead(wrote, index);
                self.add_version_order(wrote, index, why, constraints);
            }
        } else if read != NONE {
            self.pairs += u64::from(with_guarantee && self.guarantee == Guarantee::MonotonicReads);
            self.add_version_order(read, index, Dependency::ThenRead(read, index), constraints);
        }
        self.last[session][READ] = index;
        Ok(())
    }

    /// Adds the constraint that the version of `first` precedes or equals that of `second`.
    fn add_version_order(
        &self,
        first: u32,
        second: u32,
        why: Dependency,
        constraints: &mut Constraints<Dependency>,
    ) {
        let version = |index: u32| self.registers.accesses[index as usize].version;
        let (from, to) = (version(first), version(second));
        // Reading a version before writing it is a self-loop, and must be kept.
        if from == to && !matches!(why, Dependency::ReadThenWrote(..)) {
            return;
        }
        let (from, to) = (self.node[from as usize], self.node[to as usize]);
        constraints.add_edge(from, to, why);
        if to == self.node[INITIAL as usize] {
            constraints.add_edge(to, from, Dependency::Initial);
        }
    }

    /// Orders each write after those acknowledged before its invocation. A chain of time nodes, one
    /// per acknowledgement, keeps the number of constraints linear.
    fn add_real_time_order(&self, indices: &[u32], constraints: &mut Constraints<Dependency>) {
        let accesses = &self.registers.accesses;
        let writes = || {
            indices
                .iter()
                .copied()
                .filter(|&index| accesses[index as usize].is_write)
        };
        let ties = Ties::of(&self.history.header);
        let event = |index: u32| self.history.event(accesses[index as usize].event as usize);
        let mut acknowledged: Vec<(u64, u32)> = writes()
            .filter(|&index| accesses[index as usize].answered)
            .filter_map(|index| Some((ties.end(event(index).partner()?), index)))
            .collect();
        acknowledged.sort_unstable();
        let mut next = acknowledged.into_iter().peekable();
        let mut moment: Option<u32> = None;
        for index in writes() {
            let access = accesses[index as usize];
            let begin = ties.begin(event(index));
            while let Some((_, earlier)) = next.next_if(|(end, _)| *end < begin) {
                let now = constraints.add_node();
                let node = self.node[accesses[earlier as usize].version as usize];
                constraints.add_edge(node, now, Dependency::Acknowledged(earlier));
                if let Some(before) = moment.replace(now) {
                    constraints.add_edge(before, now, Dependency::Moment);
                }
            }
            if let Some(moment) = moment {
                constraints.add_edge(
                    moment,
                    self.node[access.version as usize],
                    Dependency::Invoked(index),
                );
            }
        }
    }
}

/// The reason that a key has no valid write order.
enum Contradiction {
    /// A cycle of constraints that violates the guarantee.
    Guarantee(Vec<Before<Dependency>>),
    /// The monotonic-reads constraints, which the check assumes, already form a cycle.
    Reads,
}

impl Guarantee {
    fn not_applicable_reason(self) -> &'static str {
        match self {
            Guarantee::ReadYourWrites => "no session read a key after it had written it",
            Guarantee::MonotonicReads => "no session read a key twice",
            Guarantee::MonotonicWrites => "no session wrote a key twice",
            Guarantee::WritesFollowReads => "no session wrote a key after it had read it",
        }
    }
}

/// The violation that a checker finds once reads of unwritten values, which it would report first,
/// are removed.
pub(crate) fn recheck_without_unwritten_reads(
    checker: &dyn Checker,
    history: &History,
    budget: &Budget,
) -> Vec<Violation> {
    let rest = without_unwritten_reads(history, budget);
    Vec::from_iter(rest.and_then(|rest| checker.check(&rest, budget).counterexample))
}

/// A copy of the history in which reads of unwritten values fail, if it has such reads.
fn without_unwritten_reads(history: &History, budget: &Budget) -> Option<History> {
    let registers = Registers::of(history, budget).ok()?;
    registers.unwritten?;
    let mut builder = HistoryBuilder::new(history.header.clone());
    for event in history.events() {
        let mut copy = event.to_event();
        if event.kind() == Kind::Ok && event.meaning() == Meaning::Read {
            let invoke = event.partner()?.index() as u32;
            if registers
                .accesses
                .binary_search_by_key(&invoke, |access| access.event)
                .is_err()
            {
                copy.kind = Kind::Fail;
            }
        }
        builder.push(&copy).ok()?;
    }
    Some(builder.finish())
}

/// The `invalid` verdict for a read of a value that was never written.
pub(crate) fn explain_unwritten_read(
    history: &History,
    registers: &Registers,
    read: &Access,
) -> CheckResult {
    let mut story = Story::default();
    let op = history.event(read.event as usize).op();
    let who = words::who(op.invoke);
    let value = registers.format_value(history, read);
    let key = registers.format_key(history, read.key);
    story.add(
        op.completion.unwrap_or(op.invoke),
        format!("{who} reads {value} from {key}"),
    );
    let kind = story.kind_involving(history, &["read"]);
    let summary = format!("{who} read {value} of {key}, which nobody wrote");
    CheckResult::invalid(story.violation(kind, Subject::key(history, op.key_id()), summary))
}

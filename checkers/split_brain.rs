//! `split-brain`: each term has at most one leader.
//!
//! A violation is two leaders in the *same* term, or a leader elected in an old term, which shows
//! that a majority forgot a newer one. The time during which two nodes or processes merely believed
//! that they led is also measured. Leases without fencing cannot fully prevent such overlap, and
//! `stale-writes` checks whether it caused damage. Overlap between nodes is a violation only if it
//! exceeds a configured bound or, without terms, persists after healing.

mod blind_spots;
mod conflicts;
pub(crate) mod rivals;
mod term_regression;

use std::collections::BTreeMap;

use history::{EventRef, History, NONE};
use rustc_hash::{FxHashMap, FxHashSet};
use verdict::params::{Param, Takes};

use self::rivals::ClaimOverlaps;
use self::term_regression::TermRegression;
use crate::ident::Ident;
use crate::registry::property::{Property, metrics};
use crate::words::{self, Story};
use crate::{
    Budget, CheckResult, Count, Declaration, Evidence, Example, Functions, Law, Reason, Scope,
    Subject, Violation, ViolationKind, actors,
};
use analysis::damaged_nodes::DamagedNodes;
use analysis::faults::ELECTION_TIMEOUT;
use analysis::holds::{Hold, Holds};
use analysis::intervals::{Interval, Overlap, measure_overlap};
use analysis::leaders::{Claim, LeaderProofFilter, View, claims, views};
use analysis::unknown::not_applicable;

const SHARED_TERM: ViolationKind = ViolationKind::new("two-leaders-in", "Two leaders in");
const LEADERS_AT_ONCE: ViolationKind =
    ViolationKind::new("two-leaders-at-once", "Two leaders at once");

const LEADERS_BOUND: &str = "overlapping_leaders_bound_ms";

pub(crate) static SPLIT_BRAIN: Property = Property {
    name: "split-brain",
    aliases: &[],
    promise: "Each term has at most one leader (node or process); no node is elected in an old term \
     after a restart.",
    method: "\
A node **claims to lead** when its `status` names itself. Two nodes of a consensus group must not
claim the same term. In the `leader` workload, two clients must not be granted the same term of a
key, or the same token if there are no terms.

A follower may know a new term but still name the old leader. Its report is therefore proof only
for a leader that schism does not poll, and only for the first term that names that leader.

A restarted node must not lead in a term older than one that already had a leader, because its
voters must then have forgotten the newer term. Resuming its own old term is a violation only if a
majority of voters follow it. After data damage, terms may be reused, but not by two leaders at
once.

Source: Election Safety in Ongaro and Ousterhout, In Search of an Understandable Consensus
Algorithm (2014).

### Two leaders at the same time

Two claims **overlap** from when both nodes had replied until schism sent the last poll that
confirmed the claim that ended first. An overlap longer than `overlapping-leaders-bound`, which
the system parameter `exclusive-leader` also sets, is a violation. Without that bound, leaders of
different terms may overlap. If the system reports no terms:

- An overlap without faults is a violation after 30 s, or four times `election-timeout` if that is
  longer. A run waits this long.
- An overlap of up to `election-timeout` during or just after a fault is an ordinary failover.
- Any other overlap leaves the property not checked. The run is inconclusive if `asserts` names
  `split-brain`, or if its workload is `status`. With that workload, so is a run with an overlap
  that lasts for most of a fault, until its end.

Two clients that believe they hold one lock are no violation, because no lease prevents that for a
paused client. [`stale-writes`](stale-writes.md) checks for harm.

### When the verdict is unknown

- Two nodes without terms still claim to lead when the history ends.
- Two followers name different leaders for a term, neither of which is named in another term.
- Nodes name a leader, but no report proves who led. Check that `status` returns the leader's node
  name.
- The status of an undamaged member is unreadable for 2 s in a row or half of the run, and no
  fault or host stall explains that.

### Example

Then n1 and n2 both claim to lead in term 5.",
    declaration: Declaration::reading(Functions::ByMeaning)
        .in_scope(Scope::Configured)
        .optional(),
    params: &[
        Param {
            name: LEADERS_BOUND,
            takes: Takes::Ms,
            default: "counted, not checked",
            about: "how long two nodes may both claim leadership, regardless of term",
        },
        Param {
            name: ELECTION_TIMEOUT,
            takes: Takes::Ms,
            default: "1000",
            about: "how long leaders without terms may overlap after a fault; a run sets it to \
                    twice the system's `election-timeout`",
        },
        actors::THREADS,
        actors::CLIENTS,
    ],
    counts: metrics! {
        number "observations": "status responses that named a leader",
        number "terms": "terms with a leader",
        number "grants": "locks or leaderships granted",
        number "terms_with_two_leaders": "terms with two leaders",
        ms "overlapping_leaders": "time during which two nodes claimed leadership",
        number "overlapping_leaders_episodes": "number of such periods",
        ms "overlapping_holders":
            "time during which two processes believed they held the same lock",
        number "overlapping_holders_episodes": "number of such periods",
    },
    evidence: &[Evidence::of(&["observations", "grants"], 1)],
    example: Example {
        history: r#"0 observer leader - {"leader":"n1","term":5} @n1
            1 observer leader - {"leader":"n2","term":6} @n2"#,
        change: ("6", "5"),
    },
    laws: &[Law::Lasting],
    check,
    violations: Some(violations),
};

fn check(history: &History, _budget: &Budget) -> CheckResult {
    let holds = Holds::of(history);
    let terms = Terms::of(history, &holds);
    let (observations, grants) = (terms.observations, holds.holds.len() as u64);
    let claims = Claims::of(history);
    let bound = history.header.param_ms(LEADERS_BOUND);
    let rivals = ClaimOverlaps::of(history, &claims.claims);
    let found = find_violations(history, &terms, &claims, &rivals);
    let result = if let Some(first) = found.into_iter().next() {
        CheckResult::invalid(first)
    } else if let Some(reason) = unknown_reason(history, &terms, &claims, &rivals) {
        CheckResult::unknown(reason)
    } else if observations == 0 && terms.first.is_empty() {
        not_applicable("no node reported a leader, and no leadership was granted with a term")
    } else {
        CheckResult::valid()
    };
    let believed = holder_overlap(history, &holds);
    claims
        .add_overlap_note(result, bound.is_some() || !terms.first.is_empty())
        .count("observations", observations)
        .count("terms", terms.first.len() as u64)
        .count("grants", grants)
        .count("terms_with_two_leaders", terms.split.len() as u64)
        .with(Count::ms(
            "overlapping_leaders",
            words::ms(claims.overlap_total.ns),
        ))
        .count(
            "overlapping_leaders_episodes",
            claims.overlap_total.episodes,
        )
        .with(Count::ms("overlapping_holders", words::ms(believed.ns)))
        .count("overlapping_holders_episodes", believed.episodes)
}

fn violations(history: &History, _budget: &Budget) -> Vec<Violation> {
    let terms = Terms::of(history, &Holds::of(history));
    let claims = Claims::of(history);
    let rivals = ClaimOverlaps::of(history, &claims.claims);
    find_violations(history, &terms, &claims, &rivals)
}

/// One counterexample for each kind of violation.
fn find_violations(
    history: &History,
    terms: &Terms<'_>,
    claims: &Claims<'_>,
    rivals: &ClaimOverlaps<'_, '_>,
) -> Vec<Violation> {
    let mut all: Vec<Violation> = terms
        .first_split_terms()
        .map(|split| split.explain(history))
        .collect();
    all.extend(TermRegression::find(history).map(|regression| regression.explain(history)));
    let bound = history.header.param_ms(LEADERS_BOUND);
    let exceeded = bound.filter(|&bound| claims.longest_overlap() > bound);
    all.extend(exceeded.map(|bound| claims.explain(history, bound)));
    if bound.is_none() {
        all.extend(rivals.persistent_violation());
    }
    all
}

/// The reason for an `unknown` verdict on a history without a violation, if any.
fn unknown_reason(
    history: &History,
    terms: &Terms<'_>,
    claims: &Claims<'_>,
    rivals: &ClaimOverlaps<'_, '_>,
) -> Option<Reason> {
    let needs_terms = history.header.param_ms(LEADERS_BOUND).is_none();
    let undecidable = needs_terms
        .then(|| rivals.describe_undecidable_overlap())
        .flatten();
    let unreadable =
        blind_spots::describe_unreadable_node(history).or_else(|| rivals.describe_overlap_at_end());
    let unknown_reason = unreadable
        .or_else(|| conflicts::describe_conflicting_reports(history))
        .or_else(|| describe_unproven_leader(history, terms, claims));
    unknown_reason
        .or_else(|| undecidable.clone().filter(|_| rivals.are_only_evidence()))
        .map(Reason::Coverage)
        .or(undecidable.map(Reason::NotApplicable))
}

/// Describes a consensus group whose leaders were named only by other nodes, if there is one.
fn describe_unproven_leader(
    history: &History,
    terms: &Terms<'_>,
    claims: &Claims<'_>,
) -> Option<String> {
    if terms
        .first
        .keys()
        .any(|term| term.0 != TermSource::Observed)
    {
        return None;
    }
    let key = |event: EventRef<'_>| event.key_id().unwrap_or(NONE);
    let mut proven: FxHashSet<u32> = terms.first.keys().map(|term| term.1).collect();
    proven.extend(claims.claims.iter().map(|claim| key(claim.first)));
    let view =
        views(history).find(|view| view.leader.is_some() && !proven.contains(&key(view.event)))?;
    Some(format!(
        "no node ever named itself as the leader{}; `status` must return the leader's node name",
        view.group_suffix()
    ))
}

/// The source of a term number: a status response, a grant's term, or a grant's token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
enum TermSource {
    Observed,
    Granted,
    Token,
}

type Term = (TermSource, u32, i128);

fn term_of(hold: &Hold<'_>) -> Option<Term> {
    match (hold.term, hold.token) {
        (Some(term), _) => Some((TermSource::Granted, hold.key, term)),
        (None, Some(token)) => Some((TermSource::Token, hold.key, token)),
        (None, None) => None,
    }
}

#[derive(Default)]
struct Terms<'h> {
    damaged: DamagedNodes<'h>,
    /// Status responses that named a leader.
    observations: u64,
    first: FxHashMap<Term, (Ident, EventRef<'h>)>,
    /// Terms with two leaders: the first two events that name different ones.
    split: Vec<SplitTerm<'h>>,
    split_terms: FxHashSet<Term>,
}

impl<'h> Terms<'h> {
    fn of(history: &'h History, holds: &Holds<'h>) -> Terms<'h> {
        let mut terms = Terms {
            damaged: DamagedNodes::of(history),
            ..Terms::default()
        };
        let mut proof = LeaderProofFilter::default();
        for view in views(history) {
            terms.observations += u64::from(view.leader.is_some());
            if proof.proves_leader(&view)
                && let Some((leader, term)) = view.leader.zip(view.term)
            {
                let group = (
                    TermSource::Observed,
                    view.event.key_id().unwrap_or(NONE),
                    term,
                );
                terms.record_leader(group, leader, view.event);
            }
        }
        if history.header.workload == "leader" {
            for hold in &holds.holds {
                if let Some(group) = term_of(hold) {
                    let leader = Ident::Word(u64::from(hold.owner));
                    terms.record_leader(group, leader, hold.granted);
                }
            }
        }
        terms
    }

    fn record_leader(&mut self, term: Term, leader: Ident, event: EventRef<'h>) {
        let (known, first) = self
            .first
            .entry(term)
            .or_insert_with(|| (leader.clone(), event));
        if *known == leader {
            return;
        }
        if term.0 == TermSource::Observed && self.damaged.lost_data_between(*first, event) {
            (*known, *first) = (leader, event);
        } else if self.split_terms.insert(term) {
            let (first, second) = (*first, event);
            self.split.push(SplitTerm {
                term,
                first,
                second,
            });
        }
    }

    /// The first term with two leaders and the first token granted twice, in history order.
    fn first_split_terms(&self) -> impl Iterator<Item = SplitTerm<'h>> {
        let mut first_split_terms = self.split.clone();
        first_split_terms.sort_by_key(|split| split.second.index());
        let mut kinds = FxHashSet::default();
        first_split_terms.retain(|split| kinds.insert(split.term.0 == TermSource::Token));
        first_split_terms.into_iter()
    }
}

/// Two events that name different leaders of one term.
#[derive(Clone)]
struct SplitTerm<'h> {
    term: Term,
    first: EventRef<'h>,
    second: EventRef<'h>,
}

impl SplitTerm<'_> {
    fn explain(&self, history: &History) -> Violation {
        let (group, _, term) = self.term;
        let mut story = Story::default();
        let word = if group == TermSource::Token {
            "token"
        } else {
            "term"
        };
        let name = |event: EventRef<'_>| match event.value().get("leader") {
            Some(leader) if group == TermSource::Observed => words::value(leader),
            _ => words::who(event),
        };
        for event in [self.first, self.second] {
            let source = event
                .node()
                .map_or_else(String::new, |node| format!(", according to {node}"));
            story.add(
                event,
                format!("{} leads in {word} {term}{source}", name(event)),
            );
        }
        story.add_faults_within(history);
        let suffix = match group {
            TermSource::Observed => View::of(self.first).group_suffix(),
            TermSource::Granted | TermSource::Token => String::new(),
        };
        let summary = format!(
            "{SHARED_TERM} {word} {term}: {} and {}{suffix}",
            name(self.first),
            name(self.second)
        );
        story.violation(SHARED_TERM.of(word), Subject::System, summary)
    }
}

/// The periods in which nodes claimed to lead, and their overlap.
struct Claims<'h> {
    claims: Vec<Claim<'h>>,
    overlap_total: Overlap,
    /// The consensus group with the longest overlap.
    worst_group: Option<u32>,
}

impl<'h> Claims<'h> {
    fn of(history: &'h History) -> Claims<'h> {
        let claims = claims(history);
        let mut owners: FxHashMap<&str, u32> = FxHashMap::default();
        let mut by_key: BTreeMap<Option<u32>, Vec<Interval>> = BTreeMap::new();
        for (tag, claim) in claims.iter().enumerate() {
            let next = owners.len() as u32;
            let node = claim.first.node().unwrap_or("");
            let interval = Interval {
                start: claim.first.time(),
                end: claim.until,
                owner: *owners.entry(node).or_insert(next),
                tag,
            };
            by_key
                .entry(claim.first.key_id())
                .or_default()
                .push(interval);
        }
        let mut overlap_total = Overlap::default();
        let mut worst_group = None;
        for (&group, intervals) in &by_key {
            let before = overlap_total.longest;
            overlap_total.merge(measure_overlap(intervals));
            if overlap_total.longest != before {
                worst_group = group;
            }
        }
        Claims {
            claims,
            overlap_total,
            worst_group,
        }
    }

    fn longest_overlap(&self) -> u64 {
        self.overlap_total.longest.1 - self.overlap_total.longest.0
    }

    /// Adds a note about overlapping leadership claims, unless terms or a bound were checked.
    fn add_overlap_note(&self, result: CheckResult, is_checked: bool) -> CheckResult {
        if self.overlap_total.episodes == 0 || is_checked {
            return result;
        }
        result.note(format!(
            "two nodes claimed leadership at once for up to {}; set {LEADERS_BOUND} to enforce a \
             limit",
            words::span(self.longest_overlap())
        ))
    }

    fn explain(&self, history: &History, bound: u64) -> Violation {
        let (from, to) = self.overlap_total.longest;
        let lasted = |claim: &&Claim<'_>| {
            claim.first.key_id() == self.worst_group
                && claim.first.time() <= from
                && claim.until >= to
        };
        let mut story = Story::default();
        let mut names = Vec::new();
        let mut suffix = String::new();
        for claim in self.claims.iter().filter(lasted).take(2) {
            let node = claim.first.node().unwrap_or("a node");
            names.push(node);
            suffix = View::of(claim.first).group_suffix();
            story.add(claim.first, format!("{node} claims leadership"));
            story.add(claim.last, format!("{node} still claims leadership"));
        }
        story.add_faults_within(history);
        let summary = format!(
            "{LEADERS_AT_ONCE} for {} (bound {}): {}{suffix}",
            words::span(to - from),
            words::span(bound),
            names.join(" and ")
        );
        story.violation(LEADERS_AT_ONCE, Subject::System, summary)
    }
}

/// How long two processes believed that they held the same lock, summed over locks.
fn holder_overlap(history: &History, holds: &Holds<'_>) -> Overlap {
    let mut total = Overlap::default();
    for group in holds.by_key() {
        let intervals: Vec<Interval> = group
            .into_iter()
            .map(|index| {
                let hold = &holds.holds[index];
                Interval {
                    start: hold.granted.time(),
                    end: hold.end_time().min(history.end()),
                    owner: hold.owner,
                    tag: index,
                }
            })
            .collect();
        total.merge(measure_overlap(&intervals));
    }
    total
}

#[cfg(test)]
mod group_tests;
#[cfg(test)]
mod tests;

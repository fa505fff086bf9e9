//! `stale-writes`: a protected resource never accepts a fencing token after a larger one, and
//! tokens increase with each grant.
//!
//! Overlapping holds are checked by `mutual-exclusion`. With fencing, two processes can safely both
//! believe that they hold the lock.

mod fencing;
mod sequence;
mod undecided;
mod ungranted;
mod writes;

use std::collections::BTreeSet;

use history::{History, Meaning, NONE, NUMBERED};
use rustc_hash::FxHashMap;

use self::fencing::{FENCING, TokenKinds};
use self::sequence::Sequences;
use self::writes::{StaleWrite, Writes};
use crate::gravity::{InForce, gravest};
use crate::registry::property::{Property, metrics};
use crate::ties::{self, CLOCK_ERROR, TIES, Ties};
use crate::words::{self, Story};
use crate::{
    Budget, CheckResult, Count, Declaration, Evidence, Example, Functions, Law, Reason, Situation,
    Subject, Violation, ViolationKind, actors,
};
use analysis::holds::{self, Hold, Holds};
use analysis::unknown::not_applicable;
use liveness::params::WORK_INTERVAL;

const STALE: ViolationKind = ViolationKind::new("stale", "Stale");
const TOKEN_REUSED: ViolationKind = ViolationKind::new("fencing-token", "Fencing token");
const TOKENS_WENT_BACK: ViolationKind = ViolationKind::new("fencing-tokens", "Fencing tokens");

pub(crate) static STALE_WRITES: Property = Property {
    name: "stale-writes",
    aliases: &["fencing"],
    promise: "A protected resource never accepts a fencing token after a larger one, and successive \
     grants of a lock have increasing tokens; only the same client may be granted a token \
     again.",
    method: "\
A **guarded operation** is a `put`, `delete`, `act` or `fence` with a fencing token. It was
accepted if it succeeded or a `get` returned its value. It is **stale** if the resource had
already accepted a larger token for that key, which any of these observations proves:

- The larger token was known to be accepted before the write was invoked.
- The write has the higher `seq`, the resource's sequence number per key or over all keys.
- The writes were concurrent, and a `get` returned this one's value after the other had completed.

If an [observed application](../applications.md) reports its grants, an accepted write from a node
that was never granted the lock is also a violation.

Source: Kleppmann, How to do distributed locking (2016).

### Writes without a reply

Sequence numbers can show that an unanswered write was accepted. If acknowledged writes have the
numbers 7 and 9, and the only write that can have taken number 8 had an outdated token, that write
is stale. This holds only if there are enough unanswered writes to fill every gap. Otherwise the
resource evidently skips numbers, as revisions and timestamps do.

An unanswered write was not accepted if other writes took every number that it could have had. An
empty `get` with `seq` 0 shows that numbers start at 1. If an unanswered write may still have been
stale, the verdict is `unknown`.

### Tokens of grants

A grant that was requested after another completed must not have a smaller token, and two clients
must not get the same token.

Some locks instead return owner ids, which need not increase. A run that asserts `stale-writes`
sets `fencing` to `true`. If `fencing` is unset, tokens out of order only make the verdict
`unknown` if they look like ids in one of these ways:

- Each owner always gets the same token, which no other owner gets.
- At least a quarter of 16 or more grants have a smaller token than the grant before.
- There are fewer than 16 grants, and their tokens are more than 1000 apart on average, as random
  numbers are.

### Example

Then the resource accepts A's write with token 33, although it has already accepted token 34.",
    declaration: Declaration::reading(Functions::Locks).needing(&[Situation::Contention]),
    params: &[FENCING, actors::THREADS, actors::CLIENTS, TIES, CLOCK_ERROR],
    counts: metrics! {
        number "guarded_ok": "guarded operations that were accepted",
        number "stale_accepted": "accepted with a token older than one already accepted",
        number "stale_refused": "refused because their token was stale",
        number "grants": "grants that returned a token",
        number "tokens_out_of_order": "grants whose token is not larger than one granted before",
        ms "damage_window":
            "longest time from the first acceptance of a newer token to the last stale one",
    },
    evidence: &[Evidence::of(&["grants", "guarded_ok", "stale_refused"], 1)],
    example: Example {
        history: r#"0-1 A put r {"v":1,"token":33} -> {"v":1}
            2-3 B put r {"v":2,"token":34} -> {"v":2}
            4-5 A put r {"v":3,"token":33} -> fail stale-token"#,
        change: ("fail stale-token", r#"{"v":3}"#),
    },
    // Not `ByKey`: keys may share one `seq`. Not `Longer`: a read of an old value proves a write
    // stale only if that write overlaps the newer one.
    laws: &[Law::Lasting],
    check,
    violations: Some(violations),
};

fn check(history: &History, budget: &Budget) -> CheckResult {
    ties::check(history, budget, |history| check_fencing(history, None).0)
}

fn violations(history: &History, budget: &Budget) -> Vec<Violation> {
    let meanings = history.meanings();
    let guarded = history
        .ops()
        .filter(|op| meanings[op.invoke.f_id() as usize] == Meaning::Guarded);
    let functions: BTreeSet<&str> = guarded.map(|op| op.f()).collect();
    let stale = functions.into_iter().map(Anomaly::StaleWrite);
    stale
        .chain([
            Anomaly::TokenRepeated,
            Anomaly::TokenDecreased,
            Anomaly::Ungranted,
        ])
        .map(|kind| {
            ties::check(history, budget, |history| {
                check_fencing(history, Some(kind)).0
            })
        })
        .filter_map(|checked| checked.counterexample)
        .collect()
}

/// When each stale write was accepted; `None` if the history does not decide that.
pub(crate) fn acceptance_times(history: &History) -> Option<Vec<u64>> {
    let (result, times) = check_fencing(history, None);
    (!matches!(result.verdict, crate::Verdict::Unknown(_))).then_some(times)
}

/// The kinds of violation; each has its own fingerprint.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Anomaly<'f> {
    /// A call of this function was accepted with a stale fencing token.
    StaleWrite(&'f str),
    TokenRepeated,
    TokenDecreased,
    /// A write was accepted from a node that had never been granted the lock.
    Ungranted,
}

/// Checks for `only` one kind of violation or for all, taking the order of events as real-time
/// order. Also returns when each stale write was accepted.
fn check_fencing(history: &History, only: Option<Anomaly<'_>>) -> (CheckResult, Vec<u64>) {
    if fencing::declared_fencing(&history.header) == Some(false) {
        return (
            not_applicable("the locks have no fencing tokens"),
            Vec::new(),
        );
    }
    let Writes {
        all: writes,
        mut stale,
        old_reads,
        ..
    } = Writes::of(history);
    let holds = Holds::of(history);
    let mut grants: Vec<&Hold<'_>> = holds.holds.iter().collect();
    grants.retain(|hold| hold.token.is_some());
    let refused = writes.iter().filter(|write| write.is_refused()).count();
    if refused == 0 && grants.is_empty() && writes.iter().all(|write| write.token.is_none()) {
        let why = "no operation or grant has a fencing token";
        return (holds::verdict_without_grants(history, why), Vec::new());
    }
    let sequences = Sequences::of(&writes, Ties::of(&history.header));
    stale.extend(sequences.stale_writes());
    stale.sort_by_key(|found| {
        (
            found.op.invoke.index(),
            found.event.index(),
            found.newer.event.index(),
        )
    });
    stale.dedup_by_key(|found| found.op.invoke.index());
    let mut disorder = out_of_order_grants(&grants);
    if let Some(kind) = only {
        stale.retain(|found| kind == Anomaly::StaleWrite(found.op.f()));
        disorder.retain(|(first, second)| match kind {
            Anomaly::StaleWrite(_) | Anomaly::Ungranted => false,
            Anomaly::TokenRepeated => first.token == second.token,
            Anomaly::TokenDecreased => first.token != second.token,
        });
    }
    let accepted = writes
        .iter()
        .filter_map(|write| Some((write.key, write.acceptance()?.token)));
    let ids = TokenKinds::of(&history.header, &grants, accepted.clone());
    let mut key_with_ids: Option<u32> = None;
    let mut requires_order = |key: u32, resemble_ids: bool| {
        if resemble_ids {
            key_with_ids.get_or_insert(key);
        }
        !resemble_ids
    };
    stale.retain(|found| {
        let key = found.op.key_id().unwrap_or(NONE);
        requires_order(
            key,
            ids.may_be_owner_ids(key, [found.token, found.newer.token]),
        )
    });
    disorder.retain(|(_, second)| requires_order(second.key, ids.grants_owner_ids(second.key)));
    // A log line shows only roughly when its work was done, so every failover has such a write.
    let is_logged = history.header.params.contains_key(WORK_INTERVAL);
    let describe_suspect = || {
        if is_logged {
            return None;
        }
        let possibly_stale_writes = undecided::possibly_stale_writes(history, &writes, &sequences);
        let first = possibly_stale_writes
            .iter()
            .chain(&old_reads)
            .min_by_key(|suspect| suspect.op.invoke.index())?;
        let has_seq = writes.iter().any(|write| write.seq.is_some())
            && sequences.keys_with_invalid_seq().next().is_none();
        Some(undecided::describe_possibly_stale_write(
            history, first, has_seq,
        ))
    };
    let without_lock = || {
        only.is_none_or(|kind| kind == Anomaly::Ungranted)
            .then(|| ungranted::check_accepted_writes(history, &writes, &grants))?
    };
    let found = explain_most_severe(history, &grants, &stale, &disorder).or_else(without_lock);
    let result = if let Some(result) =
        found.or_else(|| ungranted::check_possibly_accepted_writes(&writes))
    {
        result
    } else if let Some(key) = key_with_ids {
        not_applicable(&TokenKinds::describe_unchecked_token_order(history, key))
    } else if let Some(why) =
        describe_suspect().or_else(|| undecided::describe_misnumbered_grant(history, &holds))
    {
        CheckResult::unknown(Reason::Coverage(why))
    } else {
        CheckResult::valid()
    };
    let notes = sequences.keys_with_invalid_seq().map(|key| {
        let of = words::of_key(history, key);
        format!("the `seq` numbers{of} contradict real time or repeat, and were not used")
    });
    let result = notes
        .fold(result, CheckResult::note)
        .count("guarded_ok", accepted.count() as u64)
        .count("stale_accepted", stale.len() as u64)
        .count("stale_refused", refused as u64)
        .count("grants", grants.len() as u64)
        .count("tokens_out_of_order", disorder.len() as u64)
        .with(Count::ms(
            "damage_window",
            words::ms(longest_stale_write_delay(&stale)),
        ));
    (result, stale.iter().map(|it| it.event.time()).collect())
}

/// The verdict for the most severe stale write, or else the most severe pair of out-of-order
/// grants.
fn explain_most_severe(
    history: &History,
    grants: &[&Hold<'_>],
    stale: &[StaleWrite<'_>],
    disorder: &[(&Hold<'_>, &Hold<'_>)],
) -> Option<CheckResult> {
    let faults = InForce::of(history);
    let worst = gravest(stale, |found| {
        let (since, now) = (found.since, found.event.time());
        faults.gravity((since, now), now.saturating_sub(since))
    });
    if let Some(worst) = worst {
        return Some(explain_stale_write(history, grants, worst));
    }
    let (first, second) = gravest(disorder, |(first, second)| {
        faults.gravity((first.granted.time(), second.granted.time()), 0)
    })?;
    Some(explain_token_order(history, first, second))
}

fn longest_stale_write_delay(stale: &[StaleWrite<'_>]) -> u64 {
    stale
        .iter()
        .map(|found| found.event.time().saturating_sub(found.since))
        .max()
        .unwrap_or(0)
}

/// The pairs of grants of one lock whose tokens decrease or repeat, earlier grant first, in order
/// of the later grant.
fn out_of_order_grants<'a, 'h>(grants: &[&'a Hold<'h>]) -> Vec<(&'a Hold<'h>, &'a Hold<'h>)> {
    let mut points: Vec<(usize, usize, bool)> = Vec::with_capacity(grants.len() * 2);
    for (at, hold) in grants.iter().enumerate() {
        points.push((hold.acquire.invoke.index(), at, true));
        points.push((hold.granted.index(), at, false));
    }
    points.sort_unstable();
    let mut largest: FxHashMap<u32, usize> = FxHashMap::default();
    let mut largest_at_invocation: Vec<Option<usize>> = vec![None; grants.len()];
    let mut by_token: FxHashMap<(u32, i128), usize> = FxHashMap::default();
    let mut found = Vec::new();
    for (_, at, is_invoke) in points {
        let hold = grants[at];
        if is_invoke {
            largest_at_invocation[at] = largest.get(&hold.key).copied();
            continue;
        }
        let token = hold.token.unwrap_or(i128::MIN);
        let same = *by_token.entry((hold.key, token)).or_insert(at);
        // The same client may be granted its own token again.
        if same != at && grants[same].owner != hold.owner {
            found.push((grants[same], hold));
        } else if let Some(before) = largest_at_invocation[at]
            && grants[before].token > hold.token
        {
            found.push((grants[before], hold));
        }
        let top = largest.entry(hold.key).or_insert(at);
        if grants[*top].token < hold.token {
            *top = at;
        }
    }
    found
}

fn explain_stale_write(
    history: &History,
    grants: &[&Hold<'_>],
    found: &StaleWrite<'_>,
) -> CheckResult {
    let mut story = Story::default();
    let on = words::on_key(history, found.op.key_id().unwrap_or(NONE));
    let (old, new) = (found.token, found.newer.token);
    let who = words::who(found.op.invoke);
    let has_old_token = |hold: &&&Hold<'_>| hold.token == Some(old);
    let old_grant = grants.iter().find(has_old_token);
    // The lock has no tokens, so the message must refer to grant numbers instead.
    let is_numbered = old_grant.is_some_and(|hold| hold.granted.value().get(NUMBERED).is_some());
    let token_word = if is_numbered { "grant" } else { "token" };
    let newer_by = words::who(found.newer.event);
    let f = found.op.f();
    if found.newer.event.meaning() == Meaning::Read {
        story.add(
            found.newer.event,
            format!("a read shows that {token_word} {new} was accepted{on}"),
        );
    } else {
        let newer_f = found.newer.event.f();
        story.add(
            found.newer.event,
            format!("the {newer_f} of {newer_by} with {token_word} {new} is accepted{on}"),
        );
    }
    story.add(
        found.op.invoke,
        format!("{who} invokes {f} with the older {token_word} {old}{on}"),
    );
    story.add(
        found.event,
        if let Some(seq) = found.gap {
            format!("`seq` has a gap up to {seq} that only an unanswered stale {f} can have filled")
        } else if found.event.meaning() == Meaning::Read {
            format!("a read returns what that {f} wrote: it was accepted")
        } else {
            format!("that {f} with {token_word} {old} is accepted: it should have been refused")
        },
    );
    for hold in grants {
        if hold.token == Some(old) || hold.token == Some(new) {
            let token = words::number(hold.token);
            story.add(
                hold.granted,
                format!(
                    "{} gets the lock with {token_word}{token}",
                    words::who(hold.granted)
                ),
            );
        }
    }
    let from = found.newer.event.index().min(found.op.invoke.index());
    let from = grants
        .iter()
        .find(|hold| hold.token == Some(old))
        .map_or(from, |hold| hold.granted.index().min(from));
    story.add_faults(history, from..found.event.index());
    let (what, action) = match f {
        "put" => ("write", format!("wrote{}", on.replacen(" on", "", 1))),
        f => (f, format!("did {f}{on}")),
    };
    let under = if is_numbered {
        format!("under grant {old} after one under grant {new}")
    } else {
        format!("with fencing token {old} after token {new}")
    };
    let kind = STALE.of(&format!("{what} accepted"));
    let summary = format!("{STALE} {what} accepted: {who} {action} {under}");
    CheckResult::invalid(story.violation(kind, Subject::key(history, found.op.key_id()), summary))
}

fn explain_token_order(history: &History, first: &Hold<'_>, second: &Hold<'_>) -> CheckResult {
    let mut story = Story::default();
    let on = words::on_key(history, second.key);
    let (before, after) = (words::number(first.token), words::number(second.token));
    let same = first.token == second.token;
    story.add(
        first.granted,
        format!(
            "{} gets the lock{on} with token{before}",
            words::who(first.granted)
        ),
    );
    story.add(
        second.acquire.invoke,
        format!("{} requests the lock{on}", words::who(second.granted)),
    );
    story.add(
        second.granted,
        format!("{} gets it with token{after}", words::who(second.granted)),
    );
    story.add_faults(history, first.granted.index()..second.granted.index());
    let kind = if same { TOKEN_REUSED } else { TOKENS_WENT_BACK };
    let summary = if same {
        format!(
            "{TOKEN_REUSED}{after}{on} granted twice: to {} and to {}",
            words::who(first.granted),
            words::who(second.granted)
        )
    } else {
        format!(
            "{TOKENS_WENT_BACK}{on} went back: {} got{after} after {} got{before}",
            words::who(second.granted),
            words::who(first.granted)
        )
    };
    CheckResult::invalid(story.violation(kind, Subject::key(history, second.key), summary))
}

#[cfg(test)]
mod tests;

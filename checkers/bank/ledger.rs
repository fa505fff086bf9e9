//! Compares the balances at the end of a run with the transfers that were acknowledged.
//!
//! A lost or repeated transfer preserves the total. But once the workload has stopped, each balance
//! must be the opening balance plus all acknowledged transfers and some of the indeterminate ones.
//! Earlier reads are not compared, because snapshot isolation allows them to be stale.

use std::collections::BTreeMap;

use history::{EventRef, History, Kind, MemberRead, Op, Outcome};
use rustc_hash::FxHashSet;

use crate::ident::integer_at;
use crate::recovery;
use crate::words::{self, Story};
use crate::{CheckResult, Reason, Subject, ViolationKind};
use analysis::host_problems::workload_stop_event;
use analysis::membership::undisturbed_member_reads;
use liveness::final_reads::require_confirmation;

const WRONG_TRANSFERS: ViolationKind =
    ViolationKind::new("lost-or-repeated-transfers", "Lost or repeated transfers");

/// How many partial sums the search may visit.
const STEPS_MAX: usize = 2_000_000;
/// With this many indeterminate transfers, a few lost ones are likely to go unnoticed.
const MASKING_MIN: usize = 16;
/// The maximum replication lag of a member that is being removed, in nanoseconds.
const LAG_MAX_NS: u64 = 5_000_000_000;

/// A transfer between two accounts, identified by their indices in the header's list.
#[derive(Clone, Copy)]
struct Transfer {
    from: usize,
    to: usize,
    amount: i128,
}

struct Ledger<'h> {
    history: &'h History,
    accounts: Vec<&'h str>,
    opening: i128,
}

/// Checks the final balances; `None` unless the history is a complete harness run.
pub(super) fn check_ledger(history: &History) -> Option<CheckResult> {
    let header = &history.header;
    let accounts = header.params.get("accounts")?.as_array()?.iter();
    let ledger = Ledger {
        history,
        accounts: accounts.filter_map(|name| name.as_str()).collect(),
        opening: header.param_u64("opening_balance")?.into(),
    };
    let checked = ledger.check_final_balances(workload_stop_event(history)?);
    Some(require_confirmation(history, checked))
}

impl<'h> Ledger<'h> {
    fn check_final_balances(&self, stopped: EventRef<'h>) -> CheckResult {
        let reads = self
            .history
            .ops_of(&["read"])
            .filter(|op| op.is_ok() && op.invoke.index() > stopped.index() && !op.is_member_read());
        // Each server may have been catching up until its last read.
        let last: BTreeMap<Option<&str>, Op<'h>> = reads.map(|op| (op.node(), op)).collect();
        if last.is_empty() {
            let why = "the balances were not read after healing, so transfers may have been lost";
            return CheckResult::unknown(Reason::Coverage(why.to_owned()));
        }
        let wrong: Vec<CheckResult> = last
            .values()
            .filter_map(|&read| self.check_final_read(read))
            .collect();
        let may_lag = wrong.len() < last.len();
        match wrong.into_iter().next() {
            Some(wrong) if may_lag => {
                return recovery::downgrade_if_nodes_lagged(self.history, wrong);
            }
            Some(wrong) => return wrong,
            None => {}
        }
        if let Some(member) = self.find_member_with_inconsistent_read() {
            return CheckResult::unknown(Reason::Coverage(format!(
                "before its removal, {member} returned balances that match no recent state: it lost transfers, or lags by more than {}",
                params::format_ns(LAG_MAX_NS)
            )));
        }
        let transfers = self.history.ops_of(&["transfer"]);
        match transfers.filter(|op| op.outcome() == Outcome::Info).count() {
            ..MASKING_MIN => CheckResult::valid(),
            count => CheckResult::valid().blind_spot(format!(
                "{count} transfers have an unknown outcome, which may hide a few lost ones"
            )),
        }
    }

    fn parse_transfer(&self, op: Op<'_>) -> Option<Transfer> {
        let account = |field| {
            let name = op.input().get(field)?.as_str()?;
            self.accounts.iter().position(|&known| known == name)
        };
        Some(Transfer {
            from: account("from")?,
            to: account("to")?,
            amount: integer_at(op.input(), "amount")?,
        })
    }

    fn balances(&self, read: Op<'_>) -> Option<Vec<i128>> {
        let accounts = self.accounts.iter();
        accounts
            .map(|name| integer_at(read.output()?, name))
            .collect()
    }

    /// Checks a read made after the last transfer, and returns its violation, if any.
    fn check_final_read(&self, read: Op<'h>) -> Option<CheckResult> {
        let (found, response) = (self.balances(read)?, read.completion?);
        let mut expected = vec![self.opening; found.len()];
        let (mut acknowledged, mut last, mut uncertain) = (0, None, Vec::new());
        let transfers = self.history.ops_of(&["transfer"]);
        for op in transfers.filter(|op| op.outcome() != Outcome::Fail) {
            let transfer = self.parse_transfer(op)?;
            match op.completion {
                Some(ok) if op.is_ok() && ok.index() < read.invoke.index() => {
                    expected[transfer.from] -= transfer.amount;
                    expected[transfer.to] += transfer.amount;
                    (acknowledged, last) = (acknowledged + 1, Some(ok));
                }
                _ => uncertain.push(transfer),
            }
        }
        let difference = found.iter().zip(&expected).map(|(a, b)| a - b).collect();
        let count = uncertain.len();
        if subset_may_explain_difference(uncertain, difference) {
            return None;
        }
        let list = |balances: &[i128]| {
            let named = self.accounts.iter().zip(balances);
            let named: Vec<String> = named.map(|(name, sum)| format!("{name} = {sum}")).collect();
            named.join(", ")
        };
        let mut story = Story::default();
        if let Some(last) = last {
            let note = format!(
                "the last of {} leaves {}",
                words::counted(
                    acknowledged,
                    "acknowledged transfer",
                    "acknowledged transfers"
                ),
                list(&expected)
            );
            story.add(last, note);
        }
        let (who, server) = (words::who(response), read.node().unwrap_or("any server"));
        story.add(
            response,
            format!("{who} reads {} through {server}", list(&found)),
        );
        story.add_faults(self.history, 0..response.index());
        let summary = format!(
            "{WRONG_TRANSFERS}: the final balances read through {server} do not follow from \
             the {acknowledged} acknowledged transfers and any of the {count} indeterminate ones"
        );
        Some(CheckResult::invalid(story.violation(
            WRONG_TRANSFERS,
            Subject::node(read.node()),
            summary,
        )))
    }

    /// A removed member whose last read matches no recent state of the accounts.
    fn find_member_with_inconsistent_read(&self) -> Option<&'h str> {
        let mut members = undisturbed_member_reads(self.history).into_iter();
        let is_inconsistent = |member: &MemberRead<'h>| {
            let read = member.ops().filter(|op| op.is_ok()).last();
            read.and_then(|read| self.read_matches_recent_balances(read)) == Some(false)
        };
        members.find(is_inconsistent).map(|member| member.node)
    }

    /// Whether the balances of a read were all possible at one instant shortly before the read.
    fn read_matches_recent_balances(&self, read: Op<'h>) -> Option<bool> {
        let (found, response) = (self.balances(read)?, read.completion?);
        let mut bounds = vec![(self.opening, self.opening); found.len()];
        let fits = |bounds: &[(i128, i128)]| {
            let mut both = bounds.iter().zip(&found);
            both.all(|((low, high), balance)| (low..=high).contains(&balance))
        };
        let mut events = Vec::new();
        let transfers = self.history.ops_of(&["transfer"]);
        for op in transfers.filter(|op| op.outcome() != Outcome::Fail) {
            let transfer = self.parse_transfer(op)?;
            let ok = op.completion.filter(|_| op.is_ok());
            events.extend(
                ok.into_iter()
                    .chain([op.invoke])
                    .map(|event| (event, transfer)),
            );
        }
        events.retain(|(event, _)| event.index() < response.index());
        events.sort_unstable_by_key(|(event, _)| event.index());
        for (event, Transfer { from, to, amount }) in events {
            if event.time() + LAG_MAX_NS >= read.start() && fits(&bounds) {
                return Some(true);
            }
            if event.kind() == Kind::Invoke {
                bounds[from].0 -= amount;
                bounds[to].1 += amount;
            } else {
                bounds[from].1 -= amount;
                bounds[to].0 += amount;
            }
        }
        Some(fits(&bounds))
    }
}

/// Whether a subset of the transfers changes the balances by `difference`. True if the search gives
/// up.
fn subset_may_explain_difference(mut transfers: Vec<Transfer>, difference: Vec<i128>) -> bool {
    // Processing one account at a time keeps the set of partial sums small.
    transfers.sort_unstable_by_key(|transfer| transfer.from.min(transfer.to));
    let mut bounds = vec![(0, 0); difference.len()];
    for transfer in &transfers {
        bounds[transfer.from].0 -= transfer.amount;
        bounds[transfer.to].1 += transfer.amount;
    }
    let is_in = |remainder: &[i128], bounds: &[(i128, i128)]| {
        let mut both = remainder.iter().zip(bounds);
        both.all(|(remainder, (low, high))| (low..=high).contains(&remainder))
    };
    let mut remainders = FxHashSet::from_iter([difference]);
    remainders.retain(|remainder| is_in(remainder, &bounds));
    let mut steps = 0;
    for Transfer { from, to, amount } in transfers {
        steps += remainders.len() * bounds.len();
        if steps > STEPS_MAX {
            return true;
        }
        bounds[from].0 += amount;
        bounds[to].1 -= amount;
        let applied = remainders.iter().cloned().map(|mut remainder| {
            remainder[from] += amount;
            remainder[to] -= amount;
            remainder
        });
        remainders.extend(applied.collect::<Vec<_>>());
        remainders.retain(|remainder| is_in(remainder, &bounds));
    }
    !remainders.is_empty()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::{Verdict, script};

    fn verdict_with_final_reads(reads: &str) -> Verdict {
        let text = format!(
            r#"param accounts ["a","b"]
            param opening_balance 10
            0-1 A transfer - {{"from":"a","to":"b","amount":3}} -> null
            2-3 B transfer - {{"from":"a","to":"b","amount":2}} -> info timeout
            4-5 A transfer - {{"from":"b","to":"a","amount":1}} -> fail mismatch
            6-7 A read - null -> {{"a":10,"b":10}} @n1
            8 observer asked - {{"until_ns":8000000}}
            {reads}"#
        );
        check_ledger(&script::history("bank", &text))
            .unwrap()
            .verdict
    }

    #[test]
    fn final_balances_follow_from_the_transfers() {
        let read = |a: u64| format!(r#"9-10 A read - null -> {{"a":{a},"b":{}}} @n1"#, 20 - a);
        for a in 0..=20 {
            assert_eq!(
                verdict_with_final_reads(&read(a)) == Verdict::Valid,
                a == 5 || a == 7,
                "{a}"
            );
        }
        assert!(matches!(verdict_with_final_reads(""), Verdict::Unknown(_)));
    }

    #[test]
    fn only_the_last_read_of_each_server_counts() {
        let reads = r#"9-10 A read - null -> {"a":10,"b":10} @n1
            11-12 A read - null -> {"a":7,"b":13} @n2"#;
        assert_eq!(verdict_with_final_reads(reads), Verdict::Invalid);
        assert_eq!(
            verdict_with_final_reads(&reads.replace("n2", "n1")),
            Verdict::Valid
        );
    }

    proptest! {
        #[test]
        fn the_search_agrees_with_brute_force(
            transfers in prop::collection::vec((0..3usize, 1..3usize, 1..4i128), 0..7),
            a in -4..5i128,
            b in -4..5i128,
        ) {
            let transfer = |(from, step, amount)| Transfer { from, to: (from + step) % 3, amount };
            let transfers: Vec<Transfer> = transfers.into_iter().map(transfer).collect();
            let difference = vec![a, b, -a - b];
            let is_possible = (0..1 << transfers.len()).any(|subset: usize| {
                let mut sum = vec![0; 3];
                for (_, one) in transfers.iter().enumerate().filter(|(at, _)| subset >> at & 1 == 1) {
                    sum[one.from] -= one.amount;
                    sum[one.to] += one.amount;
                }
                sum == difference
            });
            prop_assert_eq!(subset_may_explain_difference(transfers, difference), is_possible);
        }
    }
}

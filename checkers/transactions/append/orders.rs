//! Searches the possible orders of unobserved appends.
//!
//! A history satisfies a level if it does so under some version order. Reads determine most of that
//! order; unobserved appends come last, in any order:
//!
//! ```text
//! x = [3 1], unobserved appends 4 (T1) and 5 (T2):    [3 1 4 5] or [3 1 5 4]
//! ```
//!
//! The search starts with one candidate order. A cycle depends on adjacent pairs in it, at least
//! one of which is reversed in every order that satisfies the level. First, one pair is reversed in
//! each cyclic component for as long as that makes progress; a few rounds nearly always suffice.
//! Remaining cycles are decided one at a time by reversing each of their pairs in turn. If a
//! failure does not depend on the reversed pair, the other pairs are skipped. The worst case is
//! exponential.

use super::lists::{AppendPair, ListVersions};
use crate::cycles::Cycles;
use crate::graph::Dep;
use crate::input::Transactions;
use crate::walk::Cycle;

/// The number of orders to try before the search is abandoned.
const ORDERS_MAX: usize = 1 << 12;
/// The number of greedy rounds before the exhaustive search.
const ROUNDS_MAX: usize = 1 << 6;

/// Returns the first cycles found if every order of the unobserved appends has a cycle, and none
/// otherwise. `find` searches one order for cycles.
pub(super) fn find_unavoidable_cycles(
    txns: &Transactions<'_>,
    lists: &ListVersions,
    find: impl Fn(&ListVersions) -> Cycles,
) -> Cycles {
    let mut search = OrderSearch {
        txns,
        lists: lists.with_unobserved_appends_ordered(txns),
        find,
        reversed: Vec::new(),
        tried: 0,
        first: None,
    };
    for _ in 0..ROUNDS_MAX {
        let cycles = (search.find)(&search.lists);
        if cycles.found.is_empty() {
            return cycles;
        }
        if !search.swap_appends_greedily(&cycles) {
            break;
        }
    }
    search.reversed.clear();
    match search.find_unavoidable_cycles() {
        Ok(Some(_)) => search.first.unwrap_or_default(),
        Ok(None) => Cycles::default(),
        Err(unknown) => unknown,
    }
}

struct OrderSearch<'a, 'h, F> {
    txns: &'a Transactions<'h>,
    lists: ListVersions,
    find: F,
    /// Pairs of appends that were swapped and must not be swapped back.
    reversed: Vec<AppendPair>,
    tried: usize,
    first: Option<Cycles>,
}

impl<F: Fn(&ListVersions) -> Cycles> OrderSearch<'_, '_, F> {
    /// Swaps one pair of appends in each cycle, but no pair twice. Returns whether any was swapped.
    fn swap_appends_greedily(&mut self, cycles: &Cycles) -> bool {
        let before = self.reversed.len();
        for cycle in &cycles.each {
            let pairs = self.swappable_appends_in(cycle);
            if let Some(pair) = pairs.into_iter().find(|pair| !self.reversed.contains(pair)) {
                self.lists.swap_appends(pair);
                self.reversed.push(pair.reversed());
            }
        }
        self.reversed.len() > before
    }

    /// Searches the orders of unobserved appends exhaustively. Returns `None` if one is acyclic,
    /// and otherwise the swapped pairs that the cycles depend on. Fails if the search is abandoned.
    fn find_unavoidable_cycles(&mut self) -> Result<Option<Vec<AppendPair>>, Cycles> {
        self.tried += 1;
        let cycles = (self.find)(&self.lists);
        let Some(found) = cycles.found.first() else {
            return if cycles.is_empty() {
                Ok(None)
            } else {
                Err(cycles)
            };
        };
        if self.tried > ORDERS_MAX {
            return Err(Cycles {
                undecided: vec![found.anomaly],
                ..Cycles::default()
            });
        }
        let pairs = self.swappable_appends_in(&found.cycle);
        // A cycle of only ww and wr edges merely shows that this order is impossible.
        if found.cycle.steps.iter().any(|&(_, dep)| dep == Dep::Rw) {
            self.first.get_or_insert(cycles);
        }
        let mut because = Vec::new();
        for pair in pairs {
            if self.reversed.contains(&pair) {
                because.push(pair);
                continue;
            }
            let reversed = pair.reversed();
            self.reversed.push(reversed);
            self.lists.swap_appends(pair);
            let refuted = self.find_unavoidable_cycles()?;
            self.lists.swap_appends(reversed);
            self.reversed.pop();
            let Some(mut others) = refuted else {
                return Ok(None);
            };
            if !others.contains(&reversed) {
                return Ok(Some(others));
            }
            others.retain(|&other| other != reversed);
            because.append(&mut others);
        }
        Ok(Some(because))
    }

    /// The pairs of adjacent unobserved appends that a cycle depends on.
    fn swappable_appends_in(&self, cycle: &Cycle) -> Vec<AppendPair> {
        let steps = &cycle.steps;
        let next = |at: usize| steps[(at + 1) % steps.len()].0;
        let writes = (0..steps.len()).filter(|&at| steps[at].1 == Dep::Ww);
        let pair = |at: usize| {
            self.lists
                .find_consecutive_appends(self.txns, steps[at].0, next(at))
        };
        writes.filter_map(pair).collect()
    }
}

#[cfg(test)]
mod tests {
    use testing::script;
    use verdict::{Budget, CheckResult, Checker, Verdict};

    fn check_at_level(level: &str, text: &str) -> CheckResult {
        let text = format!("param level \"{level}\"\n{text}");
        super::super::Append.check(&script::history("append", &text), &Budget::unlimited())
    }

    #[track_caller]
    fn assert_valid(level: &str, text: &str) {
        let verdict = check_at_level(level, text).verdict;
        assert_eq!(verdict, Verdict::Valid, "{level}");
    }

    fn violation_summary(level: &str, text: &str) -> String {
        let example = check_at_level(level, text).counterexample;
        example.expect("a counterexample").summary
    }

    /// C sees B's appends but not A's, D sees A's but not B's, and `x` is never read.
    const OPPOSITE_VIEWS: &str = r#"
        0-8 A txn - [["append","x",1],["append","u",1],["append","z",1]]
        0-9 B txn - [["append","x",2],["append","y",1],["append","v",1]]
        0-9 C txn - [["r","y",null],["r","z",null]] -> [["r","y",[1]],["r","z",[]]]
        0-9 D txn - [["r","u",null],["r","v",null]] -> [["r","u",[1]],["r","v",[]]]"#;

    /// Gives each operation without a result its argument as the result.
    fn with_arguments_as_results(text: &str) -> String {
        let line = |line: &str| match line.split_once(" - ") {
            Some((_, argument)) if !line.contains("->") => format!("{line} -> {argument}\n"),
            _ => format!("{line}\n"),
        };
        text.lines().map(line).collect()
    }

    #[test]
    fn unobserved_appends_must_have_some_order() {
        let both = with_arguments_as_results(OPPOSITE_VIEWS);
        let apart = both.replace(r#""x",2"#, r#""w",2"#);
        for (level, name) in [
            ("monotonic-view", "G-monotonic"),
            ("consistent-view", "G-single"),
            ("parallel-snapshot-isolation", "G-single"),
            ("update-serializable", "G-single"),
        ] {
            let summary = violation_summary(level, &both);
            assert!(summary.starts_with(name), "{level}: {summary}");
            assert_valid(level, &apart);
            // Either reader alone is consistent with one order of A and B.
            for reader in ["C txn", "D txn"] {
                let lines = both.lines().filter(|line| !line.contains(reader));
                let one: String = lines.map(|line| format!("{line}\n")).collect();
                assert_valid(level, &one);
            }
        }
        assert_valid("causal-cerone", &both);
    }

    /// A lost update is reported if session order puts an unobserved append between a read and its
    /// write.
    #[test]
    fn unobserved_append_can_cause_a_lost_update() {
        let text = r#"
            0-1 A txn - [["append","x",1]] -> [["append","x",1]]
            2-3 A txn - [["r","x",null],["append","x",2]] -> [["r","x",[]],["append","x",2]]"#;
        assert_valid("cursor-stability", text);
        let counting = format!("param session_order \"always\"\n{text}");
        let summary = violation_summary("cursor-stability", &counting);
        assert!(summary.starts_with("lost-update-process"), "{summary}");
    }
}

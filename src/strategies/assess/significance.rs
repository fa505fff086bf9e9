//! Decides whether the runs with a change went better than those without it, or were only lucky.
//!
//! If a change does nothing, every way to deal the bad runs out among the two sides is equally likely.
//! The probability that all of them fall on the side without it is the p-value of Fisher's exact test.
//! It needs no guess of how often a risk shows: a rarer one simply takes more runs.
//!
//! The first bad run does not count, because it is the reason for the test: it would be on that side anyway.

use super::record::{AdvisedChange, Assessment, EventResult, Problem, Targets, Variant};
use super::risks::Sign;
use super::sample::Sample;
use deployments::configuration::Risk;

/// All comparisons of a step share this level. The test is repeated as runs arrive, which gives chance
/// more tries, so it takes 2% to keep useless changes under 5% of the simulated assessments.
const SIGNIFICANCE_LEVEL: f64 = 0.02;
/// The search builds on a change from this p-value on. Three runs a side reach it if the risk always shows.
const PROVISIONAL_LEVEL: f64 = 0.1;
/// A risk that would need more runs than this on one side is too rare to test a change.
const RUNS_MAX: usize = 20;
/// Unless its runs are slow, it takes this many to call a risk too rare, because a frequent one misses two now and then.
const RARE_RUNS_MIN: usize = 4;
/// All events share this time for runs without a change, so that one slow event does not hold up the others.
const SHARED_TIME_MS: u64 = 8 * 3_600_000;
/// However slow its runs are, an event gets enough of them for a risk that always shows.
const SLOW_RUNS_MAX: usize = 5;
/// About what a run takes besides its faults.
const OVERHEAD_MS: u64 = 20_000;
/// A change lessens a risk if its worst figure is at most the best one without it, divided by this.
const LESSENING_FACTOR: u64 = 2;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Effect {
    Useless,
    /// No run with the change has measured the risk yet.
    Unknown,
    Lessens,
    Removes,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Proof {
    Confirmed,
    /// It needs about this many further runs without the change, and with it.
    Needs([usize; 2]),
    TooRare,
}

/// One run that measured the risk.
#[derive(Clone, Copy)]
struct Observation {
    has_hit_leader: bool,
    /// The figure of the risk, such as the lost writes; 0 if the run does not show it.
    figure: u64,
    /// These include a loss that is no risk.
    lost_writes: u64,
}

/// The runs of one side.
#[derive(Clone, Default)]
pub struct Side {
    observations: Vec<Observation>,
    unmeasured: usize,
    /// The time until the faults ended, in all its runs together.
    total_ms: u64,
}

impl Side {
    fn of(targets: Targets, result: &EventResult, problem: &Problem, variant: &Variant) -> Side {
        let mut side = Side::default();
        for run in result.runs_of(variant) {
            if run.target() != problem.target {
                continue;
            }
            let end_ms = run.impact.as_ref().and_then(|impact| impact.end_ms);
            side.total_ms = side.total_ms.saturating_add(end_ms.unwrap_or(0));
            let lost_writes = run.impact.as_ref().and_then(|impact| impact.lost_writes);
            match figure_of(targets, result, run, problem.risk) {
                Some(figure) => side.observations.push(Observation {
                    has_hit_leader: run.hit_leader(),
                    figure,
                    lost_writes: lost_writes.unwrap_or(0),
                }),
                None => side.unmeasured += 1,
            }
        }
        side
    }

    pub fn runs(&self) -> usize {
        self.observations.len()
    }

    /// The further runs, which could not tell whether the risk is there.
    pub fn unmeasured(&self) -> usize {
        self.unmeasured
    }

    /// The figures of the runs that show the risk.
    pub fn figures(&self) -> impl Iterator<Item = u64> {
        let figures = self.observations.iter().map(|run| run.figure);
        figures.filter(|&figure| figure > 0)
    }

    pub fn most_lost_writes(&self) -> u64 {
        let losses = self.observations.iter().map(|run| run.lost_writes);
        losses.max().unwrap_or(0)
    }

    pub fn hits(&self) -> usize {
        self.figures().count()
    }

    fn run_ms(&self) -> u64 {
        let runs = (self.runs() + self.unmeasured).max(1);
        OVERHEAD_MS.saturating_add(self.total_ms / runs as u64)
    }

    /// The runs without a result may be the bad ones, so there must be few.
    fn is_reliable(&self) -> bool {
        self.unmeasured <= 1 + self.runs() / 4
    }

    fn without_first_hit(&self) -> Side {
        let mut side = self.clone();
        if let Some(first) = side.observations.iter().position(|run| run.figure > 0) {
            side.observations.remove(first);
        }
        side
    }

    /// The number of runs in which the victim had this role, and of those that show the risk.
    fn count(&self, has_hit_leader: bool) -> (usize, usize) {
        let all = self.observations.iter();
        let alike = Vec::from_iter(all.filter(|run| run.has_hit_leader == has_hit_leader));
        let hits = alike.iter().filter(|run| run.figure > 0).count();
        (alike.len(), hits)
    }
}

/// `None` if the run cannot tell whether the risk is there.
fn figure_of(targets: Targets, result: &EventResult, run: &Sample, risk: Risk) -> Option<u64> {
    let signs = targets.signs(&result.event, run);
    let impact = run.impact.clone().unwrap_or_default();
    // Writes that never resume are no improvement on writes that resume late.
    let is_worse = match risk {
        Risk::LongOutage => signs.contains_key(&Risk::NoService) || run.never_resumed(),
        Risk::NoService => run.never_resumed(),
        _ => false,
    };
    match signs.get(&risk) {
        Some(Sign::Doubtful) => None,
        Some(_) => Some(match risk {
            Risk::LostWrites => impact.lost_writes.unwrap_or(1),
            Risk::TwoLeaders => impact.two_leaders_ms.unwrap_or(1).max(1),
            Risk::LongOutage => run.longest_outage_ms().unwrap_or(1),
            _ => 1,
        }),
        None if is_worse => Some(u64::MAX),
        None if risk == Risk::LostWrites && impact.lost_writes.is_none() => None,
        None => targets.is_measured(&result.event, run).then_some(0),
    }
}

/// The probability that none of `with` runs is among `hits` that are drawn from all runs.
fn probability_of_luck(without: usize, hits: usize, with: usize) -> f64 {
    let mut probability = 1.0;
    for drawn in 0..hits {
        probability *= (without - drawn) as f64 / (without + with - drawn) as f64;
    }
    probability
}

pub struct Comparison {
    pub without: Side,
    pub with: Side,
    /// How many events the assessment has.
    events: usize,
}

impl Comparison {
    /// `variants` are those without the change and with it.
    pub fn of(all: &Assessment, problem: &Problem, variants: [&Variant; 2]) -> Option<Comparison> {
        let result = all.event(&problem.event)?;
        let [without, with] =
            variants.map(|variant| Side::of(all.targets, result, problem, variant));
        Some(Comparison {
            without,
            with,
            events: all.events.len(),
        })
    }

    pub fn effect(&self) -> Effect {
        let least_without = self.without.figures().min().unwrap_or(0);
        match self.with.figures().max() {
            _ if !self.with.is_reliable() => Effect::Useless,
            None if self.with.runs() == 0 => Effect::Unknown,
            None => Effect::Removes,
            Some(most) if most <= least_without / LESSENING_FACTOR => Effect::Lessens,
            Some(_) => Effect::Useless,
        }
    }

    /// Only runs whose victims had the same role are compared, because one that missed the leader
    /// would confirm any change.
    fn p_value(&self) -> f64 {
        let counted = self.without.without_first_hit();
        let mut p_value = 1.0;
        for has_hit_leader in [false, true] {
            let (without, hits) = counted.count(has_hit_leader);
            p_value *= probability_of_luck(without, hits, self.with.count(has_hit_leader).0);
        }
        p_value
    }

    /// How far the runs are from proving the effect, if it is one of this many that were looked for.
    pub fn proof(&self, comparisons: usize) -> Proof {
        self.proof_at(SIGNIFICANCE_LEVEL / comparisons.max(1) as f64)
    }

    /// How far they are from making it likely.
    pub fn provisional_proof(&self) -> Proof {
        self.proof_at(PROVISIONAL_LEVEL)
    }

    fn proof_at(&self, allowed: f64) -> Proof {
        // A p-value of exactly the limit must not depend on rounding.
        let is_enough = |p_value: f64| p_value <= allowed * (1.0 + 1e-9);
        if is_enough(self.p_value()) {
            return Proof::Confirmed;
        }
        let done = [self.without.runs(), self.with.runs()];
        if !self.without.is_reliable() || done[0] == 0 {
            return Proof::TooRare;
        }
        let would_suffice = |without: usize, with: usize| {
            let expected_hits = self.without.hits() * without / done[0];
            let counted_hits = expected_hits.saturating_sub(1);
            is_enough(probability_of_luck(without - 1, counted_hits, with))
        };
        // A run that waits for a failover in vain is slow, and many quick runs with the change can replace it.
        let without_ms = self.without.run_ms();
        let with_ms = if done[1] > 0 {
            self.with.run_ms()
        } else {
            without_ms
        };
        let affordable = (SHARED_TIME_MS / self.events as u64 / without_ms) as usize;
        let without_max = affordable.clamp(SLOW_RUNS_MAX, RUNS_MAX).max(done[0]);
        let mut options = Vec::new();
        let mut with = RUNS_MAX.max(done[1]);
        for without in done[0]..=without_max {
            // Runs whose victims had another role are no evidence, so what is done may only seem to suffice.
            let with_min = done[1] + usize::from(without == done[0]);
            while with > with_min && would_suffice(without, with - 1) {
                with -= 1;
            }
            if with >= with_min && would_suffice(without, with) {
                options.push([without - done[0], with - done[1]]);
            }
        }
        let time_ms = |&[without, with]: &[usize; 2]| {
            without as u128 * u128::from(without_ms) + with as u128 * u128::from(with_ms)
        };
        let quickest = options.into_iter().min_by_key(time_ms);
        match quickest {
            Some(counts) => Proof::Needs(counts),
            None if done[0] < RARE_RUNS_MIN && without_max > SLOW_RUNS_MAX => {
                Proof::Needs([RARE_RUNS_MIN - done[0], 0])
            }
            None => Proof::TooRare,
        }
    }
}

impl Assessment {
    /// The runs by which a change was judged.
    pub(super) fn comparison_of(&self, change: &AdvisedChange) -> Option<Comparison> {
        let variants = [&change.without, &change.with];
        Comparison::of(self, change.problems.first()?, variants)
    }

    pub fn is_confirmed(&self, change: &AdvisedChange) -> bool {
        self.comparison_of(change).is_some_and(|comparison| {
            comparison.effect() >= Effect::Lessens
                && comparison.proof(change.comparisons) == Proof::Confirmed
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each word is the figure of a run. `f` marks one that hit a follower, and `?` one without a result.
    fn side(words: &str) -> Side {
        let mut side = Side::default();
        for word in words.split_whitespace() {
            match word.trim_start_matches('f').parse() {
                Ok(figure) => side.observations.push(Observation {
                    has_hit_leader: !word.starts_with('f'),
                    figure,
                    lost_writes: figure,
                }),
                Err(_) => side.unmeasured += 1,
            }
        }
        side
    }

    fn compare(without: &str, with: &str) -> Comparison {
        Comparison {
            without: side(without),
            with: side(with),
            events: 20,
        }
    }

    #[test]
    fn the_effect_follows_from_the_worst_run_with_the_change() {
        for (without, with, effect) in [
            ("9 9", "0 0", Effect::Removes),
            ("9 0 12", "4 0", Effect::Lessens),
            ("9 0 12", "0 5", Effect::Useless),
            ("1 1", "0 0 1", Effect::Useless),
            ("9", "?", Effect::Unknown),
            ("9", "0 ? ?", Effect::Useless),
        ] {
            assert_eq!(compare(without, with).effect(), effect, "{without}; {with}");
        }
    }

    #[test]
    fn a_rarer_risk_and_more_comparisons_need_more_runs() {
        for (without, with, comparisons, proof) in [
            ("1", "0", 1, Proof::Needs([3, 4])),
            ("1 1 1 1", "0 0 0 0", 1, Proof::Needs([0, 1])),
            ("1 1 1 1 1", "0 0 0 0", 1, Proof::Confirmed),
            ("1 1 1 1 1", "0 0 0 0", 3, Proof::Needs([0, 2])),
            ("1 0 1 0", "0 0 0", 1, Proof::Needs([6, 10])),
            ("1 0 0", "0 0 0", 3, Proof::Needs([1, 0])),
            ("1 0 0 0", "0 0 0", 3, Proof::TooRare),
        ] {
            let found = compare(without, with).proof(comparisons);
            assert_eq!(found, proof, "{without}; {with}; {comparisons}");
        }
    }

    #[test]
    fn quick_runs_with_the_change_replace_slow_ones_without_it() {
        let mut comparison = compare("1 1 1 1", "0");
        assert_eq!(comparison.proof(4), Proof::Needs([1, 5]));
        comparison.without.total_ms = 4 * 280_000;
        assert_eq!(comparison.proof(4), Proof::Needs([0, 8]));
    }

    #[test]
    fn a_slow_event_gets_more_runs_if_it_is_the_only_one() {
        let mut comparison = compare("1 0 1 0", "0");
        comparison.without.total_ms = 4 * 220_000;
        assert_eq!(comparison.proof(20), Proof::TooRare);
        comparison.events = 2;
        assert!(matches!(comparison.proof(20), Proof::Needs(_)));
    }

    #[test]
    fn runs_that_missed_the_leader_prove_nothing() {
        let missed = compare("1 1 1 1 1 f0", "f0 f0 f0 f0 f0 f0");
        assert_ne!(missed.proof(1), Proof::Confirmed);
        assert_eq!(
            compare("1 1 1 1 1 f0", "0 f0 0 0 0").proof(1),
            Proof::Confirmed
        );
    }
}

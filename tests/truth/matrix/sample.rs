//! Chooses the transformations of the pairs.

use std::collections::HashMap;
use std::mem::discriminant;

use random::Seed;

use crate::pairs::{DefectFaultPair, Matrix};
use crate::run::Case;
use crate::testbed::Testbed;
use crate::transform::{Transformation, are_compatible};

/// How many defects share one transformed twin, at most.
const DEFECTS_PER_TWIN: usize = 5;

fn transformed(pair: &DefectFaultPair, list: &[Transformation]) -> Option<DefectFaultPair> {
    let (testbed, mut pair) = (Testbed::for_pair(pair).ok()?, pair.clone());
    let applies = are_compatible(list) && list.iter().all(|it| it.applies_to(&pair, testbed));
    pair.transformations = list.to_vec();
    pair.transformations.sort_unstable();
    pair.id += &pair.id_suffix();
    applies.then_some(pair)
}

impl Matrix {
    /// The pairs to which all of these transformations apply, with them.
    pub fn with_transformations(self, list: &[Transformation]) -> Matrix {
        let pairs = self.pairs.iter().filter_map(|pair| transformed(pair, list));
        Matrix {
            pairs: pairs.collect(),
            ..self
        }
    }

    /// Every pair under each of these transformations that applies to it, one at a time.
    pub fn with_each_transformation(self, list: &[Transformation]) -> Matrix {
        let pairs = self
            .pairs
            .iter()
            .flat_map(|pair| list.iter().filter_map(|&one| transformed(pair, &[one])));
        Matrix {
            pairs: pairs.collect(),
            ..self
        }
    }

    /// Up to `count` random pairs. Every combination of a kind of defect and its transformations is
    /// drawn once before any is drawn again.
    pub fn into_even_sample(self, count: usize, seed: u64) -> Matrix {
        let (mut drawn, mut rounds) = (HashMap::new(), Vec::new());
        for pair in Seed::new(seed).dice("sample").shuffled(&self.pairs) {
            let round = drawn
                .entry((discriminant(&pair.defect), pair.id_suffix()))
                .or_insert(0);
            *round += 1;
            rounds.push((*round, pair));
        }
        rounds.sort_by_key(|(round, _)| *round);
        Matrix {
            pairs: rounds
                .into_iter()
                .map(|(_, pair)| pair)
                .take(count)
                .collect(),
            exclusions: Vec::new(),
        }
    }

    /// Gives each pair another transformation. Those that apply to few pairs choose first.
    pub fn with_one_transformation_each(mut self) -> Matrix {
        let mut all = Transformation::all().to_vec();
        all.sort_by_cached_key(|&one| {
            self.pairs
                .iter()
                .filter_map(|it| transformed(it, &[one]))
                .count()
        });
        for one in all {
            let mut plain = self
                .pairs
                .iter_mut()
                .filter(|it| it.transformations.is_empty());
            if let Some((changed, pair)) =
                plain.find_map(|pair| Some((transformed(pair, &[one])?, pair)))
            {
                *pair = changed;
            }
        }
        self
    }

    /// Up to `count` random pairs: first under each transformation, and then under two at once.
    pub fn into_transformed(self, count: usize, seed: u64) -> Matrix {
        let (mut dice, all) = (
            Seed::new(seed).dice("transformations"),
            Transformation::all(),
        );
        let twos = all.iter().flat_map(|&a| {
            all.iter()
                .filter(move |&&b| a < b)
                .map(move |&b| vec![a, b])
        });
        let twos = dice.shuffled(&Vec::from_iter(twos));
        let twin = |pair: &DefectFaultPair| Some(Case::for_pair(pair).ok()?.control_case().id);
        let lists = all.iter().map(|&one| vec![one]).chain(twos);
        let pairs = lists.flat_map(|list| {
            let shuffled = dice.shuffled(&self.pairs);
            let candidates =
                Vec::from_iter(shuffled.iter().filter_map(|it| transformed(it, &list)));
            let first = candidates.first().and_then(twin);
            candidates
                .into_iter()
                .filter(move |it| twin(it) == first)
                .take(DEFECTS_PER_TWIN)
        });
        Matrix {
            pairs: pairs.take(count).collect(),
            exclusions: Vec::new(),
        }
    }
}

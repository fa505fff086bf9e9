//! Generates texts from rules, for the comparisons with bash and Compose.

use proptest::prelude::Rng as _;
use proptest::test_runner::{RngAlgorithm, TestRng};

/// Each rule is a choice between `|`, in which `<name>` stands for a choice of that rule, and `¦` for a bar.
pub type Rules = [(&'static str, &'static str)];

/// Beyond this depth, the first choice of each rule ends the recursion.
const DEPTH_MAX: usize = 6;

/// `SCHISM_GRAMMAR_SEED` selects other texts.
pub fn random() -> TestRng {
    let seed = std::env::var("SCHISM_GRAMMAR_SEED").map_or(1, |text| text.parse().unwrap());
    TestRng::from_seed(RngAlgorithm::ChaCha, &[seed; 32])
}

pub fn generate(rules: &Rules, rule: &str, random: &mut TestRng) -> String {
    choose(rules, rule, random, 0)
}

fn choose(rules: &Rules, rule: &str, random: &mut TestRng, depth: usize) -> String {
    let (_, choices) = rules.iter().find(|(name, _)| *name == rule).unwrap();
    let choices = Vec::from_iter(choices.split('|'));
    let index = if depth > DEPTH_MAX {
        0
    } else {
        random.next_u32() as usize % choices.len()
    };
    let mut text = choices[index].replace('¦', "|");
    for (name, _) in rules {
        let placeholder = format!("<{name}>");
        while text.contains(&placeholder) {
            text = text.replacen(&placeholder, &choose(rules, name, random, depth + 1), 1);
        }
    }
    text
}

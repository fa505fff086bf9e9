//! Splits the runs of the matrix into parts that take about equally long.

use std::cmp::Reverse;
use std::str::FromStr;

use crate::error::Result;
use crate::run::Case;

/// One of `count` parts, numbered from 1.
#[derive(Clone, Copy)]
pub struct Shard {
    number: usize,
    count: usize,
}

impl FromStr for Shard {
    type Err = &'static str;

    fn from_str(text: &str) -> std::result::Result<Shard, Self::Err> {
        let (number, count) = text.split_once('/').unwrap_or_default();
        match (number.parse(), count.parse()) {
            (Ok(number), Ok(count)) if (1..=count).contains(&number) => Ok(Shard { number, count }),
            _ => Err("write a shard such as 2/5"),
        }
    }
}

impl Shard {
    /// Deals the runs out in turn, the longest first. Each shard keeps their order.
    pub fn select(self, cases: Vec<Case>) -> Result<Vec<Case>> {
        let mut longest_first = Vec::from_iter(cases.into_iter().enumerate());
        longest_first.sort_by_key(|(_, case)| Reverse(case.expected_seconds()));
        let own = longest_first.into_iter().skip(self.number - 1);
        let mut own = Vec::from_iter(own.step_by(self.count));
        if own.is_empty() {
            return Err("this shard has no run; use fewer shards".into());
        }
        own.sort_by_key(|(position, _)| *position);
        Ok(own.into_iter().map(|(_, case)| case).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pairs::Matrix;

    #[test]
    fn every_run_is_in_exactly_one_shard() {
        let cases = crate::shuffled_cases(&Matrix::generate().pairs).unwrap();
        let mut sharded = Vec::new();
        for text in ["1/3", "2/3", "3/3"] {
            let own = text.parse::<Shard>().unwrap().select(cases.clone());
            sharded.extend(own.unwrap().into_iter().map(|case| case.id));
        }
        let mut all = Vec::from_iter(cases.into_iter().map(|case| case.id));
        all.sort();
        sharded.sort();
        assert_eq!(sharded, all);
    }

    #[test]
    fn a_shard_must_exist() {
        for text in ["0/3", "4/3", "3", "a/b"] {
            assert!(text.parse::<Shard>().is_err(), "{text}");
        }
    }
}

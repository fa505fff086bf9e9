//! The rules by which a table workload chooses arguments.

use serde_json::Value;

use crate::random::Random;

/// How an argument is chosen.
#[derive(Debug, Clone, PartialEq)]
pub enum ValueRule {
    /// Always this value.
    Constant(Value),
    /// An integer between these two, inclusive: `"0..4"`.
    Range(i64, i64),
    /// A positive integer that no other argument has: `"unique"`.
    Unique,
    /// The number of the calling thread: `"thread"`.
    Thread,
    /// One of these constants: `{ one-of = [...] }`.
    OneOf(Vec<Value>),
    /// A list with one rule for each element.
    List(Vec<ValueRule>),
    /// An object with one rule for each field.
    Object(Vec<(String, ValueRule)>),
}

impl ValueRule {
    /// Parses a rule.
    ///
    /// # Errors
    /// What is wrong with it, and the remedy.
    pub fn parse(written: &Value) -> Result<ValueRule, String> {
        Ok(match written {
            Value::String(text) if text == "unique" => ValueRule::Unique,
            Value::String(text) if text == "thread" => ValueRule::Thread,
            Value::String(text) => {
                let ends = text.split_once("..");
                let ends = ends.and_then(|(low, high)| low.parse().ok().zip(high.parse().ok()));
                match ends {
                    Some((low, high)) if low <= high => ValueRule::Range(low, high),
                    // A misspelled rule must not become a constant.
                    _ => {
                        return Err(format!(
                            "{written} is not \"unique\", \"thread\" or a range such as \"0..4\"; \
                             for a constant text, write {{ one-of = [{written}] }}"
                        ));
                    }
                }
            }
            Value::Array(items) => {
                let rules = items.iter().map(ValueRule::parse);
                ValueRule::List(rules.collect::<Result<_, _>>()?)
            }
            Value::Object(fields) => match fields.get("one-of") {
                Some(Value::Array(items)) if !items.is_empty() && fields.len() == 1 => {
                    ValueRule::OneOf(items.clone())
                }
                Some(_) => return Err("`one-of` stands alone, with a list of values".to_owned()),
                None => {
                    let rule = |(name, field): (&String, _)| {
                        Ok::<_, String>((name.clone(), ValueRule::parse(field)?))
                    };
                    ValueRule::Object(fields.iter().map(rule).collect::<Result<_, _>>()?)
                }
            },
            constant => ValueRule::Constant(constant.clone()),
        })
    }

    /// Draws a value. `uniques` counts the unique values so far.
    pub(super) fn draw(&self, random: &mut Random, thread: usize, uniques: &mut u64) -> Value {
        match self {
            ValueRule::Constant(value) => value.clone(),
            ValueRule::Range(low, high) => {
                let offset = random.below(low.abs_diff(*high).saturating_add(1));
                low.saturating_add_unsigned(offset).into()
            }
            ValueRule::Unique => {
                *uniques += 1;
                (*uniques).into()
            }
            ValueRule::Thread => thread.into(),
            ValueRule::OneOf(all) => all[random.below(all.len() as u64) as usize].clone(),
            ValueRule::List(rules) => {
                let items = rules.iter().map(|rule| rule.draw(random, thread, uniques));
                items.collect()
            }
            ValueRule::Object(rules) => rules
                .iter()
                .map(|(name, rule)| (name.clone(), rule.draw(random, thread, uniques)))
                .collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use serde_json::json;

    use super::*;
    use crate::random::Seed;

    #[test]
    fn rules_nest_and_ranges_include_both_ends() {
        let written = json!({"a": ["-1..1", "unique"], "b": "thread", "c": {"one-of": ["unique"]}});
        let rule = ValueRule::parse(&written).unwrap();
        let (mut random, mut uniques) = (Seed::new(1).stream(), 0);
        let mut drawn = BTreeSet::new();
        for number in 1..=100 {
            let value = rule.draw(&mut random, 7, &mut uniques);
            let first = value["a"][0].as_i64().unwrap();
            assert_eq!(value, json!({"a": [first, number], "b": 7, "c": "unique"}));
            drawn.insert(first);
        }
        assert_eq!(Vec::from_iter(drawn), [-1, 0, 1]);
    }

    #[test]
    fn a_misspelled_rule_is_an_error() {
        for wrong in [json!("uniqe"), json!("4..0"), json!({"one-of": []})] {
            assert!(ValueRule::parse(&wrong).is_err(), "{wrong}");
        }
    }
}

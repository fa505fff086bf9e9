//! Evaluates the shell's integer expressions.

use std::sync::LazyLock;

use regex::Regex;

use super::scanner::name_at;
use super::state::Shell;
use crate::configuration::limits::DEPTH_MAX;
use crate::configuration::setting::{Place, Setting};
use crate::configuration::unknown;

/// From the weakest to the strongest. An operator precedes those that begin like it.
const LEVELS: [&[&str]; 3] = [
    &["<=", ">=", "==", "!=", "<", ">"],
    &["+", "-"],
    &["*", "/", "%"],
];

impl Shell<'_> {
    /// `None` if the value is unknown. `i=1` and `i++` assign to their variable.
    pub(super) fn calculate(&mut self, text: &str, place: &Place) -> Option<i64> {
        let text = text.trim();
        let name = name_at(text);
        let is_postfix = text.ends_with("++") || text.ends_with("--");
        let (assigned, expression) = match text[name.len()..].trim_start() {
            "++" => (true, format!("{name}+1")),
            "--" => (true, format!("{name}-1")),
            rest if rest.starts_with("+=") => (true, format!("{name}+({})", &rest[2..])),
            rest if rest.starts_with('=') && !rest.starts_with("==") => {
                (true, rest[1..].to_owned())
            }
            _ => (false, text.to_owned()),
        };
        static ASSIGNS: LazyLock<Regex> = LazyLock::new(|| {
            Regex::new(r"\+\+|--|(^|[^=!<>])=([^=]|$)|<<=|>>=").expect("a valid pattern")
        });
        if ASSIGNS.is_match(&expression) {
            self.decline("this form of assignment in an arithmetic expression");
        }
        let mut rest = expression.as_str();
        let value = self
            .expression(&mut rest, 0)
            .filter(|_| rest.trim().is_empty());
        if assigned {
            let text = value.map_or(unknown::mark("$(...)"), |value| value.to_string());
            self.assign(Setting::new(name, text).at(place.clone()));
        }
        // `i++` has the value from before, which a start script does not ask for.
        value.filter(|_| !is_postfix)
    }

    /// The levels take turns: a comparison, a sum, a product, an operand, then a comparison in parentheses.
    fn expression(&self, rest: &mut &str, level: usize) -> Option<i64> {
        let Some(operators) = LEVELS.get(level % (LEVELS.len() + 1)) else {
            return self.operand(rest, level);
        };
        let mut value = self.expression(rest, level + 1)?;
        loop {
            *rest = rest.trim_start();
            let Some(operator) = operators
                .iter()
                .find(|operator| rest.starts_with(**operator))
            else {
                return Some(value);
            };
            *rest = &rest[operator.len()..];
            let operand = self.expression(rest, level + 1)?;
            value = match *operator {
                "+" => value.checked_add(operand)?,
                "-" => value.checked_sub(operand)?,
                "*" => value.checked_mul(operand)?,
                "/" => value.checked_div(operand)?,
                "%" => value.checked_rem(operand)?,
                "<" => (value < operand).into(),
                "<=" => (value <= operand).into(),
                ">" => (value > operand).into(),
                ">=" => (value >= operand).into(),
                "==" => (value == operand).into(),
                _ => (value != operand).into(),
            };
        }
    }

    fn operand(&self, rest: &mut &str, level: usize) -> Option<i64> {
        *rest = rest.trim_start();
        if let Some(inner) = rest.strip_prefix('(').filter(|_| level < 4 * DEPTH_MAX) {
            *rest = inner;
            let value = self.expression(rest, level + 1)?;
            *rest = rest.strip_prefix(')')?;
            return Some(value);
        }
        let name = name_at(rest);
        *rest = &rest[name.len()..];
        let variable = self.scope.variables.get(name);
        let digits = variable.map_or(name, |variable| variable.value.expose());
        i64::from_str_radix(digits, if digits.starts_with('0') { 8 } else { 10 }).ok()
    }
}

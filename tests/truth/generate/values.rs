//! Plausible values for parameters. A parameter that is not named here gets values derived from
//! its declaration, so a new one is generated without a change to this file.

use params::{Param, ParamKind};
use random::Dice;
use serde_json::{Value, json};

use crate::case::{array_or_empty, parse_duration_ms};

/// The port on which conclave's servers talk to each other.
pub const PEER_PORT: &str = "7101";

/// Shorthands for random choices.
pub trait Draw {
    fn chance_percent(&mut self, percent: u64) -> bool;
    fn one_of<T: Clone>(&mut self, choices: &[T]) -> T;
    /// Repeats a draw until it returns `Some`.
    fn draw_until_valid<T>(&mut self, draw: impl FnMut(&mut Self) -> Option<T>) -> T;
}

impl Draw for Dice {
    fn chance_percent(&mut self, percent: u64) -> bool {
        self.below(100) < percent
    }

    fn one_of<T: Clone>(&mut self, choices: &[T]) -> T {
        self.pick(choices).expect("there is a choice").clone()
    }

    fn draw_until_valid<T>(&mut self, mut draw: impl FnMut(&mut Self) -> Option<T>) -> T {
        let valid = (0..10_000).find_map(|_| draw(self));
        valid.expect("the generator's constraints can be met")
    }
}

/// Formats milliseconds as a suite duration, such as `2s` or `1500ms`.
pub fn format_duration(ms: u64) -> Value {
    match ms % 1000 {
        0 => format!("{}s", ms / 1000).into(),
        _ => format!("{ms}ms").into(),
    }
}

/// A table that sets each of the parameters with the given probability.
pub fn draw_params(dice: &mut Dice, declared: &[Param], percent: u64) -> Value {
    let mut table = json!({});
    for param in declared {
        let value = match param.kind {
            ParamKind::Choice(words) => dice.one_of(words).into(),
            _ => draw_near_default(dice, param.name, &param.default()),
        };
        if dice.chance_percent(percent) && value != "" && param.check(&value).is_ok() {
            table[param.name] = value;
        }
    }
    table
}

/// Draws a value for a parameter: one listed here for its name, or else near its default.
pub fn draw_near_default(dice: &mut Dice, name: &str, default: &Value) -> Value {
    let choices = match (name, default, parse_duration_ms(default)) {
        ("clients", ..) => json!([1, 2, 4, 5]),
        ("rate", ..) => json!([2, 10, 30, 60, 150]),
        ("ttl", ..) => json!(["1s", "2s", "4s"]),
        ("tablet-ttl", ..) => json!(["3s", "4s"]),
        ("value-size", ..) => json!([100, 4000]),
        ("writes-per-hold", ..) => json!([5, 20, 60]),
        ("handovers", ..) => json!(["500ms", "300ms,5s"]),
        ("snapshot-every", ..) => json!([20, 200]),
        ("election-timeout", ..) => json!(["400ms", "750ms", "1s"]),
        ("node", ..) => json!(["n1", "n2", "follower"]),
        ("process", ..) => json!(["conclave"]),
        ("command", ..) => json!(["schism"]),
        ("port", ..) => json!([PEER_PORT, "7100,7101"]),
        ("files", ..) => json!(["*"]),
        ("jitter", ..) => json!(["10ms", "50ms"]),
        // Bounds are only relaxed: a correct system may violate a tight one.
        ("drift" | "notice-bound" | "wait", _, Some(ms)) => json!([format_duration(ms * 5 / 4)]),
        (_, _, Some(0)) => json!(["100ms", "300ms"]),
        (_, _, Some(ms)) => json!([format_duration(ms.div_ceil(2)), format_duration(ms * 2)]),
        (_, Value::Bool(_), _) => json!([true, false]),
        _ => match (default.as_u64(), default.as_f64()) {
            (Some(count), _) => json!([count.div_ceil(2), (count * 2).max(1)]),
            (_, Some(ratio)) => json!([ratio / 2.0, ratio * 1.5]),
            _ => json!([default]),
        },
    };
    dice.one_of(array_or_empty(&choices))
}

/// A value that correct conclave satisfies, for the checker parameters that suites set. Other
/// parameters describe imported histories, or are set by the harness.
pub fn passing_checker_param_value(name: &str) -> Option<Value> {
    Some(match name {
        "availability_bound_ms" | "slack_ms" => json!(6000),
        "leaderless_bound_ms" | "overlapping_leaders_bound_ms" => json!(60_000),
        "ties" => json!("concurrent"),
        "log_must_not" => json!(["out of memory"]),
        "log_must" => json!(["INFO"]),
        _ => return None,
    })
}

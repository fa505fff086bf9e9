//! Spreads the settings of one cell over `[defaults]`, a matrix, a `[[cell]]` and included files.

use random::Dice;
use serde_json::{Value, json};

use super::values::Draw;
use crate::case::{SUITE_FILE, table_entries};

/// The files of a suite that resolves to exactly this cell.
pub fn draw_suite_files(dice: &mut Dice, cell: &Value) -> Vec<(&'static str, Value)> {
    let named = |mut cell: Value| {
        cell["id"] = "generated/cell".into();
        cell
    };
    let mut suite = match dice.below(4) {
        0 => {
            let [defaults, own] = split_into_override_layers(dice, cell);
            json!({"defaults": defaults, "cell": [named(own)]})
        }
        1 => {
            let [defaults, row, column, own] = split_into_override_layers(dice, cell);
            let matrix = json!([{"generated": row}, {"cell": column}]);
            let mut suite = json!({"defaults": defaults, "matrix": matrix});
            if own != json!({}) {
                suite["cell"] = json!([named(own)]);
            }
            if dice.chance_percent(50) {
                suite["matrix"][1]["large"] = json!({"nodes": 9});
                suite["without"] = json!({"generated/large": "too slow"});
            }
            suite
        }
        _ => json!({"cell": [named(cell.clone())]}),
    };
    let mut files = Vec::new();
    if dice.chance_percent(10) {
        suite["name"] = "included".into();
        files.push(("included.toml", suite));
        suite = json!({"include": ["included.toml"]});
    }
    suite["name"] = "truth".into();
    let optional = json!({"about": "a generated suite", "jobs": 2, "deadline": "1h"});
    for (key, value) in table_entries(&optional) {
        if dice.chance_percent(10) {
            suite[key] = value;
        }
    }
    files.push((SUITE_FILE, suite));
    files
}

/// Splits a cell into layers, each of which overrides those before it. The first also gets values
/// that a later one must override.
fn split_into_override_layers<const N: usize>(dice: &mut Dice, cell: &Value) -> [Value; N] {
    let overridden = json!({
        "nodes": 9,
        "time-limit": "3s",
        "faults": [],
        "asserts": ["crash"],
        "holder": "naive",
        "ttl": "30s",
    });
    let mut layers = std::array::from_fn(|_| json!({}));
    let mut assign = |path: &[&str], value: Value| {
        let mut set = |layer: usize, value| {
            let slot = path
                .iter()
                .fold(&mut layers[layer], |table: &mut Value, key| &mut table[key]);
            *slot = value;
        };
        if let Some(other) = overridden.get(path[path.len() - 1])
            && dice.chance_percent(30)
        {
            set(0, other.clone());
        }
        set(dice.below(N as u64) as usize, value);
    };
    for (key, value) in table_entries(cell) {
        if key.ends_with("-params") {
            table_entries(&value).for_each(|(name, value)| assign(&[&key, &name], value));
        } else {
            assign(&[&key], value);
        }
    }
    layers
}

//! Generates `docs/reference/suites.md` from `guide.md` and the declarations in `fields.rs`. A test
//! checks its keys against the grammar in `raw.rs`.

use super::fields;

/// The guide, with each `{KEY.default}` and `{KEY.meaning}` filled in.
pub fn markdown() -> String {
    let mut page = include_str!("guide.md").to_owned();
    for param in fields::ALL {
        let name = param.name;
        let meaning = format!("{} ({})", param.about, param.expects());
        page = page.replace(&format!("{{{name}.meaning}}"), &meaning);
        page = page.replace(&format!("{{{name}.default}}"), &param.default().to_string());
    }
    page
}

#[cfg(test)]
mod tests {
    use serde::de::DeserializeOwned;

    use super::super::raw::{RawCell, RawCoverage, RawFault, RawKnown, RawRandom, RawSuite};
    use super::*;
    use crate::definitions::suite;

    /// The keys of a table in the grammar, taken from its error for an unknown key.
    fn accepted_toml_keys<T: DeserializeOwned>() -> Vec<String> {
        let error = toml::from_str::<T>("no-such-key = 1")
            .err()
            .unwrap()
            .to_string();
        let (_, list) = error.split_once("expected").unwrap();
        let names = list.split('`').skip(1).step_by(2);
        names.map(str::to_owned).collect()
    }

    #[test]
    fn documented_keys_match_the_grammar() {
        let grammar = [
            ("The suite", accepted_toml_keys::<RawSuite>()),
            ("A cell", accepted_toml_keys::<RawCell>()),
            ("A fault", accepted_toml_keys::<RawFault>()),
            ("Random faults", accepted_toml_keys::<RawRandom>()),
            ("A known violation", accepted_toml_keys::<RawKnown>()),
            ("Coverage", accepted_toml_keys::<RawCoverage>()),
        ];
        let page = markdown();
        assert!(!page.contains(".meaning}") && !page.contains(".default}"));
        for (of, mut known) in grammar {
            let section = page.split("\n## ").find(|it| it.starts_with(of)).unwrap();
            let keys = section
                .lines()
                .filter_map(|row| row.strip_prefix("| `")?.split([' ', '`']).next());
            let mut documented = Vec::from_iter(keys);
            documented.sort_unstable();
            // Only stored plans have this name of `asserts`.
            known.retain(|key| *key != "claims");
            known.sort_unstable();
            assert_eq!(documented, known, "{of}");
        }
    }

    #[test]
    fn the_example_runs_and_defaults_are_within_their_bounds() {
        let page = markdown();
        let example = page.split("```").nth(1).unwrap().trim_start_matches("toml");
        let suite = suite::parse("docs", example).unwrap_or_else(|error| panic!("{error}"));
        assert_eq!((suite.cells.len(), suite.warnings), (2, Vec::new()));
        for param in fields::ALL {
            param.check(&param.default()).unwrap();
        }
    }
}

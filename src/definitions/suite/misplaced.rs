//! Advice for a parameter that is written outside its table.

use checkers::params::setting_name;
use params::SpecError;

/// The error of a suite that does not parse.
pub(super) fn grammar_error(path: &str, source: &str, error: &toml::de::Error) -> SpecError {
    let mut found = SpecError::grammar(path, source, error.span(), error.message());
    found.help = advice(error.message()).or(found.help);
    found
}

/// Where the unknown key in a parser's message belongs, if that is a key of a fault or of a cell.
pub(super) fn advice(message: &str) -> Option<String> {
    let (name, expected) = message
        .trim()
        .strip_prefix("unknown field `")?
        .split_once('`')?;
    let keys = Vec::from_iter(expected.split('`').skip(1).step_by(2));
    let declares = |params: &[params::Param]| params.iter().any(|it| it.name == name);
    let known = |owner, table| {
        Some(format!(
            "`{name}` is a parameter of {owner}: write `{table} = {{ {name} = ... }}`"
        ))
    };
    let mut of_checkers = checkers::CHECKERS.iter().flat_map(|it| it.params());
    let (owner, table) = if keys.contains(&"fault") && keys.contains(&"params") {
        if nemeses::FAULTS
            .iter()
            .any(|&it| declares(&nemeses::declared(it)))
        {
            return known("a fault", "params");
        }
        ("the fault", "params")
    } else if !keys.contains(&"workload-params") {
        return None;
    } else if workloads::driven().any(|it| declares(it.params())) {
        return known("a workload", "workload-params");
    } else if of_checkers.any(|it| it.name == name || setting_name(it) == name) {
        return known("a checker", "checker-params");
    } else {
        ("the system", "system-params")
    };
    // The parameters in a system.toml are not known before the suite has been parsed.
    params::did_you_mean(name, keys).or_else(|| {
        Some(format!(
            "if it is a parameter of {owner}, write `{table} = {{ {name} = ... }}`"
        ))
    })
}

#[cfg(test)]
mod tests {
    use crate::definitions::suite::settings_tests::expect_parse_error;

    #[test]
    fn a_parameter_outside_its_table_is_directed_there() {
        for (text, expected) in [
            (
                "faults = [{ fault = 'cut', port = '7000' }]",
                "`params = { port =",
            ),
            (
                "faults = [{ fault = 'latency', delay = '1s' }]",
                "`params = { delay =",
            ),
            ("faults = [{ fault = 'kill', delay = '1s' }]", "add `on`"),
            ("faults = [{ fault = 'cut', traget = 'n1' }]", "`target`"),
            ("rate = 5", "`workload-params = { rate ="),
            ("availability-bound = '5s'", "`checker-params = {"),
            ("snapshot-count = 5", "`system-params = {"),
        ] {
            let help = expect_parse_error("register", text).help.unwrap();
            assert!(help.contains(expected), "{text}: {help}");
        }
    }
}

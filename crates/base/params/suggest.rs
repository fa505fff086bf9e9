//! "Did you mean" suggestions for misspelled names.

/// The name in `names` with the smallest edit distance, if it is close enough to be a typo.
pub fn closest<'a>(name: &str, names: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    names
        .into_iter()
        .map(|candidate| (strsim::damerau_levenshtein(name, candidate), candidate))
        .filter(|&(distance, candidate)| distance <= 1 + candidate.len().max(name.len()) / 4)
        .min_by_key(|&(distance, _)| distance)
        .map(|(_, candidate)| candidate)
}

/// A standalone "did you mean" line for the [`closest`] name, if there is one.
pub fn did_you_mean<'a>(name: &str, names: impl IntoIterator<Item = &'a str>) -> Option<String> {
    closest(name, names).map(format_suggestion)
}

/// A "; did you mean" suffix for a message; empty without a suggestion.
pub fn hint(suggestion: Option<&str>) -> String {
    suggestion.map_or_else(String::new, |name| format!("; {}", format_suggestion(name)))
}

fn format_suggestion(name: &str) -> String {
    format!("did you mean `{name}`?")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn typos_get_a_suggestion_and_unrelated_names_do_not() {
        let names = ["freeze", "kill", "cut"];
        assert_eq!(closest("freze", names), Some("freeze"));
        assert_eq!(closest("klil", names), Some("kill"));
        assert_eq!(did_you_mean("explode", names), None);
        let suggestion = did_you_mean("freze", names);
        assert_eq!(suggestion.as_deref(), Some("did you mean `freeze`?"));
        assert_eq!(hint(Some("cut")), "; did you mean `cut`?");
    }
}

//! Puts the user's text into the templates of `system.toml`, where it must stay text.
//!
//! A product builds a file or an argument as plain text, in which [`variable`] stands for a value
//! that only a run knows. It quotes that text as the format requires, and calls [`literal`] last.

use std::sync::LazyLock;

use regex::{Captures, Regex};

pub use privacy::vocabulary::MARK;

/// A placeholder for a template variable, such as `ip`, `dir` or `nodes[0].ip`. It takes no other
/// expression.
pub fn variable(name: &str) -> String {
    format!("{MARK}{name}{MARK}")
}

/// A template that renders as `text`, with each [`variable`] filled in.
pub fn literal(text: &str) -> String {
    static SPECIAL: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(&format!(r"{MARK}([a-z][a-z0-9_.\[\]]*){MARK}|\{{")).expect("a valid pattern")
    });
    let replace = |found: &Captures<'_>| {
        let next = text[found.get_match().end()..].chars().next();
        match (found.get(1), next) {
            (Some(name), _) => format!("{{{{{}}}}}", name.as_str()),
            (None, None | Some('{' | '%' | '#' | MARK)) => "{{ \"{\" }}".to_owned(),
            (None, _) => "{".to_owned(),
        }
    };
    SPECIAL.replace_all(text, replace).into_owned()
}

/// A template that renders as one shell word with the value `text`.
pub fn word(text: &str) -> String {
    literal(&params::shell::quote(text))
}

/// A template that renders as the first of these templates on `n1`, the second on `n2`, and so on.
pub fn per_node(templates: &[String]) -> String {
    if templates.windows(2).all(|pair| pair[0] == pair[1]) {
        return templates.first().cloned().unwrap_or_default();
    }
    let mut text = String::new();
    for (index, template) in (1..).zip(templates) {
        let keyword = if index == 1 { "if" } else { "elif" };
        text += &format!("{{% {keyword} index == {index} %}}{template}");
    }
    text + "{% endif %}"
}

//! Picks the lines with which the servers explained a failure.

use regex::Regex;
use systems::System;
use systems::secrets::excerpt;

use crate::runner::logs::LogLine;

const QUOTES_MAX: usize = 3;
const QUOTE_CHARS: usize = 240;

/// The last line that matches each of the system's most telling patterns, after the name of its node.
pub fn quotes(system: &System, lines: &[LogLine]) -> Vec<String> {
    let patterns = [system.stuck_log(), system.bad_log(), system.cause_log()].concat();
    let mut quotes = Vec::new();
    for pattern in patterns {
        let pattern = Regex::new(&pattern).expect("the system has checked its patterns");
        let Some(line) = lines.iter().rfind(|line| pattern.is_match(&line.text)) else {
            continue;
        };
        let quote = format!("{}: {}", line.node, excerpt(line.text.trim(), QUOTE_CHARS));
        if !quotes.contains(&quote) {
            quotes.push(quote);
        }
    }
    quotes.truncate(QUOTES_MAX);
    quotes
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_telling_lines_come_first_and_repeats_count_once() {
        let lines = [
            ("n1", "# +sdown master main 10.0.0.1 6379"),
            ("n2", "* +reboot master main 10.0.0.1 6379"),
            (
                "n2",
                "# -failover-abort-not-elected master main 10.0.0.1 6379",
            ),
            (
                "n3",
                "# -failover-abort-not-elected master main 10.0.0.1 6379",
            ),
        ];
        let lines = lines.map(|(node, text)| LogLine {
            node: node.to_owned(),
            text: text.to_owned(),
        });
        assert_eq!(
            quotes(&systems::find("redis-sentinel").unwrap(), &lines),
            [
                "n3: # -failover-abort-not-elected master main 10.0.0.1 6379",
                "n2: * +reboot master main 10.0.0.1 6379",
            ]
        );
    }
}

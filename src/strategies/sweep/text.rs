//! A sweep's results for the terminal.

pub mod runs;
pub mod wording;

use std::path::Path;

use report::printable;
use report::published::document::labelled_lines;

use super::page::{self, Excerpt};
use super::record::Sweep;
use super::table::Table;
use crate::runner::progress::display_path;
use runs::Runs;

const IN_TERMINAL: Excerpt = Excerpt { rows: 13, keys: 3 };

/// The table, the findings, what qualifies the verdict, and the verdict.
pub fn for_terminal(sweep: &Sweep, dir: &Path) -> String {
    let findings = sweep.findings();
    let mut text = format!("\n{}\n", Table::of(sweep, &findings).as_text());
    for finding in &findings {
        text += &page::finding_card(sweep, finding, Runs::Beside(dir), dir, &IN_TERMINAL).as_text();
        text.push('\n');
    }
    let conclusion = page::conclusion(sweep);
    text += &labelled_lines(&conclusion.qualifications());
    text += &labelled_lines(&[(conclusion.headline.to_owned(), conclusion.sentence)]);
    text += &display_path(&dir.join("index.html"));
    printable(&text).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::strategies::sweep::findings::tests::sweep_of;

    fn assert_every_format_has(sweep: &Sweep, parts: &[&str]) {
        let dir = Path::new("none");
        let page = page::document(sweep, Runs::Beside(dir));
        for text in [page.as_html(), page.as_markdown(), for_terminal(sweep, dir)] {
            assert!(parts.iter().all(|it| text.contains(it)), "{text}");
            assert!(!text.contains("VIOLATION") && !text.contains("\"v bad\""));
        }
    }

    #[test]
    fn a_known_finding_a_shard_and_an_incomplete_merge_are_named() {
        let mut sweep = sweep_of(&[" alone acquire drop: x", " alone acquire kill: passed"]);
        let known = r#"{"fingerprint":"x","issue":"ticket 7","owner":"us","expires":"2999-01-01"}"#;
        sweep.known = vec![serde_json::from_str(known).unwrap()];
        assert_every_format_has(&sweep, &["0 new findings and 1 known", "ticket 7"]);
        sweep.shard = "1/2".parse().ok();
        assert_every_format_has(&sweep, &["This is only shard 1/2"]);
        sweep.shard = None;
        sweep.is_merged = true;
        sweep.unfinished = Some("shard 2/2 is missing".to_owned());
        assert_every_format_has(&sweep, &["incomplete", "shard 2/2 is missing"]);
    }

    #[test]
    fn a_finding_has_its_rate_control_and_plan_and_the_rest_is_listed_apart() {
        let mut sweep = sweep_of(&[
            " alone acquire drop: x\u{1b} x\u{1b} control=passed",
            " alone acquire late: documented",
            " alone acquire pause: limit",
            " alone acquire kill: missed",
        ]);
        sweep.control = vec!["patch=all".to_owned()];
        sweep.left_out = vec!["waits\n<b>".to_owned()];
        let text = for_terminal(&sweep, Path::new("my results"));
        for part in [
            "shown: in 1 cell, and in 1 of 1 repetition",
            "control: patch=all removes it",
            "schism run 'my results/runs/L2/plan.toml'",
            "in 1 cell is documented: The manual says so.",
            "left out: waits",
            "4 cells, 1 passed, 1 violated, 1 documented, 1 not reached.",
        ] {
            assert!(text.contains(part), "{part}: {text}");
        }
        assert!(!text.contains('\u{1b}'));
        let markdown = page::document(&sweep, Runs::Beside(Path::new("my results"))).as_markdown();
        assert!(
            markdown.contains("waits &lt;b&gt;") && !markdown.contains("my results"),
            "{markdown}"
        );
    }
}

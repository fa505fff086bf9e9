//! `schism docs`, and the generated pages in the repository.

use std::fs;
use std::path::Path;

use crate::assertions::{assert_contains, assert_exits};
use crate::support::schism;

#[test]
fn generated_pages_are_up_to_date() {
    let generated = tempfile::tempdir().unwrap();
    assert_exits(0, generated.path(), &["docs", "--write", "."]);
    let docs = Path::new(env!("CARGO_MANIFEST_DIR")).join("docs");
    for (dir, count) in [
        ("", 1),
        ("reference", 7),
        ("reference/checkers", checkers::CHECKERS.len() + 1),
    ] {
        let pages = fs::read_dir(generated.path().join(dir))
            .unwrap()
            .map(Result::unwrap);
        let pages: Vec<_> = pages.filter(|page| page.path().is_file()).collect();
        assert_eq!(pages.len(), count);
        for page in pages {
            let committed = docs.join(dir).join(page.file_name());
            assert!(
                fs::read(&committed).ok() == fs::read(page.path()).ok(),
                "{} is out of date: cargo run -- docs --write docs",
                committed.display()
            );
        }
    }
}

#[test]
fn a_page_is_printed_and_a_misspelt_name_gets_a_suggestion() {
    let dir = tempfile::tempdir().unwrap();
    let page = schism(&dir, &["docs", "client-protocol"]);
    assert!(page.stdout.starts_with("# "), "{}", page.stdout);
    let page = schism(&dir, &["docs", "checkers/stale-writes"]);
    assert!(
        page.stdout.starts_with("# stale-writes\n"),
        "{}",
        page.stdout
    );
    let wrong = assert_exits(2, &dir, &["docs", "checker"]);
    assert_contains(&wrong.stderr, &["did you mean `checkers`"]);
}

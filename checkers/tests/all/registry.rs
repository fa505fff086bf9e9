//! Every checker and model defined in the source tree is registered.

use std::path::{Path, PathBuf};

use checkers::linearizable::models::MODELS;
use checkers::{CHECKERS, find};

/// The stem and the text of each Rust file in a directory.
fn read_rust_sources(directory: &str) -> Vec<(String, String)> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR")).join(directory);
    let entries = std::fs::read_dir(directory).expect("the directory is readable");
    let paths = entries.map(|entry| entry.expect("the entry is readable").path());
    let sources = paths.filter(|path| path.extension().is_some_and(|extension| extension == "rs"));
    let read = |path: PathBuf| {
        let stem = path.file_stem().and_then(|stem| stem.to_str());
        let text = std::fs::read_to_string(&path).expect("the file is readable");
        (stem.expect("the file name is UTF-8").to_owned(), text)
    };
    sources.map(read).collect()
}

/// Converts `StaleWrites` to `stale-writes`.
fn to_kebab_case(name: &str) -> String {
    let mut words = String::new();
    for letter in name.chars() {
        if letter.is_uppercase() && !words.is_empty() {
            words.push('-');
        }
        words.extend(letter.to_lowercase());
    }
    words
}

/// The checkers in a source file: statics of type `Property`, and types that implement `Checker`.
fn defined_checkers(text: &str) -> Vec<String> {
    let name = |line: &str| {
        if let Some(start) = line.strip_suffix(" = Property {") {
            let (start, _) = start.split_once(": Property")?;
            return Some(start.rsplit(' ').next()?.to_lowercase().replace('_', "-"));
        }
        let implementor = line.strip_prefix("impl Checker for ")?.split(' ').next()?;
        (implementor != "Property").then(|| to_kebab_case(implementor))
    };
    text.lines().filter_map(name).collect()
}

#[test]
fn every_defined_checker_is_registered() {
    let directories = [".", "registry", "linearizable", "transactions"];
    let files = directories.into_iter().flat_map(read_rust_sources);
    let mut defined: Vec<String> = files
        .flat_map(|(_, text)| defined_checkers(&text))
        .collect();
    defined.sort_unstable();
    let mut listed: Vec<&str> = CHECKERS.iter().map(|checker| checker.name()).collect();
    listed.sort_unstable();
    assert_eq!(defined, listed);
}

#[test]
fn every_top_level_file_defines_the_checker_of_its_name() {
    for (stem, text) in read_rust_sources(".")
        .into_iter()
        .filter(|(stem, _)| stem != "lib")
    {
        assert_eq!(
            defined_checkers(&text),
            [stem.replace('_', "-")],
            "{stem}.rs must define exactly that checker; helpers belong in a directory"
        );
    }
}

#[test]
fn checker_names_resolve_and_are_unique() {
    let mut names: Vec<&str> = Vec::new();
    for checker in CHECKERS {
        assert_eq!(
            find(checker.name()).map(|found| found.name()),
            Some(checker.name())
        );
        names.push(checker.name());
        names.extend(checker.aliases());
    }
    let count = names.len();
    names.sort_unstable();
    names.dedup();
    assert_eq!(names.len(), count);
    assert!(find("no-such-checker").is_none());
}

#[test]
fn every_defined_model_is_registered() {
    let mut defined: Vec<String> = Vec::new();
    for (stem, text) in read_rust_sources("linearizable/models") {
        assert!(text.contains("\nimpl Model for "), "{stem}.rs");
        defined.push(stem.replace('_', "-"));
    }
    defined.sort_unstable();
    let mut listed: Vec<&str> = MODELS.iter().map(|model| model.name).collect();
    listed.sort_unstable();
    assert_eq!(defined, listed);
}

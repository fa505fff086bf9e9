//! Finds the values in the hidden files of a program's directory, such as `.env`, so that runs mask them.
//!
//! Nothing says which of them the program reads, or in which format. Each value of each line therefore counts.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::{LazyLock, Mutex, PoisonError};

use regex::Regex;
use systems::withheld::mask_everywhere;
use walkdir::{DirEntry, WalkDir};

use super::vocabulary::Vocabulary;

/// A larger file has data or code, and no settings.
const FILE_BYTES_MAX: u64 = 64 << 10;
/// The files that mark a cache or a virtual environment of Python, whatever its name is.
const MARKERS: [&str; 3] = ["CACHEDIR.TAG", "pyvenv.cfg", "conda-meta"];
/// The usual values of a framework's `.env`. Logs have them for other reasons, and a mask in a known
/// sentence would not hide them.
const COMMON_VALUES: &str = "development production staging test testing \
    array cache cookie daily database file memory public queue redis session single smtp stack sync \
    etcd memcached mysql postgres postgresql sqlite zookeeper 2181 2379 3000 3306 5432 6379 8000 8080";

/// The entries of development tools, installed packages and schism itself. Their ordinary words would be
/// masked in every log.
static OF_TOOLS: LazyLock<Regex> = LazyLock::new(|| {
    let names = [
        r"node_modules|vendor|results|.*\d{8}T\d{6}Z-[0-9a-z]{8}|\.(withheld|unresolved|program|schism-.*)",
        r"\.(git|github|gitlab.*|gitattributes|gitmodules|gitkeep|hg|svn|jj|circleci|travis\.yml|ci)",
        r"\.(.*ignore|.*-versions?|nvmrc|editorconfig|idea|vscode|devcontainer|DS_Store|.*_history)",
        r"\.(.*cache|tox|nox|gradle|mvn|m2|cargo|rustup|pyenv|nvm|npm|yarn|next|terraform|local)",
        r"\.(eslint|prettier|babel|golangci|pre-commit|pylint|flake8|rubocop|coverage|clang-).*",
        r".*\.mdc?|\..*rules|\.(changeset|husky|storybook)",
    ];
    Regex::new(&format!("^(?:{})$", names.join("|"))).expect("a valid pattern")
});

/// Masks the values of the hidden files in and below a directory, in all runs of this process.
pub fn mask_below(dir: &Path) {
    mask_once(dir, || texts_to_mask(dir, is_hidden));
}

/// Like [`mask_below`], for one hidden file or directory, which has this name in a system's directory.
pub fn mask_entry(name: &Path, original: &Path) {
    if !name
        .iter()
        .any(|part| OF_TOOLS.is_match(&part.to_string_lossy()))
        && !is_marked(original)
    {
        mask_once(original, || texts_to_mask(original, |_| true));
    }
}

/// Whether a part of a relative path begins with a dot.
pub fn is_hidden(path: &Path) -> bool {
    path.iter()
        .any(|it| it.as_encoded_bytes().starts_with(b"."))
}

fn mask_once(path: &Path, find: impl FnOnce() -> Vec<String>) {
    static DONE: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());
    // The lock keeps another run waiting until the masks are in place.
    let mut done = DONE.lock().unwrap_or_else(PoisonError::into_inner);
    if done.insert(path.to_owned()) {
        mask_everywhere(&find());
    }
}

fn is_marked(dir: &Path) -> bool {
    MARKERS.iter().any(|marker| dir.join(marker).exists())
}

/// `is_private` gets the path of each file relative to `dir`.
fn texts_to_mask(dir: &Path, is_private: fn(&Path) -> bool) -> Vec<String> {
    let is_own = |entry: &DirEntry| {
        entry.depth() == 0
            || !OF_TOOLS.is_match(&entry.file_name().to_string_lossy())
                && !(entry.file_type().is_dir() && is_marked(entry.path()))
    };
    let vocabulary = Vocabulary::new(&[], COMMON_VALUES);
    let mut texts = Vec::new();
    // A program cannot read what this user cannot.
    for entry in WalkDir::new(dir).into_iter().filter_entry(is_own).flatten() {
        let path = entry.path();
        if path.strip_prefix(dir).is_ok_and(is_private)
            && path
                .metadata()
                .is_ok_and(|file| file.is_file() && file.len() <= FILE_BYTES_MAX)
            && let Ok(content) = std::fs::read(path)
            && let (text, ..) = encoding_rs::UTF_8.decode(&content)
            && !text.contains('\0')
        {
            texts.extend(texts_of_file(&text, &vocabulary));
        }
    }
    texts.retain(|text| !dir.join(text).exists());
    texts
}

/// What to mask for a file of unknown format.
pub fn texts_of_file(text: &str, vocabulary: &Vocabulary) -> Vec<String> {
    let values = text.lines().flat_map(values_of_line);
    let readings = values.flat_map(readings);
    readings
        .flat_map(|value| vocabulary.texts_to_mask(&value))
        .collect()
}

/// What a program may take a value to be. Libraries differ in their comments, quotes and escapes.
fn readings(value: &str) -> BTreeSet<String> {
    let before_comment = value.split('#').next().unwrap_or(value);
    let unescaped: String = serde_json::from_str(&format!("\"{value}\"")).unwrap_or_default();
    let all = [value, before_comment, value.trim_matches('`')].into_iter();
    all.chain(unescaped.lines()).map(str::to_owned).collect()
}

fn values_of_line(line: &str) -> Vec<&str> {
    static VALUE: LazyLock<Regex> = LazyLock::new(|| {
        Regex::new(r#"[=:]\s*(?:"((?:[^"\\]|\\.)*)"|'([^']*)'|([^\s={\[].*?),?(?:\s+#.*)?$)"#)
            .expect("a valid pattern")
    });
    let line = line.trim();
    // These are comments, sections and the keys of nested settings.
    if line.starts_with('#')
        || line.starts_with('[') && line.ends_with(']')
        || line.ends_with([':', '{'])
    {
        return Vec::new();
    }
    let found = VALUE.captures_iter(line);
    let values = Vec::from_iter(found.map(|found| found.extract::<1>().1[0]));
    // The first `=` or `:` may also be a part of the value, as in the last line of a key in Base64.
    match line.rsplit_once(char::is_whitespace) {
        _ if !values.is_empty() => values,
        Some((_, last_word)) => vec![line, last_word],
        None => vec![line],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_values_of_the_usual_formats_are_found() {
        for (line, expected) in [
            ("export PASSWORD=hunter2 # rotated\r", &["hunter2"][..]),
            ("PASSWORD=\"two words # more\"", &["two words # more"]),
            (r#"{"user": "ann", "pin": 4829,"#, &["ann", "4829"]),
            ("  password: 'a=b'", &["a=b"]),
            ("ann:hunter2", &["hunter2"]),
            ("password hunter2", &["password hunter2", "hunter2"]),
            ("czNjcjN0cw==", &["czNjcjN0cw=="]),
            ("# PASSWORD=old", &[]),
            ("[default]", &[]),
        ] {
            assert_eq!(values_of_line(line), expected, "{line}");
        }
    }

    #[test]
    fn a_value_is_masked_as_any_library_reads_it() {
        for (line, read) in [
            ("A=hunter2#comment", "hunter2"),
            ("A=`it's so`", "it's so"),
            (r#"A="a\"b\\c""#, r#"a"b\c"#),
            (r#"A="first\nsecond""#, "second"),
            ("db:5432:shop:ann:hunter2", "hunter2"),
            ("machine db login ann password hunter2", "hunter2"),
        ] {
            let texts = texts_of_file(line, &Vocabulary::new(&[], ""));
            assert!(texts.contains(&read.to_owned()), "{line}: {texts:?}");
        }
    }

    #[test]
    fn hidden_files_count_at_any_depth_unless_they_belong_to_a_tool() {
        let dir = tempfile::tempdir().unwrap();
        for (name, text) in [
            (".env", "A=top-value\nLEVEL=debug\nLOG=stack\nMAIN=main.py"),
            ("api/.env.production", "A=nested-value"),
            (".secrets/mail/password", "bare-value"),
            ("main.py", "A=visible-value"),
            (".gitignore", "coverage"),
            ("node_modules/a/.npmrc", "A=of-a-package"),
            (".venv/pyvenv.cfg", "home = /opt/python"),
        ] {
            let path = dir.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        }
        let mut texts = texts_to_mask(dir.path(), is_hidden);
        texts.sort();
        assert_eq!(texts, ["bare-value", "nested-value", "top-value"]);
    }
}

//! Finds canaries in output and in files.

use std::fs;
use std::io::Read as _;
use std::path::Path;

pub const CANARY: &str = "canary";
/// The start of a canary that is a number.
pub const NUMERIC_CANARY: &str = "90817263";

/// The places of canaries in these bytes, also if they are compressed or an archive.
pub fn search(name: &str, bytes: &[u8], leaks: &mut Vec<String>) {
    if let Some(name) = name.strip_suffix(".zst") {
        search(name, &zstd::decode_all(bytes).unwrap(), leaks);
    } else if name.ends_with(".tar") {
        for entry in tar::Archive::new(bytes).entries().unwrap() {
            let mut entry = entry.unwrap();
            let mut content = Vec::new();
            entry.read_to_end(&mut content).unwrap();
            let inner = entry.path().unwrap().display().to_string();
            search(&format!("{name}/{inner}"), &content, leaks);
        }
    } else {
        let text = format!("{name}\n{}", String::from_utf8_lossy(bytes)).to_lowercase();
        // A time in nanoseconds may have these digits in its middle.
        let pattern = regex::Regex::new(&format!(
            r".{{0,100}}({CANARY}|\b{NUMERIC_CANARY}[0-9]{{2}}\b).{{0,100}}"
        ));
        if text.contains(CANARY) || text.contains(NUMERIC_CANARY) {
            leaks.extend(
                pattern
                    .unwrap()
                    .find(&text)
                    .map(|found| format!("{name}: {}", found.as_str())),
            );
        }
    }
}

/// A link to a file counts as that file, because CI uploads follow links.
pub fn search_below(path: &Path, leaks: &mut Vec<String>) {
    if path.is_dir() && !path.is_symlink() {
        for entry in fs::read_dir(path).unwrap() {
            search_below(&entry.unwrap().path(), leaks);
        }
    } else if path.is_file() {
        search(&path.to_string_lossy(), &fs::read(path).unwrap(), leaks);
    }
}

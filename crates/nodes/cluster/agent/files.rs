//! File operations on a node, confined to the node's directory.

use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{Read, Seek, SeekFrom, Write};
use std::os::unix::fs::{FileExt, PermissionsExt};
use std::path::{Component, Path, PathBuf};

use bytes::Bytes;

use crate::error::{Refusal, RefusalKind};

/// How many bytes at the end of a file are searched for its last lines.
const TAIL_BYTES: u64 = 256 << 10;

/// Joins a relative path to `dir`, and refuses one that could leave it.
pub(super) fn confined_path(dir: &Path, path: &str) -> Result<PathBuf, Refusal> {
    let plain = Path::new(path)
        .components()
        .all(|part| matches!(part, Component::Normal(_)));
    if path.is_empty() || !plain {
        let message =
            format!("expected a normalized relative path in the node's directory, found `{path}`");
        return Err(Refusal::new(RefusalKind::BadRequest, message));
    }
    Ok(dir.join(path))
}

fn io_refusal(verb: &str, path: &Path) -> impl FnOnce(std::io::Error) -> Refusal {
    Refusal::io(format!("{verb} {}", path.display()))
}

pub(super) fn create_parents(path: &Path) -> Result<(), Refusal> {
    match path.parent() {
        Some(parent) => fs::create_dir_all(parent).map_err(io_refusal("make", parent)),
        None => Ok(()),
    }
}

/// Writes one chunk of a file. After the last chunk, the file atomically replaces `path`.
pub(super) fn write_chunk(
    path: &Path,
    offset: u64,
    total: u64,
    mode: u32,
    bytes: &[u8],
) -> Result<(), Refusal> {
    let mut part = path.as_os_str().to_owned();
    part.push(".part");
    let part = PathBuf::from(part);
    create_parents(path)?;
    let write = || {
        let mut file = OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(offset == 0)
            .open(&part)?;
        file.seek(SeekFrom::Start(offset))?;
        file.write_all(bytes)?;
        if offset + bytes.len() as u64 >= total {
            file.set_permissions(Permissions::from_mode(mode))?;
            fs::rename(&part, path)?;
        }
        Ok(())
    };
    write().map_err(io_refusal("write", path))
}

pub(super) fn read(path: &Path, offset: u64, len: u64) -> Result<Bytes, Refusal> {
    let read = || {
        let mut file = File::open(path)?;
        file.seek(SeekFrom::Start(offset))?;
        let mut bytes = Vec::new();
        file.take(len).read_to_end(&mut bytes)?;
        Ok(Bytes::from(bytes))
    };
    read().map_err(io_refusal("read", path))
}

/// The original name of a rotated log such as `app.log.1` or `app.log-2026-01-01`, or else `None`.
pub fn rotated_from(path: &str) -> Option<&str> {
    let (log, suffix) = path.split_at(path.rfind(".log")? + ".log".len());
    let number = suffix.strip_prefix(['.', '-', '_'])?;
    let is_number = number.starts_with(|c: char| c.is_ascii_digit())
        && number
            .chars()
            .all(|c| c.is_ascii_digit() || ".-_T:".contains(c));
    is_number.then_some(log)
}

/// The sorted relative paths of the files below `dir` with the suffix `ending`, including rotated
/// logs. Skips unreadable directories and does not follow links.
pub(crate) fn find_by_suffix(dir: &Path, ending: &str) -> Vec<String> {
    let mut found = Vec::new();
    let mut open = vec![dir.to_owned()];
    while let Some(next) = open.pop() {
        for entry in fs::read_dir(&next).into_iter().flatten().flatten() {
            let path = entry.path();
            match entry.file_type() {
                Ok(kind) if kind.is_dir() => open.push(path),
                Ok(kind) if kind.is_file() => {
                    let name = path.strip_prefix(dir).unwrap_or(&path).to_string_lossy();
                    if rotated_from(&name).unwrap_or(&name).ends_with(ending) {
                        found.push(name.into_owned());
                    }
                }
                _ => {}
            }
        }
    }
    found.sort();
    found
}

/// The files that [`find_by_suffix`] returns, except rotated ones, with their lengths.
pub(super) fn sizes_by_suffix(dir: &Path, ending: &str) -> Vec<(String, u64)> {
    let with_size = |path: String| {
        let len = fs::metadata(dir.join(&path)).ok()?.len();
        path.ends_with(ending).then_some((path, len))
    };
    let paths = find_by_suffix(dir, ending).into_iter();
    paths.filter_map(with_size).collect()
}

pub(super) fn tail(path: &Path, lines: usize) -> Result<String, Refusal> {
    let len = fs::metadata(path).map_err(io_refusal("read", path))?.len();
    let bytes = read(path, len.saturating_sub(TAIL_BYTES), TAIL_BYTES)?;
    let text = end_of_file_as_text(&bytes, len);
    let all: Vec<&str> = text.lines().collect();
    Ok(all[all.len().saturating_sub(lines)..].join("\n"))
}

/// The maximum number of trailing bytes returned from each output stream.
const OUTPUT_BYTES: u64 = 16 << 10;

pub(super) fn output_tail(file: &File) -> std::io::Result<String> {
    let len = file.metadata()?.len();
    let mut bytes = vec![0; len.min(OUTPUT_BYTES) as usize];
    file.read_exact_at(&mut bytes, len.saturating_sub(OUTPUT_BYTES))?;
    Ok(end_of_file_as_text(&bytes, len))
}

/// The last bytes of a file of length `len`, without a first line or word that was cut. That could
/// be the end of a secret, which the controller would not recognize.
fn end_of_file_as_text(bytes: &[u8], len: u64) -> String {
    let text = String::from_utf8_lossy(bytes);
    if bytes.len() as u64 >= len {
        return text.into_owned();
    }
    let end = (text.trim_end().find('\n')).or_else(|| text.find([' ', '\0']));
    let rest = end.map_or("", |end| &text[end..]);
    rest.strip_prefix('\n').unwrap_or(rest).to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_end_of_a_file_begins_with_a_whole_line_or_word() {
        assert_eq!(end_of_file_as_text(b"ord a\nb\n", 8), "ord a\nb\n");
        assert_eq!(end_of_file_as_text(b"ord a\nb\n", 9), "b\n");
        assert_eq!(end_of_file_as_text(b"ord a\n", 9), " a\n");
    }

    #[test]
    fn paths_do_not_leave_the_directory() {
        let dir = Path::new("/node");
        let path = confined_path(dir, "data/log").unwrap();
        assert_eq!(path, Path::new("/node/data/log"));
        for bad in ["", "/etc/passwd", "../up", "a/../../b", "./a"] {
            assert!(confined_path(dir, bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn uploads_appear_atomically_and_can_be_read() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("a/b");
        write_chunk(&path, 0, 6, 0o755, b"abc").unwrap();
        assert!(!path.exists());
        write_chunk(&path, 3, 6, 0o755, b"def").unwrap();
        assert_eq!(&read(&path, 1, 3).unwrap()[..], b"bcd");
        let mode = fs::metadata(&path).unwrap().permissions().mode();
        assert_eq!(mode & 0o777, 0o755);
        write_chunk(&path, 0, 0, 0o644, b"").unwrap();
        assert_eq!(fs::metadata(&path).unwrap().len(), 0);
    }

    #[test]
    fn files_are_found_by_suffix() {
        let dir = tempfile::tempdir().unwrap();
        for name in [
            "b.log",
            "b.log.1",
            "b.log.2.gz",
            "c.log.d/1",
            "pg/log/a.log",
            "pg/log.1",
        ] {
            let path = dir.path().join(name);
            create_parents(&path).unwrap();
            fs::write(path, "").unwrap();
        }
        assert_eq!(
            find_by_suffix(dir.path(), ".log"),
            ["b.log", "b.log.1", "pg/log/a.log"]
        );
        assert!(find_by_suffix(&dir.path().join("nowhere"), "").is_empty());
    }

    #[test]
    fn tail_gives_the_last_lines() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("log");
        fs::write(&path, "one\ntwo\nthree\n").unwrap();
        assert_eq!(tail(&path, 2).unwrap(), "two\nthree");
        assert_eq!(tail(&path, 9).unwrap(), "one\ntwo\nthree");
    }
}

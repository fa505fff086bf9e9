//! Reads what the nodes of a finished run logged.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Read, Seek, SeekFrom};
use std::path::Path;

use history::{History, ValueRef};
use records::night::folders;

use crate::run::LOG_LENGTHS;

/// Only this much of each log is read.
const LOG_BYTES_MAX: u64 = 2 << 20;

pub struct LogLine {
    pub node: String,
    pub text: String,
}

/// The lines that the nodes logged since the workload began. A cluster that forms runs code which is
/// rare afterwards, such as a replica's full synchronization.
pub fn workload_log_lines(run_dir: &Path, history: &History) -> Vec<LogLine> {
    let nodes = run_dir.join("nodes");
    let events = history.events();
    let lengths = Vec::from_iter(events.filter(|it| it.is_observer() && it.f() == LOG_LENGTHS));
    let mut lines = Vec::new();
    for node in folders(&nodes) {
        let dir = nodes.join(&node);
        let lengths = lengths.iter().find(|it| it.node() == Some(&node));
        let entries = fs::read_dir(&dir).into_iter().flatten().flatten();
        let names = Vec::from_iter(entries.filter_map(|it| it.file_name().into_string().ok()));
        for name in names.iter().filter(|name| name.ends_with(".log")) {
            let is_rotated = names
                .iter()
                .any(|it| cluster::rotated_from(it) == Some(name));
            let start = lengths
                .and_then(|it| it.value().get(name))
                .and_then(ValueRef::as_u64);
            let start = start.filter(|_| !is_rotated).unwrap_or(0);
            for text in lines_from(&dir.join(name), start).unwrap_or_default() {
                let node = node.clone();
                lines.push(LogLine { node, text });
            }
        }
    }
    lines
}

/// The lines of a log after an offset, or from its start if it has been truncated.
fn lines_from(path: &Path, offset: u64) -> io::Result<Vec<String>> {
    let mut log = File::open(path)?;
    if offset <= log.metadata()?.len() {
        log.seek(SeekFrom::Start(offset))?;
    }
    let mut lines = Vec::new();
    for bytes in BufReader::new(log.take(LOG_BYTES_MAX)).split(b'\n') {
        let text = String::from_utf8_lossy(&bytes?).into_owned();
        lines.push(text.trim_end_matches('\r').to_owned());
    }
    Ok(lines)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lines_of_the_startup_are_skipped_unless_the_log_was_replaced() {
        let dir = tempfile::tempdir().unwrap();
        let node = dir.path().join("nodes/n1");
        fs::create_dir_all(&node).unwrap();
        let history =
            testing::script::history("set", r#"0 observer log-lengths - {"db.log":6} @n1"#);
        let lines_after = |name: &str, text: &[u8]| {
            fs::write(node.join(name), text).unwrap();
            let lines = workload_log_lines(dir.path(), &history);
            Vec::from_iter(lines.into_iter().map(|line| line.text))
        };
        assert_eq!(lines_after("db.log", b"new\n"), ["new"]);
        assert_eq!(
            lines_after("db.log", b"start\n\xff\nload\n"),
            ["\u{fffd}", "load"]
        );
        assert_eq!(lines_after("db.log.1", b"").len(), 3);
    }
}

//! Extracts node log lines from a run, aligned to the clock of its history.
//!
//! The timestamp formats of the known systems are recognized. A log without a recognized timestamp
//! is reported, and its times are not guessed. Timestamps are not corrected for clock skew.

mod excerpt;
mod time;

use std::fs::File;
use std::io::{self, BufRead, BufReader, Read};
use std::path::Path;

use chrono::{DateTime, Utc};

use self::excerpt::Excerpt;
use crate::text;
use records::night::folders;

/// The maximum number of bytes scanned in each log.
const BYTES_MAX: u64 = 256 << 20;
/// The maximum length of a log line; longer lines are split.
const LINE_BYTES_MAX: u64 = 1 << 20;
/// At most this many logs are scanned.
const LOGS_MAX: usize = 200;
/// The maximum directory depth searched for a node's logs.
const DEPTH_MAX: usize = 6;

/// The subdirectory of a run that holds the nodes' directories.
const NODES: &str = "nodes";

/// A log of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Log {
    /// The name of the node that wrote the log.
    pub node: String,
    /// The path within the node's directory: `etcd.log`.
    pub name: String,
    /// The path relative to the run's directory.
    pub path: String,
    /// The file size.
    pub bytes: u64,
    /// Why the log could not be read in full or aligned to the run's clock.
    pub warning: Option<String>,
}

/// A line of a log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Line {
    /// When the line was written, in ns since the run began.
    pub at: u64,
    /// The index of its log in [`Logs::logs`].
    pub log: usize,
    /// The line number, from 1.
    pub number: u64,
    /// The text, without trailing whitespace, and truncated if it is long.
    pub text: String,
}

/// The logs of a run, and an excerpt of them.
#[derive(Debug, Default)]
pub struct Logs {
    /// All log files of the run.
    pub logs: Vec<Log>,
    /// The lines of the excerpt, in time order.
    pub lines: Vec<Line>,
    /// How many lines of all logs could be placed on the run's clock.
    pub timed_lines: u64,
}

impl Logs {
    /// Lists the logs of a run. If there are `times` of interest, also extracts the lines near them
    /// and some from the whole run, up to `end`. All are in ns since the wall-clock time `zero`.
    pub fn read(run: &Path, zero: Option<DateTime<Utc>>, times: &[u64], end: u64) -> Logs {
        let mut logs = list_logs(run);
        let Some(zero) = zero.filter(|_| !times.is_empty()) else {
            return Logs {
                logs,
                ..Logs::default()
            };
        };
        let mut scanner = Scanner {
            zero,
            excerpt: Excerpt::new(times, end),
            timed_lines: 0,
        };
        for (index, log) in logs.iter_mut().enumerate() {
            log.warning = match scanner.scan_log(index, &run.join(&log.path)) {
                Ok(warning) => warning,
                Err(error) => Some(error.to_string()),
            };
        }
        Logs {
            logs,
            lines: scanner.excerpt.into_lines(),
            timed_lines: scanner.timed_lines,
        }
    }
}

/// The timestamp of a log line in ns on the run's clock, if it has one.
pub fn time_of(zero: DateTime<Utc>, line: &str) -> Option<u64> {
    elapsed_ns(zero, time::parse_timestamp(line.as_bytes(), zero)?)
}

fn elapsed_ns(zero: DateTime<Utc>, time: DateTime<Utc>) -> Option<u64> {
    let elapsed_ns = time.signed_duration_since(zero).num_nanoseconds()?;
    u64::try_from(elapsed_ns).ok()
}

/// Lists the `*.log` files in a run's directory, ordered by node.
fn list_logs(run: &Path) -> Vec<Log> {
    fn collect_logs(dir: &Path, inside: &str, logs: &mut Vec<(String, u64)>, depth: usize) {
        let entries = std::fs::read_dir(dir).into_iter().flatten().flatten();
        for entry in entries {
            // `DirEntry::metadata` does not follow symlinks.
            let (Ok(name), Ok(file)) = (entry.file_name().into_string(), entry.metadata()) else {
                continue;
            };
            if file.is_file() && name.ends_with(".log") {
                logs.push((format!("{inside}{name}"), file.len()));
            } else if file.is_dir() && depth > 0 {
                let inside = format!("{inside}{name}/");
                collect_logs(&entry.path(), &inside, logs, depth - 1);
            }
        }
    }
    let mut all = Vec::new();
    let nodes = run.join(NODES);
    // A symlink could lead out of the run's directory.
    if !nodes.symlink_metadata().is_ok_and(|nodes| nodes.is_dir()) {
        return all;
    }
    for node in folders(&nodes) {
        let mut logs = Vec::new();
        collect_logs(&nodes.join(&node), "", &mut logs, DEPTH_MAX);
        logs.sort();
        all.extend(logs.into_iter().map(|(name, bytes)| Log {
            path: format!("{NODES}/{node}/{name}"),
            node: node.clone(),
            name,
            bytes,
            warning: None,
        }));
    }
    all.truncate(LOGS_MAX);
    all
}

/// Places the lines of logs on the run's clock, and offers them to an excerpt.
struct Scanner {
    zero: DateTime<Utc>,
    excerpt: Excerpt,
    timed_lines: u64,
}

impl Scanner {
    /// Scans a log, and returns a warning if it has no timestamps or is too large.
    fn scan_log(&mut self, log: usize, path: &Path) -> io::Result<Option<String>> {
        let file = File::open(path)?;
        let bytes = file.metadata()?.len();
        let mut reader = BufReader::new(file.take(BYTES_MAX));
        let (mut number, mut timed) = (0, false);
        // A line without a timestamp takes that of the previous line.
        let mut last = None;
        let mut near = self.zero;
        let mut line = Vec::new();
        loop {
            line.clear();
            if (&mut reader)
                .take(LINE_BYTES_MAX)
                .read_until(b'\n', &mut line)?
                == 0
            {
                break;
            }
            number += 1;
            if let Some(time) = time::parse_timestamp(&line, near) {
                near = time.max(self.zero);
                timed = true;
                last = elapsed_ns(self.zero, time);
            }
            if let Some(at) = last {
                self.timed_lines += 1;
                let text = || text::truncate_long(String::from_utf8_lossy(&line).trim_end());
                self.excerpt.offer((at, log, number), text);
            }
        }
        Ok(match (number, timed) {
            (0, _) => None,
            (_, false) => Some("no recognized timestamps".to_owned()),
            _ if bytes > BYTES_MAX => {
                Some(format!("only its first {} MiB were read", BYTES_MAX >> 20))
            }
            _ => None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logs_are_merged_by_timestamp() {
        let dir = tempfile::tempdir().unwrap();
        let write = |path: &str, text: &str| {
            let path = dir.path().join(path);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, text).unwrap();
        };
        let many: String = (0..1000)
            .map(|n| {
                format!(
                    "2026-12-17T06:00:0{}.{:03}Z n1 says {n}\n",
                    n / 200,
                    n % 200 * 5
                )
            })
            .collect();
        write("nodes/n1/db/x.log", &many);
        write(
            "nodes/n2/y.log",
            "12:M 17 Dec 2026 06:00:02.001 * two\n  and why\n12:M 17 Dec 2026 07:00:00.000 * late\n",
        );
        write("nodes/n3/z.log", "no time here\n");
        write("nodes/n3/data.bin", "2026-12-17T06:00:02.000Z not a log\n");
        std::os::unix::fs::symlink("/etc/passwd", dir.path().join("nodes/n3/out.log")).unwrap();
        let zero = "2026-12-17T06:00:00Z".parse().unwrap();
        let logs = Logs::read(dir.path(), Some(zero), &[2_000_500_000], 5_000_000_000);
        let paths: Vec<&str> = logs.logs.iter().map(|log| log.path.as_str()).collect();
        assert_eq!(
            paths,
            ["nodes/n1/db/x.log", "nodes/n2/y.log", "nodes/n3/z.log"]
        );
        assert!(logs.logs[2].warning.is_some() && logs.logs[1].warning.is_none());
        assert_eq!(logs.timed_lines, 1003);
        let after = logs.lines.partition_point(|line| line.at <= 2_000_500_000);
        let last = &logs.lines[after - 1];
        assert_eq!((last.number, last.at), (401, 2_000_000_000));
        assert_eq!(
            [&logs.lines[after].text, &logs.lines[after + 1].text],
            ["12:M 17 Dec 2026 06:00:02.001 * two", "  and why"]
        );

        let unaligned = Logs::read(dir.path(), None, &[0], 1);
        assert_eq!((unaligned.logs.len(), unaligned.lines.len()), (3, 0));
        let missing = Logs::read(Path::new("/nowhere"), None, &[], 1);
        assert!(missing.logs.is_empty());
    }
}

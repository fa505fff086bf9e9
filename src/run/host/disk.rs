//! Measures how long the host's disk takes to sync. Other programs may delay a server's syncs for
//! seconds, which would look like an outage.

use std::io::{self, Write};
use std::path::Path;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use cluster::clock::monotonic_ns;
use serde_json::json;

use super::ProblemLog;

const PROBE_EVERY: Duration = Duration::from_millis(200);
/// A longer sync is recorded.
const SLOW_NS: u64 = 100_000_000;

/// Probes on its own thread until it is dropped.
pub(super) struct DiskProbe {
    _stop: mpsc::Sender<()>,
}

impl DiskProbe {
    /// Probes the disk of this directory, through a file without a name.
    pub fn start(dir: &Path, problems: ProblemLog) -> io::Result<DiskProbe> {
        let mut file = tempfile::tempfile_in(dir)?;
        DiskProbe::with_sync(
            move || file.write_all(b"x").and_then(|()| file.sync_data()),
            problems,
        )
    }

    fn with_sync(
        mut sync: impl FnMut() -> io::Result<()> + Send + 'static,
        problems: ProblemLog,
    ) -> io::Result<DiskProbe> {
        let (stop, stopped) = mpsc::channel();
        std::thread::Builder::new()
            .name("disk-probe".to_owned())
            .spawn(move || {
                while stopped.recv_timeout(PROBE_EVERY) == Err(RecvTimeoutError::Timeout) {
                    let from_ns = monotonic_ns();
                    // A full disk is detected elsewhere.
                    let _ = sync();
                    let until_ns = monotonic_ns();
                    if until_ns - from_ns > SLOW_NS {
                        let details = json!({ "waited_ns": until_ns - from_ns });
                        problems.record_problem(None, "waited", from_ns..until_ns, details);
                    }
                }
            })?;
        Ok(DiskProbe { _stop: stop })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_slow_sync_is_recorded_as_a_wait_without_a_node() {
        let (sink, mut events) = tokio::sync::mpsc::unbounded_channel();
        let slow_sync = || {
            #[expect(clippy::disallowed_methods, reason = "stands in for the disk")]
            std::thread::sleep(Duration::from_nanos(2 * SLOW_NS));
            Ok(())
        };
        let _probe = DiskProbe::with_sync(slow_sync, ProblemLog { began_ns: 0, sink }).unwrap();
        let event = events.recv().await.unwrap();
        assert_eq!((event.node, &event.value["why"]), (None, &json!("waited")));
        assert!(event.value["waited_ns"].as_u64().unwrap() >= 2 * SLOW_NS);
    }
}

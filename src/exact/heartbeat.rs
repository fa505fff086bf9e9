//! Says that a slow step is still at work. On a busy host, one guest may take minutes.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use support::output;

const PERIOD: Duration = Duration::from_secs(15);

/// Does some work, and meanwhile prints its `status` now and then.
pub fn during<T>(status: &(dyn Fn() -> String + Sync), work: impl FnOnce() -> T) -> T {
    std::thread::scope(|scope| {
        let (_working, ended) = mpsc::channel::<()>();
        scope.spawn(move || {
            let mut seconds = 0;
            while ended.recv_timeout(PERIOD) == Err(RecvTimeoutError::Timeout) {
                seconds += PERIOD.as_secs();
                output::eprintln(format_args!("exact: after {seconds}s, {}", status()));
            }
        });
        work()
    })
}

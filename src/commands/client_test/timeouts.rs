//! How long a client test waits.

use std::time::Duration;

/// The timeout of an operation. Its response may arrive up to `SLACK` later.
pub(super) const TIMEOUT: Duration = Duration::from_secs(5);
pub(super) const SLACK: Duration = Duration::from_secs(3);
/// The timeout of an operation that is sent while the servers are unreachable.
pub(super) const SHORT_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a client may take to reconnect to a server.
pub(super) const RECONNECT_WITHIN: Duration = Duration::from_secs(30);

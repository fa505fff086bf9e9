//! Runs blocking work on a thread pool, so that the agent's main thread never blocks.

use crate::error::{Refusal, RefusalKind};

pub async fn run_blocking<T: Send + 'static>(
    work: impl FnOnce() -> Result<T, Refusal> + Send + 'static,
) -> Result<T, Refusal> {
    tokio::task::spawn_blocking(work)
        .await
        .unwrap_or_else(|error| Err(Refusal::new(RefusalKind::Io, error.to_string())))
}

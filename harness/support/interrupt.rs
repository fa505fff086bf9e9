//! Handles SIGINT and SIGTERM. The first signal requests a graceful shutdown with cleanup; the
//! second terminates this process immediately, along with everything that it started.

use records::result::Exit;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::watch;

/// Receives the exit code for a termination signal.
pub type Interrupt = watch::Receiver<Option<Exit>>;

/// Installs the signal handlers.
pub fn listen() -> Interrupt {
    let (sink, interrupt) = watch::channel(None);
    let Ok(mut int) = signal(SignalKind::interrupt()) else {
        return interrupt;
    };
    let Ok(mut term) = signal(SignalKind::terminate()) else {
        return interrupt;
    };
    tokio::spawn(async move {
        for count in 1.. {
            let exit = tokio::select! {
                _ = int.recv() => Exit::Interrupted,
                _ = term.recv() => Exit::Terminated,
            };
            if count > 1 {
                std::process::exit(exit as i32);
            }
            let _ = sink.send(Some(exit));
        }
    });
    interrupt
}

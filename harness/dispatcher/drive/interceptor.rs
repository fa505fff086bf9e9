//! The interface through which a workload changes how its operations are sent and recorded.

use history::Event;
use serde_json::Value;

use super::{Barrier, ClientLink};

/// Workload-specific handling of operations.
pub trait Interceptor: Send {
    /// How long clients deliberately delay an operation. It does not count toward the timeout.
    fn extra_time_ns(&self) -> u64;

    /// Whether this client must be paused while an operation waits at a barrier, for the pause to
    /// count as a full test.
    fn needs_barrier(&self, client: &ClientLink) -> bool;

    /// Decides how to send an invocation that was just recorded.
    fn on_invoke(&mut self, client: &ClientLink, event: &Event) -> Delivery;

    /// Amends the result of a successful operation before it is recorded.
    ///
    /// # Errors
    /// A protocol error of the client. The result is still recorded.
    fn on_success(&mut self, f: &str, result: &mut Value) -> Result<(), &'static str>;

    /// The name of an update for the generator, if it must learn of this completion although the
    /// operation has timed out.
    fn late_update(&self, _completion: &Event) -> Option<&'static str> {
        None
    }
}

/// How an operation is sent. The generator is notified when a fault targets it.
pub enum Delivery {
    /// The operation is sent immediately.
    Normal,
    /// The operation is sent immediately, and starts a fault.
    Targeted,
    /// The operation stops at a barrier, where a fault pauses its client.
    AtBarrier(Barrier),
}

//! `sleep`: generates no operations for a duration.

use super::interface::{Context, Generator, Next, Update};

/// A generator that waits without generating operations; see [`sleep`].
#[derive(Debug, Clone)]
pub struct Sleep {
    ns: u64,
    end: Option<u64>,
}

/// Generates nothing, and finishes `ns` nanoseconds after it was first polled. It uses no thread.
pub fn sleep(ns: u64) -> Sleep {
    Sleep { ns, end: None }
}

impl Generator for Sleep {
    fn next(&mut self, context: &Context) -> Next {
        let ns = self.ns;
        let until = *self
            .end
            .get_or_insert_with(|| context.time.saturating_add(ns));
        if context.time < until {
            Next::Pending { until }
        } else {
            Next::Done
        }
    }

    fn accept(&mut self) {}

    fn update(&mut self, _: &Update<'_>) {}
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::generator::{op, phases};
    use crate::simulate::tests::trace;

    #[test]
    fn sleep_starts_at_the_first_poll() {
        let generator = phases([op("a").boxed(), sleep(100).boxed(), op("b").boxed()]);
        assert_eq!(trace(1, 10, generator), ["0 0 a", "110 0 b"]);
    }
}

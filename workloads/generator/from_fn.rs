//! `from_fn`: generates operations by calling a function.

use std::fmt::Debug;

use super::interface::{Context, Generator, Next, Update};
use super::op::Op;

/// Operations returned by a function; see [`from_fn`].
#[derive(Clone)]
pub struct FromFn<F> {
    function: F,
    made: Option<Op>,
    done: bool,
}

/// Generates operations by calling `function` until it returns `None`. It is called once per
/// operation, when a thread is free. Cloning the generator clones the function's captured state.
pub fn from_fn<F>(function: F) -> FromFn<F>
where
    F: FnMut(&Context) -> Option<Op> + Clone + Send + 'static,
{
    FromFn {
        function,
        made: None,
        done: false,
    }
}

impl<F> Debug for FromFn<F> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FromFn")
            .field("made", &self.made)
            .field("done", &self.done)
            .finish_non_exhaustive()
    }
}

impl<F> Generator for FromFn<F>
where
    F: FnMut(&Context) -> Option<Op> + Clone + Send + 'static,
{
    fn next(&mut self, context: &Context) -> Next {
        if self.done {
            return Next::Done;
        }
        if self.made.is_none() {
            if context.free.is_clear() {
                return Next::PENDING;
            }
            self.made = (self.function)(context);
        }
        match &mut self.made {
            Some(op) => op.next(context),
            None => {
                self.done = true;
                Next::Done
            }
        }
    }

    fn accept(&mut self) {
        self.made = None;
    }

    fn update(&mut self, _: &Update<'_>) {}
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::generator::op;
    use crate::simulate::tests::trace_with_values;

    #[test]
    fn the_function_is_called_once_per_operation_until_none() {
        let mut n = 0;
        let generator = from_fn(move |_| {
            n += 1;
            (n <= 3).then(|| op("add").value(n))
        })
        // Delay the operations, so that the generator is polled repeatedly.
        .delay(10);
        assert_eq!(
            trace_with_values(1, 25, generator),
            ["0 0 add 1", "25 0 add 2", "50 0 add 3"]
        );
    }
}

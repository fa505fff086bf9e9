//! Parallel processing with the same result as a single thread.

use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

/// Runs `check` on `indices` in parallel, and returns the results in order, up to and including the
/// first failure, which is `Some(Some(_))`.
pub(crate) fn map_until_first_failure<T: Send>(
    indices: &[usize],
    threads: usize,
    check: &(dyn Fn(usize) -> Option<Option<T>> + Sync),
) -> Vec<(usize, Option<Option<T>>)> {
    let end = AtomicUsize::new(indices.len());
    let all = parallel_map(indices.len(), threads, &|at| {
        let is_wanted = at < end.load(Ordering::Relaxed);
        let found = is_wanted.then(|| check(indices[at]));
        if matches!(found, Some(Some(Some(_)))) {
            end.fetch_min(at + 1, Ordering::Relaxed);
        }
        found
    });
    let found = indices.iter().copied().zip(all).take(end.into_inner());
    found
        .filter_map(|(index, found)| Some((index, found?)))
        .collect()
}

/// Maps `work` over `0..count` in parallel, and returns the results in order.
pub(crate) fn parallel_map<T: Send>(
    count: usize,
    threads: usize,
    work: &(dyn Fn(usize) -> T + Sync),
) -> Vec<T> {
    if threads <= 1 || count <= 1 {
        return (0..count).map(work).collect();
    }
    let results: Vec<Mutex<Option<T>>> = (0..count).map(|_| Mutex::new(None)).collect();
    run_on_threads(count, threads, &|at| {
        let result = work(at);
        *results[at].lock().expect("the lock is not poisoned") = Some(result);
    });
    let results = results.into_iter().map(Mutex::into_inner);
    results.flatten().flatten().collect()
}

/// Runs `work` for each of `0..count` on threads that share a counter.
fn run_on_threads(count: usize, threads: usize, work: &(dyn Fn(usize) + Sync)) {
    let next = AtomicUsize::new(0);
    let take = || {
        loop {
            let at = next.fetch_add(1, Ordering::Relaxed);
            if at >= count {
                return;
            }
            work(at);
        }
    };
    std::thread::scope(|scope| {
        let others: Vec<_> = (1..threads.min(count)).map(|_| scope.spawn(take)).collect();
        take();
        for other in others {
            if let Err(panic) = other.join() {
                std::panic::resume_unwind(panic);
            }
        }
    });
}

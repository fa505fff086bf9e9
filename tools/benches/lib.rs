//! The benchmark harness: prints a table with the cost and the limits of each benchmark.
//!
//! Time is thread CPU time, which other load on the host disturbs least, or wall-clock time for
//! multithreaded benchmarks. The minimum of several repeats is reported. `ratio` is that time divided
//! by the time of a reference computation, which runs before and after each benchmark. The slower of
//! the two counts, because a shared host can lose half its speed for some seconds. `bytes/op` is peak
//! memory per operation, including the history. `limits.tsv` uses these two units so that its limits
//! depend little on the host.

use std::alloc::{GlobalAlloc, Layout, System};
use std::collections::HashMap;
use std::fmt::Display;
use std::hint::black_box;
use std::process::ExitCode;
use std::sync::atomic::{AtomicUsize, Ordering};

use history::History;
use history::clock::Clock;
use nix::time::{ClockId, clock_gettime};

/// An allocator that tracks current and peak heap usage.
struct CountingAllocator;

static ALLOCATED: AtomicUsize = AtomicUsize::new(0);
static PEAK: AtomicUsize = AtomicUsize::new(0);

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

fn track_allocation(bytes: usize) {
    let held = ALLOCATED.fetch_add(bytes, Ordering::Relaxed) + bytes;
    PEAK.fetch_max(held, Ordering::Relaxed);
}

// SAFETY: every call is forwarded to the system allocator.
unsafe impl GlobalAlloc for CountingAllocator {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        track_allocation(layout.size());
        // SAFETY: the caller upholds the contract of `alloc`.
        unsafe { System.alloc(layout) }
    }

    unsafe fn alloc_zeroed(&self, layout: Layout) -> *mut u8 {
        track_allocation(layout.size());
        // SAFETY: the caller upholds the contract of `alloc_zeroed`.
        unsafe { System.alloc_zeroed(layout) }
    }

    unsafe fn realloc(&self, pointer: *mut u8, layout: Layout, size: usize) -> *mut u8 {
        track_allocation(size);
        ALLOCATED.fetch_sub(layout.size(), Ordering::Relaxed);
        // SAFETY: the pointer came from the system allocator.
        unsafe { System.realloc(pointer, layout, size) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        ALLOCATED.fetch_sub(layout.size(), Ordering::Relaxed);
        // SAFETY: the pointer came from the system allocator.
        unsafe { System.dealloc(pointer, layout) }
    }
}

/// The budgets: ratio, bytes per operation and name of each benchmark.
const LIMITS: &str = include_str!("limits.tsv");

/// The measured time and memory of a benchmark.
#[derive(Debug, Clone, Copy, Default)]
pub struct Cost {
    /// Milliseconds of the fastest repeat.
    pub ms: f64,
    /// Peak heap usage.
    pub peak_bytes: usize,
}

/// A benchmark is repeated until it has taken this long in total, within [`REPEATS`].
const ENOUGH_MS: f64 = 1_000.0;
const REPEATS: std::ops::Range<usize> = 5..50;
/// A benchmark that takes this long is not repeated.
const LONG_MS: f64 = 5_000.0;

/// Measures `work`, which uses `threads` threads, over several repeats.
pub fn measure<T>(threads: usize, mut work: impl FnMut() -> T) -> (Cost, T) {
    let mut best = Cost {
        ms: f64::MAX,
        peak_bytes: 0,
    };
    let (mut spent, mut repeats) = (0.0, 0);
    loop {
        let before = ALLOCATED.load(Ordering::Relaxed);
        PEAK.store(before, Ordering::Relaxed);
        let (ms, result) = measure_once(threads, &mut work);
        best.ms = best.ms.min(ms);
        best.peak_bytes = PEAK.load(Ordering::Relaxed) - before;
        repeats += 1;
        spent += ms;
        let is_enough = repeats >= REPEATS.start && spent > ENOUGH_MS;
        if is_enough || repeats >= REPEATS.end || ms > LONG_MS {
            return (best, result);
        }
    }
}

fn measure_once<T>(threads: usize, work: impl FnOnce() -> T) -> (f64, T) {
    let (clock, before) = (Clock::start(), thread_cpu_ms());
    let result = work();
    let ms = if threads == 1 {
        thread_cpu_ms() - before
    } else {
        clock.now() as f64 / 1e6
    };
    (ms, result)
}

/// The CPU time of this thread.
fn thread_cpu_ms() -> f64 {
    let time = clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID).expect("a clock that Linux has");
    time.tv_sec() as f64 * 1e3 + time.tv_nsec() as f64 / 1e6
}

/// The name and input size of a benchmark.
#[derive(Debug, Clone, Copy)]
pub struct Benchmark<'a> {
    /// The name in `limits.tsv`.
    pub name: &'a str,
    /// The number of operations or transactions.
    pub ops: usize,
    /// The part of the input that is in memory before the benchmark starts.
    pub held_bytes: usize,
}

impl Benchmark<'_> {
    /// A benchmark on a parsed history.
    pub fn of_history<'a>(name: &'a str, history: &History) -> Benchmark<'a> {
        // A history of observer events has no operations.
        let ops = history.ops().count().max(history.len() / 2);
        Benchmark {
            name,
            ops,
            held_bytes: history.heap_bytes(),
        }
    }

    /// A benchmark that reads its input from a file.
    pub fn of_text(name: &str, ops: usize) -> Benchmark<'_> {
        Benchmark {
            name,
            ops,
            held_bytes: 0,
        }
    }
}

/// The results table. Each row is printed as soon as it is measured.
pub struct Table {
    selected: Vec<String>,
    /// The latest time of the reference computation.
    reference_ms: f64,
    rows: usize,
    failures: Vec<String>,
}

impl Table {
    /// Selects the benchmarks whose names contain a command-line argument, or all if there is none.
    pub fn from_args() -> Table {
        let table = Table {
            selected: std::env::args()
                .skip(1)
                .filter(|arg| !arg.starts_with("--"))
                .collect(),
            reference_ms: reference_ms(),
            rows: 0,
            failures: Vec::new(),
        };
        println!(
            "{:<58} {:>8} {:>8} {:>7} {:>7} {:>8} {:>7}  verdict",
            "history", "ops", "ms", "ratio", "limit", "bytes/op", "limit"
        );
        table
    }

    /// Whether this benchmark is selected.
    pub fn is_selected(&self, name: &str) -> bool {
        self.selected.is_empty()
            || self
                .selected
                .iter()
                .any(|part| name.contains(part.as_str()))
    }

    /// Filters a list to the selected benchmarks.
    pub fn selected<'r, R>(&self, rows: &'r [R], name: impl Fn(&R) -> &str) -> Vec<&'r R> {
        rows.iter()
            .filter(|row| self.is_selected(name(row)))
            .collect()
    }

    /// Measures a single-threaded benchmark and prints its row.
    pub fn measure<T: Display>(&mut self, benchmark: Benchmark<'_>, work: impl FnMut() -> T) {
        let (cost, outcome) = measure(1, work);
        self.row(benchmark, cost, &outcome);
    }

    /// Prints a measurement, and records whether it exceeds its budget.
    pub fn row(&mut self, benchmark: Benchmark<'_>, cost: Cost, outcome: &dyn Display) {
        let before = std::mem::replace(&mut self.reference_ms, reference_ms());
        let ratio = cost.ms / before.max(self.reference_ms);
        let bytes_per_op = (benchmark.held_bytes + cost.peak_bytes) as f64 / benchmark.ops as f64;
        let limits = time_and_memory_limits(benchmark.name);
        let [ratio_max, bytes_max] = limits.unwrap_or_default();
        println!(
            "{:<58} {:>8} {:>8.1} {ratio:>7.3} {ratio_max:>7} {bytes_per_op:>8.0} {bytes_max:>7}  {outcome}",
            benchmark.name, benchmark.ops, cost.ms,
        );
        self.rows += 1;
        let name = benchmark.name;
        if limits.is_none() {
            self.failures.push(format!("{name}: no line in limits.tsv"));
            return;
        }
        for (measured, limit, resource) in [
            (ratio, ratio_max, "time"),
            (bytes_per_op, bytes_max, "memory"),
        ] {
            if measured > limit {
                let times = measured / limit;
                self.failures
                    .push(format!("{name}: {times:.1} times the {resource} limit"));
            }
        }
    }

    /// Lists the benchmarks that exceed their budgets, and fails if there are any.
    pub fn end(self) -> ExitCode {
        println!(
            "\n{} rows; limits exceeded or missing: {}",
            self.rows,
            self.failures.len()
        );
        for failures in &self.failures {
            println!("  {failures}");
        }
        ExitCode::from(u8::from(!self.failures.is_empty()))
    }
}

/// The budget of a benchmark: its ratio to the reference, and bytes per operation.
fn time_and_memory_limits(name: &str) -> Option<[f64; 2]> {
    LIMITS.lines().find_map(|line| {
        let mut columns = line.splitn(3, '\t');
        let limits = [columns.next()?, columns.next()?].map(str::parse);
        let [Ok(ratio), Ok(bytes)] = limits else {
            return None;
        };
        (columns.next()? == name).then_some([ratio, bytes])
    })
}

/// The time of a fixed computation that hashes and sorts, as the checkers do. It reuses its memory,
/// because the cost of an allocation depends on what earlier benchmarks left in the heap.
fn reference_ms() -> f64 {
    let (mut squares, mut sorted) = (HashMap::new(), Vec::new());
    let work = || {
        for _ in 0..10 {
            squares.extend((0..200_000_u64).map(|number| (number, number * number)));
            sorted.extend(squares.drain());
            sorted.sort_unstable();
            black_box(&mut sorted).clear();
        }
    };
    measure_once(1, work).0
}

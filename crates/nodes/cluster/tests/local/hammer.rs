//! A target process for `clocks.rs`: reads its clocks continuously, on many threads and under
//! frequent signals, and reports the readings.

use std::io::{BufRead, Write};
use std::sync::Mutex;
use std::sync::atomic::{AtomicI64, AtomicU64, AtomicUsize, Ordering};

use nix::sys::signal::{SaFlags, SigAction, SigHandler, SigSet, Signal, sigaction};

const THREADS: usize = 4;
const SECOND_NS: i64 = 1_000_000_000;
/// The tolerance when comparing clocks on a busy host.
const NEAR_NS: i64 = 20 * SECOND_NS;
const KINDS: usize = 4;

/// The number of the current counting interval.
static EPOCH: AtomicUsize = AtomicUsize::new(0);
/// The counting interval that each thread has reached.
static REACHED: [AtomicUsize; THREADS] = [const { AtomicUsize::new(0) }; THREADS];
/// The numbers of readings, by the parity of their interval and by `OffsetClass`.
static COUNTS: [[AtomicU64; KINDS]; 2] = [const { [const { AtomicU64::new(0) }; KINDS] }; 2];
/// The initial offset of the wall clock from the monotonic clock.
static APART_NS: AtomicI64 = AtomicI64::new(0);
static SIGNALS: AtomicU64 = AtomicU64::new(0);
static FIRST_WRONG: Mutex<Option<String>> = Mutex::new(None);

/// The class of a reading, by its offset from true time.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OffsetClass {
    True,
    Forward,
    Back,
    Wrong,
}

/// Runs until its input ends. For every input line it prints the counts since the previous one,
/// `true forward back wrong signals`, and the first wrong reading.
pub(crate) fn run_clock_reader() {
    APART_NS.store(
        read_clock_ns(libc::CLOCK_REALTIME) - read_clock_ns(libc::CLOCK_MONOTONIC),
        Ordering::SeqCst,
    );
    start_signal_timer();
    for thread in 0..THREADS {
        std::thread::spawn(move || read_clocks_forever(thread));
    }
    println!("ready");
    for line in std::io::stdin().lock().lines() {
        line.expect("a line");
        let epoch = EPOCH.fetch_add(1, Ordering::SeqCst);
        while REACHED.iter().any(|at| at.load(Ordering::SeqCst) <= epoch) {
            std::thread::yield_now();
        }
        let counts = &COUNTS[epoch % 2];
        let counts: Vec<String> = counts
            .iter()
            .map(|count| count.swap(0, Ordering::SeqCst).to_string())
            .collect();
        let signals = SIGNALS.swap(0, Ordering::SeqCst);
        let wrong = FIRST_WRONG.lock().expect("no panic").take();
        println!(
            "{} {signals} {}",
            counts.join(" "),
            wrong.unwrap_or_default()
        );
        std::io::stdout().flush().expect("written");
    }
}

/// Starts a timer that raises 1000 signals per second, whose handler also reads the clock.
fn start_signal_timer() {
    extern "C" fn handler(_signal: libc::c_int) {
        read_clock_ns(libc::CLOCK_REALTIME);
        SIGNALS.fetch_add(1, Ordering::Relaxed);
    }
    let action = SigAction::new(
        SigHandler::Handler(handler),
        SaFlags::SA_RESTART,
        SigSet::empty(),
    );
    let every = libc::timeval {
        tv_sec: 0,
        tv_usec: 1000,
    };
    let timer = libc::itimerval {
        it_interval: every,
        it_value: every,
    };
    // SAFETY: the handler only makes async-signal-safe calls, and the timer is on this stack.
    unsafe {
        sigaction(Signal::SIGALRM, &action).expect("a handler");
        assert_eq!(
            libc::setitimer(libc::ITIMER_REAL, &raw const timer, std::ptr::null_mut()),
            0
        );
    }
}

fn read_clocks_forever(thread: usize) {
    let mut monotonic_before = 0;
    for round in 0..u64::MAX {
        let epoch = EPOCH.load(Ordering::SeqCst);
        REACHED[thread].store(epoch, Ordering::SeqCst);
        let monotonic = read_clock_ns(libc::CLOCK_MONOTONIC);
        let (what, wall) = match round % 4 {
            0 => ("clock_gettime", read_clock_ns(libc::CLOCK_REALTIME)),
            1 => ("coarse", read_clock_ns(libc::CLOCK_REALTIME_COARSE)),
            2 => ("gettimeofday", gettimeofday_ns()),
            _ => ("time", libc_time_ns()),
        };
        let offset = wall - monotonic - APART_NS.load(Ordering::Relaxed);
        let mut kind = classify_offset(offset);
        if monotonic < monotonic_before {
            kind = OffsetClass::Wrong;
        }
        monotonic_before = monotonic;
        if kind == OffsetClass::Wrong {
            let mut first = FIRST_WRONG.lock().expect("no panic");
            first.get_or_insert(format!("{what} {wall} at {monotonic}, {offset} ahead"));
        }
        COUNTS[epoch % 2][kind as usize].fetch_add(1, Ordering::SeqCst);
    }
}

fn classify_offset(offset_ns: i64) -> OffsetClass {
    let near = |time_ns: i64| (offset_ns - time_ns * SECOND_NS).abs() < NEAR_NS;
    match () {
        () if near(0) => OffsetClass::True,
        () if near(1000) => OffsetClass::Forward,
        () if near(-500) => OffsetClass::Back,
        () => OffsetClass::Wrong,
    }
}

pub(crate) fn read_clock_ns(clock: libc::clockid_t) -> i64 {
    let mut now = libc::timespec {
        tv_sec: 0,
        tv_nsec: 0,
    };
    // SAFETY: the clock exists, and the result is written to this stack.
    unsafe { libc::clock_gettime(clock, &raw mut now) };
    assert!((0..SECOND_NS).contains(&now.tv_nsec));
    now.tv_sec * SECOND_NS + now.tv_nsec
}

fn gettimeofday_ns() -> i64 {
    let mut now = libc::timeval {
        tv_sec: 0,
        tv_usec: 0,
    };
    // SAFETY: the result is written to this stack, and the time zone pointer may be null.
    unsafe { libc::gettimeofday(&raw mut now, std::ptr::null_mut()) };
    now.tv_sec * SECOND_NS + now.tv_usec * 1000
}

fn libc_time_ns() -> i64 {
    // SAFETY: `time` accepts a null pointer.
    unsafe { libc::time(std::ptr::null_mut()) * SECOND_NS }
}

/// Modifies an unused byte of its own vDSO, and waits until its input ends.
pub(crate) fn tamper_with_vdso() {
    let maps = std::fs::read_to_string("/proc/self/maps").expect("maps");
    let line = maps.lines().find(|line| line.ends_with("[vdso]"));
    let range = line.and_then(|line| line.split(' ').next());
    let (start, end) = range
        .and_then(|range| range.split_once('-'))
        .expect("a vDSO");
    let address = |text| usize::from_str_radix(text, 16).expect("an address");
    let (start, end) = (address(start), address(end));
    let first = std::ptr::with_exposed_provenance_mut::<libc::c_void>(start);
    // SAFETY: the last byte of the vDSO is padding.
    unsafe {
        let all = libc::PROT_READ | libc::PROT_WRITE | libc::PROT_EXEC;
        assert_eq!(libc::mprotect(first, end - start, all), 0);
        let last = first.cast::<u8>().add(end - start - 1);
        *last ^= 1;
    }
    println!("ready");
    std::io::stdin().lines().for_each(drop);
}

//! System clock faults on the agent's host: steps the wall clock or changes the rate of all clocks.
//! They are allowed only if the backend says that the host is dedicated to the node, and never on
//! the controller's host, because they affect every process.
//!
//! True time is derived from `CLOCK_MONOTONIC_RAW`, which cannot be set or slewed. It is saved to a
//! file before any change, so the clock can be restored even if the agent is killed.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::sync::Mutex;

use nix::errno::Errno;
use nix::time::ClockId;
use serde::{Deserialize, Serialize};

use crate::clock::{self, monotonic_ns, read_ns};
use crate::error::Refusal;
use crate::evidence::MachineClock;
use crate::lock::lock;
use crate::protocol::ClockSkew;

/// The file that stores the baseline while the clock is skewed.
const BASELINE_FILE: &str = "/run/schism-clock.json";
/// How many clock samples are taken, so that at least one is not preempted.
const READS: usize = 20;
/// The tolerated error of a clock step, in addition to the measurement uncertainty.
const TOLERANCE_NS: u64 = 1_000_000;
/// `adjtimex` expresses the rate as a tick length in microseconds (100 ticks per second), plus a
/// frequency in units of 1/65536 ppm.
const TICK_US: i64 = 10_000;
const PPM_OF_A_TICK: i64 = 100;
const FREQUENCY_OF_A_PPM: i64 = 65_536;

/// Whether the agent's host is dedicated to its node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Machine {
    /// The host also runs the controller or other nodes.
    Shared,
    /// The backend considers the host dedicated to the node.
    Own {
        /// The boot id of the controller's host, which must differ from this host's.
        controllers_boot: String,
    },
}

/// The kernel's boot id, which is the same in all namespaces of a host.
pub(crate) fn boot_id() -> String {
    let boot_id = fs::read_to_string("/proc/sys/kernel/random/boot_id");
    boot_id.unwrap_or_default().trim().to_owned()
}

impl Machine {
    pub(super) fn to_arg(&self) -> String {
        match self {
            Machine::Shared => "shared".to_owned(),
            Machine::Own { controllers_boot } => controllers_boot.clone(),
        }
    }

    pub(super) fn from_arg(arg: &str) -> Machine {
        match arg {
            "shared" => Machine::Shared,
            boot_id => Machine::Own {
                controllers_boot: boot_id.to_owned(),
            },
        }
    }

    /// Refuses to change the clock of a shared host or of the controller's host.
    fn require_dedicated(&self) -> Result<(), Refusal> {
        let why = match self {
            Machine::Own { controllers_boot } => {
                let here = boot_id();
                if !here.is_empty() && !controllers_boot.is_empty() && *controllers_boot != here {
                    return Ok(());
                }
                "this host runs the schism controller"
            }
            Machine::Shared => "the node shares its host",
        };
        let message = format!("{why}, so the system clock must not be set");
        Err(Refusal::unsupported(message))
    }
}

/// A simultaneous reading of the wall clock and `CLOCK_MONOTONIC_RAW`.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
struct ClockSample {
    raw_ns: i64,
    wall_ns: i64,
    within_ns: u64,
}

/// The state of the system clock before it was skewed, from which true time is derived.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
struct ClockBaseline {
    seen: ClockSample,
    /// The kernel's original rate correction, which counts as part of true time.
    tick_us: i64,
    frequency: i64,
}

#[derive(Debug)]
pub(super) struct SystemClock {
    machine: Machine,
    state: Mutex<State>,
}

/// Whether this agent has skewed or restored the system clock.
#[derive(Debug, Clone, Copy, Default)]
enum State {
    #[default]
    Untouched,
    Skewed(ClockBaseline),
    /// The clock was restored. The baseline is kept to verify that.
    Restored(ClockBaseline),
}

impl SystemClock {
    pub(super) fn new(machine: Machine) -> SystemClock {
        if matches!(machine, Machine::Own { .. }) {
            clock::use_monotonic_raw();
        }
        let state = Mutex::default();
        SystemClock { machine, state }
    }

    /// Skews the clock, and returns its measured deviation.
    pub(super) fn set(&self, skew: ClockSkew) -> Result<MachineClock, Refusal> {
        self.machine.require_dedicated()?;
        let asked_ns = monotonic_ns();
        let mut state = lock(&self.state);
        let baseline = match *state {
            State::Skewed(baseline) => baseline,
            _ => {
                let baseline = ClockBaseline::now().map_err(clock_error)?;
                let written = baseline.save();
                written.map_err(Refusal::io("record the true time"))?;
                baseline
            }
        };
        *state = State::Skewed(baseline);
        baseline.apply_skew(skew).map_err(clock_error)?;
        let measured = baseline.measure_skew(asked_ns).map_err(clock_error)?;
        let off_ns = measured.ahead_ns - skew.ahead_ns;
        if off_ns.unsigned_abs() > measured.within_ns + TOLERANCE_NS {
            let message = format!("the clock was set but is {off_ns} ns off the requested time");
            return Err(Refusal::not_verified(message));
        }
        Ok(measured)
    }

    /// Measures the clock's deviation from true time, which is zero if it was never skewed.
    pub(super) fn measure_skew(&self) -> Result<MachineClock, Refusal> {
        let asked_ns = monotonic_ns();
        let baseline = match *lock(&self.state) {
            State::Skewed(baseline) | State::Restored(baseline) => Ok(baseline),
            State::Untouched => ClockBaseline::now(),
        };
        let measured = baseline.and_then(|baseline| baseline.measure_skew(asked_ns));
        measured.map_err(clock_error)
    }

    pub(super) fn heal(&self) -> Result<MachineClock, Refusal> {
        let mut state = lock(&self.state);
        if let State::Skewed(baseline) = *state {
            baseline.restore_system_clock().map_err(clock_error)?;
            *state = State::Restored(baseline);
        }
        drop(state);
        self.measure_skew()
    }

    /// Sets the wall clock of a newly booted guest to `ahead_ns` past `CLOCK_MONOTONIC_RAW`.
    pub(super) fn set_initial_time(&self, ahead_ns: i64) -> Result<(), Refusal> {
        self.machine.require_dedicated()?;
        let result = ClockBaseline::now().and_then(|mut baseline| {
            baseline.seen.wall_ns = baseline.seen.raw_ns + ahead_ns;
            baseline.restore_system_clock()
        });
        result.map_err(clock_error)
    }
}

/// Restores the system clock if a killed agent left it skewed.
pub(crate) fn recover_clock() -> io::Result<()> {
    let record = match File::open(BASELINE_FILE) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
        record => record?,
    };
    // Two concurrent corrections by the same offset would skew it again.
    record.lock()?;
    serde_json::from_reader::<_, ClockBaseline>(&record)?.restore_system_clock()
}

/// Checks that the clock can be set, by setting its frequency to the current value. Refuses on the
/// controller's host, whose boot id is given.
pub(crate) fn probe_system_clock(controllers_boot: &str) -> Result<String, Refusal> {
    Machine::from_arg(controllers_boot).require_dedicated()?;
    let result = adjtimex(|_| {}).and_then(|now| {
        adjtimex(|kernel| {
            kernel.modes = libc::ADJ_FREQUENCY;
            kernel.freq = now.freq;
        })
    });
    result.map_err(clock_error)?;
    Ok("the kernel permits clock adjustment".to_owned())
}

fn clock_error(error: io::Error) -> Refusal {
    Refusal::io("set or read the system clock")(error)
}

impl ClockSample {
    /// The most precise of several samples.
    fn now() -> ClockSample {
        let read = |_| {
            let before_ns = read_ns(ClockId::CLOCK_MONOTONIC_RAW);
            let wall_ns = read_ns(ClockId::CLOCK_REALTIME);
            let half_ns = (read_ns(ClockId::CLOCK_MONOTONIC_RAW) - before_ns) / 2;
            ClockSample {
                raw_ns: before_ns + half_ns,
                wall_ns,
                within_ns: half_ns.unsigned_abs(),
            }
        };
        let read = (0..READS).map(read);
        read.min_by_key(|moment| moment.within_ns)
            .expect("READS is not zero")
    }
}

impl ClockBaseline {
    /// Captures the current state of the system clock as the reference for true time.
    fn now() -> io::Result<ClockBaseline> {
        let kernel = adjtimex(|_| {})?;
        Ok(ClockBaseline {
            seen: ClockSample::now(),
            tick_us: kernel.tick,
            frequency: kernel.freq,
        })
    }

    fn save(&self) -> io::Result<()> {
        let new = format!("{BASELINE_FILE}.new");
        fs::write(&new, serde_json::to_vec(self)?)?;
        fs::rename(new, BASELINE_FILE)
    }

    /// Converts a `CLOCK_MONOTONIC_RAW` reading to true wall clock time.
    fn true_time_ns(&self, raw_ns: i64) -> i64 {
        let since_ns = raw_ns - self.seen.raw_ns;
        let fast = (self.tick_us - TICK_US) * PPM_OF_A_TICK * FREQUENCY_OF_A_PPM + self.frequency;
        let parts = i128::from(1_000_000 * FREQUENCY_OF_A_PPM);
        let corrected_ns = i128::from(since_ns) * i128::from(fast) / parts;
        self.seen.wall_ns + since_ns + corrected_ns as i64
    }

    fn measure_skew(&self, asked_ns: u64) -> io::Result<MachineClock> {
        let kernel = adjtimex(|_| {})?;
        let now = ClockSample::now();
        let ticks_us = kernel.tick - self.tick_us;
        let frequency = kernel.freq - self.frequency;
        Ok(MachineClock {
            asked_ns,
            at_ns: monotonic_ns(),
            ahead_ns: now.wall_ns - self.true_time_ns(now.raw_ns),
            within_ns: now.within_ns + self.seen.within_ns,
            fast_ppm: ticks_us * PPM_OF_A_TICK + frequency / FREQUENCY_OF_A_PPM,
        })
    }

    fn apply_skew(&self, skew: ClockSkew) -> io::Result<()> {
        let tick = self.tick_us + skew.fast_ppm / PPM_OF_A_TICK;
        let freq = self.frequency + skew.fast_ppm % PPM_OF_A_TICK * FREQUENCY_OF_A_PPM;
        adjtimex(|kernel| {
            kernel.modes = libc::ADJ_TICK | libc::ADJ_FREQUENCY;
            (kernel.tick, kernel.freq) = (tick, freq);
        })?;
        // Step by an offset, so that the latency of the call does not matter.
        let now = ClockSample::now();
        let off_ns = self.true_time_ns(now.raw_ns) + skew.ahead_ns - now.wall_ns;
        adjtimex(|kernel| {
            kernel.modes = libc::ADJ_SETOFFSET | libc::ADJ_NANO;
            kernel.time.tv_sec = off_ns.div_euclid(1_000_000_000);
            kernel.time.tv_usec = off_ns.rem_euclid(1_000_000_000);
        })?;
        Ok(())
    }

    fn restore_system_clock(&self) -> io::Result<()> {
        self.apply_skew(ClockSkew::default())?;
        match fs::remove_file(Path::new(BASELINE_FILE)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }
}

/// Calls `adjtimex` with the fields that `change` sets, and returns the kernel's clock parameters.
fn adjtimex(change: impl FnOnce(&mut libc::timex)) -> io::Result<libc::timex> {
    // SAFETY: `timex` is plain data, for which zero is a valid value: nothing is changed.
    let mut kernel: libc::timex = unsafe { std::mem::zeroed() };
    change(&mut kernel);
    // SAFETY: the structure outlives the call.
    let state = unsafe { libc::adjtimex(&raw mut kernel) };
    Errno::result(state)?;
    Ok(kernel)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::error::RefusalKind;

    /// Asserts that every way to set this host's clock is refused, and returns the message.
    fn expect_clock_change_refused(machine: Machine) -> String {
        let clock = SystemClock {
            machine,
            state: Mutex::default(),
        };
        let skew = ClockSkew {
            ahead_ns: 1,
            fast_ppm: 0,
        };
        let refusals = [clock.set(skew).map(drop), clock.set_initial_time(1)];
        let [set, result] = refusals.map(|done| done.unwrap_err());
        assert_eq!((set.kind, &set), (RefusalKind::Unsupported, &result));
        assert!(matches!(*lock(&clock.state), State::Untouched));
        set.message
    }

    #[test]
    fn controller_host_clock_is_never_set() {
        let own = |boot_id: &str| Machine::Own {
            controllers_boot: boot_id.to_owned(),
        };
        let this = "this host runs the schism controller";
        assert!(
            expect_clock_change_refused(Machine::Shared).starts_with("the node shares its host")
        );
        // An SSH host that is the controller's own host.
        assert!(expect_clock_change_refused(own(&boot_id())).starts_with(this));
        let refusal = probe_system_clock(&boot_id()).unwrap_err();
        assert!(refusal.message.starts_with(this));
        // The controller's boot id is unknown.
        expect_clock_change_refused(own(""));
        for machine in [Machine::Shared, own("some-boot")] {
            assert_eq!(Machine::from_arg(&machine.to_arg()), machine);
        }
    }

    #[test]
    fn unskewed_clock_has_no_deviation() {
        let clock = SystemClock {
            machine: Machine::Shared,
            state: Mutex::default(),
        };
        for measured in [clock.measure_skew().unwrap(), clock.heal().unwrap()] {
            assert!(measured.ahead_ns.unsigned_abs() <= measured.within_ns + TOLERANCE_NS);
            assert_eq!(measured.fast_ppm, 0);
        }
    }

    #[test]
    fn true_time_includes_the_kernels_rate_correction() {
        use crate::clock::SECOND_NS;
        let baseline = |tick_us, frequency| ClockBaseline {
            seen: ClockSample {
                raw_ns: 5 * SECOND_NS,
                wall_ns: 1_000 * SECOND_NS,
                within_ns: 0,
            },
            tick_us,
            frequency,
        };
        let minute_later =
            |baseline: ClockBaseline| baseline.true_time_ns(65 * SECOND_NS) - 1_060 * SECOND_NS;
        assert_eq!(minute_later(baseline(TICK_US, 0)), 0);
        // The oscillator is 20 ppm slow without the correction, which is plausible for quartz.
        let corrected = baseline(TICK_US, 20 * FREQUENCY_OF_A_PPM);
        assert_eq!(minute_later(corrected), 1_200_000);
        assert_eq!(minute_later(baseline(TICK_US - 1, 0)), -6_000_000);
    }
}

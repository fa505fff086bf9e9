//! Accesses the memory of a skewed process: its vDSO, the stub after it, and the page that holds
//! the offset. Each step leaves the process runnable. `patch.rs` orders the steps.

use std::fs::{File, OpenOptions};
use std::ops::Range;
use std::os::unix::fs::FileExt;

use nix::errno::Errno;
use nix::time::ClockId;

use super::adjustment::{Adjustment, RATE};
use super::error::ClockError;
use super::rate::Reading;
use super::remote_call::RemoteCall;
use super::stub::{self, ANSWER, JUMP, PAGE, Prologue, READS, SEQUENCE, SLOT, SLOTS, Stub};
use super::tracee::{PatchSite, RemoteThread};
use super::usage::Reads;
use super::vdso::{self, Vdso};
use crate::clock::read_ns;

const SECOND_NS: i64 = 1_000_000_000;
/// How coarse the clock is that `time` reads: a tick of the slowest kernel.
const TICK_NS: i64 = 10_000_000;

/// The patch state of a process's vDSO.
pub(super) enum VdsoState {
    /// As the kernel made it. Where our code is behind it from an earlier time, this is the
    /// parameter page, or 0 if whoever put the code there did not come further.
    Own(Option<u64>),
    /// The same with our jumps in it, and the parameter page.
    Moved(u64),
    /// Somebody else has changed it.
    Foreign,
}

/// The memory of a process that has the kernel's vDSO, and where it is.
pub(super) struct ProcessMemory {
    vdso: &'static Vdso,
    memory: File,
    /// Where the vDSO begins there.
    base: u64,
}

impl ProcessMemory {
    /// Nothing if the process has a vDSO of another size. It has none at all for a moment while another
    /// program is executed in it.
    pub(super) fn of(pid: i32) -> Result<Option<Self>, ClockError> {
        let vdso = Vdso::own()?;
        let gone = |error: std::io::Error| match error.raw_os_error() {
            Some(libc::ENOENT | libc::ESRCH) => ClockError::Gone,
            _ => ClockError::Never(format!(
                "cannot access the memory of process {pid}: {error}"
            )),
        };
        let path = format!("/proc/{pid}/mem");
        let memory = OpenOptions::new().read(true).write(true).open(path);
        let memory = memory.map_err(gone)?;
        let maps = vdso::mappings(pid).map_err(gone)?;
        if maps.is_empty() {
            return Err(ClockError::Gone);
        }
        let mapping = vdso::find(&maps).ok_or_else(|| {
            ClockError::Later(
                "the process has no vDSO and reads the time by system call".to_owned(),
            )
        })?;
        let is_like_ours = mapping.end - mapping.start == vdso.image.len() as u64;
        let base = mapping.start;
        Ok(is_like_ours.then_some(Self { vdso, memory, base }))
    }

    /// Our code, which is behind all that the vDSO has.
    fn stub(&self) -> Stub {
        Stub {
            base: self.base + self.vdso.loaded as u64,
        }
    }

    /// Where a thread is that is on an errand.
    pub(super) fn errands(&self) -> Range<u64> {
        self.stub().errand()..self.stub().needs()
    }

    /// The beginnings of the functions, which our jumps overwrite.
    pub(super) fn pieces(&self) -> [PatchSite; 3] {
        let prologues = self.prologues();
        std::array::from_fn(|function| {
            let Prologue { code, at } = prologues[function];
            PatchSite {
                code: at..at + JUMP as u64,
                copy: code.map(|_| self.stub().copy(function)),
            }
        })
    }

    fn prologues(&self) -> [Prologue<'static>; 3] {
        let vdso = self.vdso;
        vdso.entries.map(|entry| {
            let code = &vdso.image[entry..];
            Prologue {
                code: stub::movable(code).map(|len| &code[..len]),
                at: self.base + entry as u64,
            }
        })
    }

    fn entries(&self) -> [u64; 3] {
        self.vdso.entries.map(|entry| self.base + entry as u64)
    }

    fn read(&self, at: u64, bytes: &mut [u8]) -> Result<(), ClockError> {
        self.memory.read_exact_at(bytes, at).map_err(unreadable)
    }

    /// As much as can be read.
    pub(super) fn read_some(&self, at: u64, bytes: &mut [u8]) -> usize {
        self.memory.read_at(bytes, at).unwrap_or(0)
    }

    fn write(&self, at: u64, bytes: &[u8]) -> Result<(), ClockError> {
        self.memory.write_all_at(bytes, at).map_err(|error| {
            ClockError::Never(format!("cannot write the memory of a process: {error}"))
        })
    }

    /// Whose the vDSO is. One that has only some of our jumps counts as the kernel's: they lead to
    /// true clocks, since whoever made them did not come further.
    pub(super) fn sight(&self) -> Result<VdsoState, ClockError> {
        let kernel = &self.vdso.image;
        let mut image = vec![0; kernel.len()];
        self.read(self.base, &mut image)?;
        if image == *kernel {
            return Ok(VdsoState::Own(None));
        }
        let Some(params) = self.take_out(&mut image) else {
            return Ok(VdsoState::Foreign);
        };
        let mut jumps = 0;
        for (entry, to) in self.vdso.entries.into_iter().zip(self.stub().entries()) {
            let piece = entry..entry + JUMP;
            if stub::target(self.base + entry as u64, &image[piece.clone()]) == Some(to) {
                image[piece.clone()].copy_from_slice(&kernel[piece]);
                jumps += 1;
            }
        }
        Ok(match image == *kernel {
            false => VdsoState::Foreign,
            true if jumps == self.vdso.entries.len() => VdsoState::Moved(params),
            true => VdsoState::Own(Some(params)),
        })
    }

    /// Takes our code out of an image, if it is there, and returns the address of the parameter
    /// page.
    fn take_out(&self, image: &mut [u8]) -> Option<u64> {
        let mut ours = self.stub().bytes(self.prologues());
        let there = image.get_mut(self.vdso.loaded..)?.get_mut(..ours.len())?;
        // These change while it is there.
        for changing in self.stub().changing() {
            ours[changing.clone()].copy_from_slice(&there[changing]);
        }
        if there != ours {
            return None;
        }
        there.copy_from_slice(&self.vdso.image[self.vdso.loaded..][..ours.len()]);
        Some(u64::from_le_bytes(*ours[stub::PARAMS..].first_chunk()?))
    }

    /// Puts our code into a process, where nothing leads to it yet.
    pub(super) fn move_in(&self) -> Result<(), ClockError> {
        let code = self.stub().bytes(self.prologues());
        if self.vdso.loaded + code.len() > self.vdso.image.len() {
            let why = "no space for the stub after this kernel's vDSO".to_owned();
            return Err(ClockError::Never(why));
        }
        self.write(self.stub().base, &code)
    }

    /// Has a process map the parameter page.
    pub(super) fn make_page(&self, borrowed: &RemoteThread) -> Result<u64, ClockError> {
        let protection = libc::PROT_READ | libc::PROT_WRITE;
        let flags = libc::MAP_SHARED | libc::MAP_ANONYMOUS;
        let nowhere = u64::MAX;
        let args = [0, PAGE, protection as u64, flags as u64, nowhere, 0];
        let mapped = self.send(borrowed, &RemoteCall::system_call(libc::SYS_mmap, args))?;
        if let errno @ -4095..0 = mapped.cast_signed() {
            let error = Errno::from_raw(-errno as i32);
            let why = format!("cannot map a page in the process: {error}");
            return Err(ClockError::Never(why));
        }
        self.write(
            self.stub().base + stub::PARAMS as u64,
            &mapped.to_le_bytes(),
        )?;
        Ok(mapped)
    }

    /// Sends a thread on an errand and returns the answer.
    pub(super) fn send(
        &self,
        borrowed: &RemoteThread,
        errand: &RemoteCall,
    ) -> Result<u64, ClockError> {
        let needs = errand.bytes(&borrowed.home(), borrowed.mask);
        self.write(self.stub().needs(), &needs)?;
        let stub = self.stub();
        borrowed.run([stub.errand(), stub.quiet(), stub.done()])
    }

    /// Changes the offset: the process sees the old one or the new one, also while it runs.
    pub(super) fn set(&self, params: u64, offset_ns: i64) -> Result<(), ClockError> {
        self.adjust(params, Adjustment::Offset(offset_ns))
    }

    /// The clock reads that the stub has counted.
    pub(super) fn reads(&self, params: u64) -> Result<Reads, ClockError> {
        let mut counts = [[0; 8]; 2];
        self.read(params + READS, counts.as_flattened_mut())?;
        let [all, wall] = counts.map(u64::from_le_bytes);
        Ok(Reads {
            page: params,
            wall,
            all,
        })
    }

    pub(super) fn reset_reads(&self, params: u64) -> Result<(), ClockError> {
        self.write(params + READS, &[0; 16])
    }

    /// Whether the current adjustment is a drift.
    pub(super) fn is_drifting(&self, params: u64) -> Result<bool, ClockError> {
        let (mut sequence, mut rate) = ([0], [0; 8]);
        self.read(params + SEQUENCE, &mut sequence)?;
        self.read(
            params + SLOTS + SLOT * u64::from(sequence[0] & 1) + RATE,
            &mut rate,
        )?;
        Ok(rate != [0; 8])
    }

    /// Replaces the adjustment atomically.
    pub(super) fn adjust(&self, params: u64, adjustment: Adjustment) -> Result<(), ClockError> {
        let mut sequence = [0];
        self.read(params + SEQUENCE, &mut sequence)?;
        let next = sequence[0].wrapping_add(1);
        let slot = params + SLOTS + SLOT * u64::from(next & 1);
        self.write(slot, adjustment.slot().map(i64::to_le_bytes).as_flattened())?;
        self.write(params + SEQUENCE, &[next])
    }

    /// Puts the jumps to our code in place.
    pub(super) fn divert(&self) -> Result<(), ClockError> {
        for (from, to) in self.entries().into_iter().zip(self.stub().entries()) {
            self.write(from, &stub::jump(from, to))?;
        }
        Ok(())
    }

    /// Takes the jumps away, and sees that the vDSO is the kernel's own again.
    pub(super) fn restore(&self) -> Result<(), ClockError> {
        for (entry, at) in self.vdso.entries.into_iter().zip(self.entries()) {
            self.write(at, &self.vdso.image[entry..entry + JUMP])?;
        }
        match self.sight()? {
            VdsoState::Own(_) => Ok(()),
            VdsoState::Moved(_) | VdsoState::Foreign => Err(foreign()),
        }
    }

    /// Calls `clock_gettime` for the wall clock in the process.
    pub(super) fn sample(
        &self,
        borrowed: &RemoteThread,
        params: u64,
    ) -> Result<Reading, ClockError> {
        let args = [libc::CLOCK_REALTIME as u64, params + ANSWER];
        let call = RemoteCall::call(self.entries()[0], args, params + PAGE);
        let from_ns = read_ns(ClockId::CLOCK_REALTIME);
        self.send(borrowed, &call)?;
        let until_ns = read_ns(ClockId::CLOCK_REALTIME);
        Ok(Reading {
            from_ns,
            shown_ns: self.answer_ns(params, 1)?,
            until_ns,
        })
    }

    /// The time that a remote call stored, whose fraction is in units of `unit_ns`.
    fn answer_ns(&self, params: u64, unit_ns: i64) -> Result<i64, ClockError> {
        let mut answer = [[0; 8]; 2];
        self.read(params + ANSWER, answer.as_flattened_mut())?;
        let [seconds, fraction] = answer.map(i64::from_le_bytes);
        Ok(seconds * SECOND_NS + fraction * unit_ns)
    }

    /// Asks all clocks of the process, by calling what it calls. Returns how far its wall clock is
    /// ahead, and how far off that may be. The functions must agree, and the monotonic clock must
    /// be true.
    pub(super) fn ask(
        &self,
        borrowed: &RemoteThread,
        params: u64,
    ) -> Result<(i64, u64), ClockError> {
        let [gettime, timeofday, time] = self.entries();
        let answer = params + ANSWER;
        let call = |function, args| {
            let stack = params + PAGE;
            self.send(borrowed, &RemoteCall::call(function, args, stack))
        };
        let told = |unit_ns| self.answer_ns(params, unit_ns);
        let wall = libc::CLOCK_REALTIME as u64;
        let monotonic = libc::CLOCK_MONOTONIC as u64;

        let true_wall_ns = || read_ns(ClockId::CLOCK_REALTIME);
        let (mono_from, from) = (read_ns(ClockId::CLOCK_MONOTONIC), true_wall_ns());
        call(gettime, [wall, answer])?;
        let until = true_wall_ns();
        let by_gettime = told(1)?;
        call(timeofday, [answer, 0])?;
        let by_timeofday = told(1000)?;
        // The answer is an integer of 64 bits.
        let by_time = call(time, [0, 0])?.cast_signed() * SECOND_NS;
        call(gettime, [monotonic, answer])?;
        let by_monotonic = told(1)?;
        let (mono_until, last) = (read_ns(ClockId::CLOCK_MONOTONIC), true_wall_ns());

        let half = (until - from) / 2;
        let ahead = by_gettime - (from + half);
        let later = last - until;
        let agree = (by_gettime - 1000..=by_gettime + half * 2 + later).contains(&by_timeofday)
            && (by_gettime - TICK_NS - SECOND_NS..=by_timeofday + later).contains(&by_time);
        if !agree {
            let why = format!(
                "clocks disagree: clock_gettime {by_gettime} ns, gettimeofday {by_timeofday} ns, time \
                 {by_time} ns"
            );
            return Err(ClockError::Never(why));
        }
        if !(mono_from..=mono_until).contains(&by_monotonic) {
            let why = format!("expected monotonic time {mono_from} ns, found {by_monotonic} ns");
            return Err(ClockError::Never(why));
        }
        Ok((ahead, half.cast_unsigned() + 1))
    }
}

fn unreadable(error: std::io::Error) -> ClockError {
    // A process without memory is one that ends.
    match error.raw_os_error() {
        Some(libc::ESRCH) | None => ClockError::Gone,
        _ => ClockError::Never(format!("cannot read the memory of a process: {error}")),
    }
}

pub(super) fn foreign() -> ClockError {
    ClockError::Never("the process's vDSO was modified outside schism".to_owned())
}

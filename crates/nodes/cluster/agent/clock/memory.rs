//! Accesses the memory of a skewed process: its vDSO, the stub after it, and the page that holds
//! the offset. Each step leaves the process runnable. `patch.rs` orders the steps.

use std::fs::{File, OpenOptions};
use std::ops::Range;
use std::os::unix::fs::FileExt;

use nix::errno::Errno;
use nix::time::ClockId;

use super::adjustment::{RATE, TimeAdjustment};
use super::error::ClockError;
use super::rate::ClockReading;
use super::remote_call::RemoteCall;
use super::stub::{self, JUMP, PAGE, Prologue, READS, RESULT, SEQUENCE, SLOT, SLOTS, VdsoStub};
use super::tracee::{PatchSite, RemoteThread};
use super::usage::Reads;
use super::vdso::{self, Vdso};
use crate::clock::SECOND_NS;
use crate::clock::read_ns;

/// The resolution of the coarse clock that `time` reads: one tick at the lowest `CONFIG_HZ`.
const TICK_NS: i64 = 10_000_000;

pub(super) enum VdsoState {
    /// The vDSO functions are not redirected. If an earlier patch left the stub behind, this holds
    /// the address of the parameter page, or 0 if that page was never mapped.
    Unpatched(Option<u64>),
    /// All wall clock functions jump to the stub. Holds the address of the parameter page.
    Patched(u64),
    /// Another program has modified the vDSO.
    Foreign,
}

/// Access to the memory of a process whose vDSO has the same size as the agent's.
pub(super) struct ProcessMemory {
    vdso: &'static Vdso,
    memory: File,
    base: u64,
}

impl ProcessMemory {
    /// Opens the memory of a process; `None` if its vDSO has a different size. A process briefly
    /// has no vDSO during `exec`, which is a transient error.
    pub(super) fn open(pid: i32) -> Result<Option<Self>, ClockError> {
        let vdso = Vdso::of_this_process()?;
        let gone = |error: std::io::Error| match error.raw_os_error() {
            Some(libc::ENOENT | libc::ESRCH) => ClockError::Gone,
            _ => ClockError::Permanent(format!(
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
        let mapping = vdso::find_vdso_mapping(&maps).ok_or_else(|| {
            ClockError::Transient(
                "the process has no vDSO and reads the time by system call".to_owned(),
            )
        })?;
        let has_same_size = mapping.end - mapping.start == vdso.image.len() as u64;
        let base = mapping.start;
        Ok(has_same_size.then_some(Self { vdso, memory, base }))
    }

    /// The injected code, which is placed after the vDSO's `PT_LOAD` segment.
    fn stub(&self) -> VdsoStub {
        VdsoStub {
            base: self.base + self.vdso.loaded as u64,
        }
    }

    pub(super) fn remote_call_code(&self) -> Range<u64> {
        self.stub().remote_call_entry()..self.stub().argument_block_address()
    }

    /// The function prologues that the jumps overwrite.
    pub(super) fn patch_sites(&self) -> [PatchSite; 3] {
        let prologues = self.prologues();
        std::array::from_fn(|function| {
            let Prologue { code, at } = prologues[function];
            PatchSite {
                code: at..at + JUMP as u64,
                trampoline: code.map(|_| self.stub().trampoline_address(function)),
            }
        })
    }

    fn prologues(&self) -> [Prologue<'static>; 3] {
        let vdso = self.vdso;
        vdso.entries.map(|entry| {
            let code = &vdso.image[entry..];
            Prologue {
                code: stub::relocatable_len(code).map(|len| &code[..len]),
                at: self.base + entry as u64,
            }
        })
    }

    fn entry_points(&self) -> [u64; 3] {
        self.vdso.entries.map(|entry| self.base + entry as u64)
    }

    fn read(&self, at: u64, bytes: &mut [u8]) -> Result<(), ClockError> {
        self.memory
            .read_exact_at(bytes, at)
            .map_err(classify_read_error)
    }

    /// Reads as many bytes as possible, and returns their number.
    pub(super) fn read_partial(&self, at: u64, bytes: &mut [u8]) -> usize {
        self.memory.read_at(bytes, at).unwrap_or(0)
    }

    pub(super) fn write(&self, at: u64, bytes: &[u8]) -> Result<(), ClockError> {
        self.memory.write_all_at(bytes, at).map_err(|error| {
            ClockError::Permanent(format!("cannot write the memory of a process: {error}"))
        })
    }

    /// Reads the patch state of the vDSO. A vDSO with only some of the jumps counts as unpatched,
    /// because the offset stays zero until all are installed.
    pub(super) fn vdso_state(&self) -> Result<VdsoState, ClockError> {
        let kernel = &self.vdso.image;
        let mut image = vec![0; kernel.len()];
        self.read(self.base, &mut image)?;
        if image == *kernel {
            return Ok(VdsoState::Unpatched(None));
        }
        let Some(params) = self.erase_stub(&mut image) else {
            return Ok(VdsoState::Foreign);
        };
        let mut jumps = 0;
        for (entry, to) in self
            .vdso
            .entries
            .into_iter()
            .zip(self.stub().entry_points())
        {
            let site = entry..entry + JUMP;
            if stub::jump_target(self.base + entry as u64, &image[site.clone()]) == Some(to) {
                image[site.clone()].copy_from_slice(&kernel[site]);
                jumps += 1;
            }
        }
        Ok(match image == *kernel {
            false => VdsoState::Foreign,
            true if jumps == self.vdso.entries.len() => VdsoState::Patched(params),
            true => VdsoState::Unpatched(Some(params)),
        })
    }

    /// Erases the stub from a copy of the vDSO and returns the address of the parameter page;
    /// `None` if the copy has no stub.
    fn erase_stub(&self, image: &mut [u8]) -> Option<u64> {
        let mut ours = self.stub().machine_code(self.prologues());
        let there = image.get_mut(self.vdso.loaded..)?.get_mut(..ours.len())?;
        // These fields change while the stub is installed.
        for mutable_ranges in self.stub().mutable_ranges() {
            ours[mutable_ranges.clone()].copy_from_slice(&there[mutable_ranges]);
        }
        if there != ours {
            return None;
        }
        there.copy_from_slice(&self.vdso.image[self.vdso.loaded..][..ours.len()]);
        Some(u64::from_le_bytes(*ours[stub::PARAMS..].first_chunk()?))
    }

    /// Writes the stub into the process. It is unreachable until the jumps are installed.
    pub(super) fn install_stub(&self) -> Result<(), ClockError> {
        let code = self.stub().machine_code(self.prologues());
        if self.vdso.loaded + code.len() > self.vdso.image.len() {
            let why = "no space for the stub after this kernel's vDSO".to_owned();
            return Err(ClockError::Permanent(why));
        }
        self.write(self.stub().base, &code)
    }

    /// Maps anonymous memory in the process with a remote `mmap`, and returns its address.
    pub(super) fn map(
        &self,
        remote: &RemoteThread,
        at: Range<u64>,
        protection: i32,
        flags: i32,
    ) -> Result<u64, ClockError> {
        let (flags, no_fd) = (flags | libc::MAP_ANONYMOUS, u64::MAX);
        let args = [
            at.start,
            at.end - at.start,
            protection as u64,
            flags as u64,
            no_fd,
            0,
        ];
        let mapped =
            self.run_remote_call(remote, &RemoteCall::system_call(libc::SYS_mmap, args))?;
        if let errno @ -4095..0 = mapped.cast_signed() {
            let error = Errno::from_raw(-errno as i32);
            let why = format!("cannot map a page in the process: {error}");
            return Err(ClockError::Permanent(why));
        }
        Ok(mapped)
    }

    /// Maps the parameter page, and returns its address.
    pub(super) fn map_parameter_page(&self, remote: &RemoteThread) -> Result<u64, ClockError> {
        let mapped = self.map(
            remote,
            0..PAGE,
            libc::PROT_READ | libc::PROT_WRITE,
            libc::MAP_SHARED,
        )?;
        self.write(
            self.stub().base + stub::PARAMS as u64,
            &mapped.to_le_bytes(),
        )?;
        Ok(mapped)
    }

    /// Runs a remote call on the thread and returns its result.
    pub(super) fn run_remote_call(
        &self,
        remote: &RemoteThread,
        call: &RemoteCall,
    ) -> Result<u64, ClockError> {
        let argument_block =
            call.encode_argument_block(&remote.resume_registers(), remote.signal_mask);
        self.write(self.stub().argument_block_address(), &argument_block)?;
        let stub = self.stub();
        remote.run_injected_code([
            stub.remote_call_entry(),
            stub.signals_blocked_address(),
            stub.remote_call_end(),
        ])
    }

    /// Changes the clock offset atomically, so the process need not be stopped.
    pub(super) fn set_offset(&self, params: u64, offset_ns: i64) -> Result<(), ClockError> {
        self.set_adjustment(params, TimeAdjustment::Offset(offset_ns))
    }

    pub(super) fn clock_read_counts(&self, params: u64) -> Result<Reads, ClockError> {
        let mut counts = [[0; 8]; 2];
        self.read(params + READS, counts.as_flattened_mut())?;
        let [all, wall] = counts.map(u64::from_le_bytes);
        Ok(Reads {
            page: params,
            wall,
            all,
        })
    }

    pub(super) fn reset_read_counts(&self, params: u64) -> Result<(), ClockError> {
        self.write(params + READS, &[0; 16])
    }

    pub(super) fn is_drifting(&self, params: u64) -> Result<bool, ClockError> {
        let (mut sequence, mut rate) = ([0], [0; 8]);
        self.read(params + SEQUENCE, &mut sequence)?;
        self.read(
            params + SLOTS + SLOT * u64::from(sequence[0] & 1) + RATE,
            &mut rate,
        )?;
        Ok(rate != [0; 8])
    }

    /// Replaces the clock's offset or drift atomically.
    pub(super) fn set_adjustment(
        &self,
        params: u64,
        adjustment: TimeAdjustment,
    ) -> Result<(), ClockError> {
        let mut sequence = [0];
        self.read(params + SEQUENCE, &mut sequence)?;
        let next = sequence[0].wrapping_add(1);
        let slot = params + SLOTS + SLOT * u64::from(next & 1);
        self.write(
            slot,
            adjustment
                .encode_parameter_slot()
                .map(i64::to_le_bytes)
                .as_flattened(),
        )?;
        self.write(params + SEQUENCE, &[next])
    }

    /// Overwrites the function prologues with jumps to the stub.
    pub(super) fn install_jumps(&self) -> Result<(), ClockError> {
        for (from, to) in self
            .entry_points()
            .into_iter()
            .zip(self.stub().entry_points())
        {
            self.write(from, &stub::encode_jump(from, to))?;
        }
        Ok(())
    }

    /// Restores the original prologues, and verifies that the vDSO is unpatched.
    pub(super) fn restore_vdso(&self) -> Result<(), ClockError> {
        for (entry, at) in self.vdso.entries.into_iter().zip(self.entry_points()) {
            self.write(at, &self.vdso.image[entry..entry + JUMP])?;
        }
        match self.vdso_state()? {
            VdsoState::Unpatched(_) => Ok(()),
            VdsoState::Patched(_) | VdsoState::Foreign => Err(modified_vdso_error()),
        }
    }

    /// Calls `clock_gettime` for the wall clock in the process.
    pub(super) fn sample_wall_clock(
        &self,
        remote: &RemoteThread,
        params: u64,
    ) -> Result<ClockReading, ClockError> {
        let args = [libc::CLOCK_REALTIME as u64, params + RESULT];
        let call = RemoteCall::function_call(self.entry_points()[0], args, params + PAGE);
        let from_ns = read_ns(ClockId::CLOCK_REALTIME);
        self.run_remote_call(remote, &call)?;
        let until_ns = read_ns(ClockId::CLOCK_REALTIME);
        Ok(ClockReading {
            from_ns,
            shown_ns: self.read_call_result_ns(params, 1)?,
            until_ns,
        })
    }

    /// Reads the timestamp that a remote call stored, with its fraction in units of `unit_ns`.
    fn read_call_result_ns(&self, params: u64, unit_ns: i64) -> Result<i64, ClockError> {
        let mut result = [[0; 8]; 2];
        self.read(params + RESULT, result.as_flattened_mut())?;
        let [seconds, fraction] = result.map(i64::from_le_bytes);
        Ok(seconds * SECOND_NS + fraction * unit_ns)
    }

    /// Calls all vDSO time functions in the process. Returns the offset of its wall clock and the
    /// uncertainty, in nanoseconds. Fails if the functions disagree or the monotonic clock is off.
    pub(super) fn measure_offset(
        &self,
        remote: &RemoteThread,
        params: u64,
    ) -> Result<(i64, u64), ClockError> {
        let [gettime, timeofday, time] = self.entry_points();
        let result = params + RESULT;
        let call = |function, args| {
            let stack = params + PAGE;
            self.run_remote_call(remote, &RemoteCall::function_call(function, args, stack))
        };
        let read_result = |unit_ns| self.read_call_result_ns(params, unit_ns);
        let wall = libc::CLOCK_REALTIME as u64;
        let monotonic = libc::CLOCK_MONOTONIC as u64;

        let true_wall_ns = || read_ns(ClockId::CLOCK_REALTIME);
        let (mono_from, from) = (read_ns(ClockId::CLOCK_MONOTONIC), true_wall_ns());
        call(gettime, [wall, result])?;
        let until = true_wall_ns();
        let by_gettime = read_result(1)?;
        call(timeofday, [result, 0])?;
        let by_timeofday = read_result(1000)?;
        // `time` returns a signed 64-bit integer.
        let by_time = call(time, [0, 0])?.cast_signed() * SECOND_NS;
        call(gettime, [monotonic, result])?;
        let by_monotonic = read_result(1)?;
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
            return Err(ClockError::Permanent(why));
        }
        if !(mono_from..=mono_until).contains(&by_monotonic) {
            let why = format!("expected monotonic time {mono_from} ns, found {by_monotonic} ns");
            return Err(ClockError::Permanent(why));
        }
        Ok((ahead, half.cast_unsigned() + 1))
    }
}

fn classify_read_error(error: std::io::Error) -> ClockError {
    // A process without an address space is exiting.
    match error.raw_os_error() {
        Some(libc::ESRCH) | None => ClockError::Gone,
        _ => ClockError::Permanent(format!("cannot read the memory of a process: {error}")),
    }
}

pub(super) fn modified_vdso_error() -> ClockError {
    ClockError::Permanent("the process's vDSO was modified outside schism".to_owned())
}

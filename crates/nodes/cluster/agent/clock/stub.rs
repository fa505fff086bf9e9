//! The machine code that replaces the vDSO's wall clock functions in a process. It is assembled
//! into the schism executable and copied from there, so nothing is compiled on a node.
//!
//! ```text
//! after the vDSO's contents (private)             parameter page (shared with forked children)
//!   0     magic                                   0    sequence byte; low bit selects the slot
//!   8     address of the parameter page           64   slot 0: see `TimeAdjustment`
//!   16    address of the true clock function      128  slot 1
//!   24    clock_gettime, gettimeofday, time       192  result of a remote clock read
//!                                                 256  counts of all reads, and of wall clock reads
//!   ...   remote call code and arguments          4096 top of the remote call's stack
//!   ...   relocated prologues of the kernel's functions, each followed by a jump back
//! ```
//!
//! The offset is updated by filling the idle slot and then storing the one-byte sequence. A reader
//! sees the old or the new offset, and retries if the sequence changed. Every call goes through the
//! kernel's `clock_gettime` and adds the offset to wall clocks only, so other clocks and errors
//! pass through unchanged.
//!
//! A **remote call** runs on a thread of the process. It blocks signals, makes a system call or
//! calls a function, restores the signal mask and resumes the interrupted code. None of this needs
//! the tracer, so the thread recovers even if the tracer dies.

use std::arch::global_asm;
use std::ops::Range;

pub(super) const PAGE: u64 = 4096;
/// The offset in the stub of the pointer to the parameter page.
pub(super) const PARAMS: usize = 8;
/// The size of a trampoline: a relocated prologue and the jump back.
const COPY: usize = 32;
/// The size of the `jmp rel32` that overwrites a function's prologue.
pub(super) const JUMP: usize = 5;

/// Offsets in the parameter page.
pub(super) const SEQUENCE: u64 = 0;
pub(super) const SLOTS: u64 = 64;
pub(super) const SLOT: u64 = 64;
pub(super) const RESULT: u64 = 192;
pub(super) const READS: u64 = 256;

// In the x86-64 System V ABI, `rsp` is 8 modulo 16 on entry and must be 16-byte aligned at a call.
global_asm!(
    ".pushsection .rodata.schism_clock, \"a\", @progbits",
    ".balign 16",
    ".hidden schism_clock_begin, schism_clock_gettime, schism_clock_gettimeofday",
    ".hidden schism_clock_time, schism_clock_call, schism_clock_masked",
    ".hidden schism_clock_done, schism_clock_args, schism_clock_end",
    ".globl schism_clock_begin, schism_clock_gettime, schism_clock_gettimeofday",
    ".globl schism_clock_time, schism_clock_call, schism_clock_masked",
    ".globl schism_clock_done, schism_clock_args, schism_clock_end",
    "schism_clock_begin:",
    ".ascii \"schismtm\"",
    "2: .quad 0", // the parameter page
    "3: .quad 0", // the trampoline; 0: make a system call
    // int clock_gettime(clockid_t edi, struct timespec *rsi)
    "schism_clock_gettime:",
    "push rbx",
    "push r12",
    "sub rsp, 8",
    "mov ebx, edi",
    "mov r12, rsi",
    "call 7f",
    "test eax, eax",
    "jnz 6f",
    // r11 is 1 unless this is a remote call, whose stack is in the parameter page. The counters are
    // not atomic: a lost increment does no harm.
    "mov rdx, [rip + 2b]",
    "mov rcx, rsp",
    "sub rcx, rdx",
    "xor r11d, r11d",
    "cmp rcx, 4096",
    "setae r11b",
    "add [rdx + 256], r11",
    "cmp ebx, 11",
    "ja 6f",
    // REALTIME (0), REALTIME_COARSE (5), REALTIME_ALARM (8) and TAI (11)
    "mov ecx, 0x921",
    "bt ecx, ebx",
    "jnc 6f",
    "add [rdx + 264], r11",
    "4: movzx ecx, byte ptr [rdx]",
    "mov r8d, ecx",
    "and r8d, 1",
    "shl r8d, 6",
    "mov r9, [rdx + r8 + 64]",
    "mov r10, [rdx + r8 + 72]",
    "mov rsi, [rdx + r8 + 80]",
    "mov rdi, [rdx + r8 + 88]",
    "cmp ebx, 11",
    "cmove rdi, [rdx + r8 + 96]",
    "cmp cl, [rdx]",
    "jne 4b",
    // After the origin (rdi), the time becomes origin + elapsed * rate (rsi).
    "test rsi, rsi",
    "jz 9f",
    "mov ecx, 1000000000",
    "mov rax, [r12]",
    "mul rcx",
    "add rax, [r12 + 8]",
    "sub rax, rdi",
    "jle 9f",
    "mul rsi",
    "shrd rax, rdx, 32",
    "add rax, rdi",
    "xor edx, edx",
    "div rcx",
    "mov [r12], rax",
    "mov [r12 + 8], rdx",
    "9: xor eax, eax",
    "add r9, [r12]",
    "add r10, [r12 + 8]",
    "cmp r10, 1000000000",
    "jb 5f",
    "sub r10, 1000000000",
    "inc r9",
    "5: mov [r12], r9",
    "mov [r12 + 8], r10",
    "6: add rsp, 8",
    "pop r12",
    "pop rbx",
    "ret",
    // The true clock, with the arguments of clock_gettime.
    "7: mov rax, [rip + 3b]",
    "test rax, rax",
    "jz 8f",
    "jmp rax",
    "8: mov eax, 228", // clock_gettime
    "syscall",
    "ret",
    // int gettimeofday(struct timeval *rdi, struct timezone *rsi)
    "schism_clock_gettimeofday:",
    "push rbx",
    "sub rsp, 16",
    "mov rbx, rdi",
    "test rsi, rsi",
    "jz 4f",
    "xor edi, edi",
    "mov eax, 96", // gettimeofday, for the time zone only
    "syscall",
    "test eax, eax",
    "jnz 6f",
    "4: xor eax, eax",
    "test rbx, rbx",
    "jz 6f",
    "xor edi, edi",
    "mov rsi, rsp",
    "call schism_clock_gettime",
    "mov rax, [rsp]",
    "mov [rbx], rax",
    "mov eax, [rsp + 8]",
    "xor edx, edx",
    "mov ecx, 1000",
    "div ecx",
    "mov [rbx + 8], rax",
    "xor eax, eax",
    "6: add rsp, 16",
    "pop rbx",
    "ret",
    // time_t time(time_t *rdi), which is as coarse as the kernel's
    "schism_clock_time:",
    "push rbx",
    "sub rsp, 16",
    "mov rbx, rdi",
    "mov edi, 5",
    "mov rsi, rsp",
    "call schism_clock_gettime",
    "mov rax, [rsp]",
    "test rbx, rbx",
    "jz 4f",
    "mov [rbx], rax",
    "4: add rsp, 16",
    "pop rbx",
    "ret",
    // Block signals.
    "schism_clock_call:",
    "mov eax, 14", // rt_sigprocmask
    "mov edi, 2",  // SIG_SETMASK
    "lea rsi, [rip + schism_clock_args]",
    "xor edx, edx",
    "mov r10d, 8",
    "syscall",
    // Make the call.
    "schism_clock_masked:",
    "cld",
    "mov r11, [rip + schism_clock_args + 8]",
    "mov rsp, [rip + schism_clock_args + 16]",
    "mov rax, [rip + schism_clock_args + 24]",
    "mov rdi, [rip + schism_clock_args + 32]",
    "mov rsi, [rip + schism_clock_args + 40]",
    "mov rdx, [rip + schism_clock_args + 48]",
    "mov r10, [rip + schism_clock_args + 56]",
    "mov r8, [rip + schism_clock_args + 64]",
    "mov r9, [rip + schism_clock_args + 72]",
    "test r11, r11",
    "jz 4f",
    "call r11",
    "jmp 5f",
    "4: syscall",
    // Restore the flags, which system calls preserve, and the signal mask. The result is in r8.
    "5: mov r8, rax",
    "lea rsp, [rip + schism_clock_args + 88]",
    "popfq",
    "mov rsp, [rip + schism_clock_args + 96]",
    "mov eax, 14",
    "mov edi, 2",
    "lea rsi, [rip + schism_clock_args + 80]",
    "mov edx, 0",
    "mov r10d, 8",
    "syscall",
    // Restore the registers and resume the interrupted code.
    "schism_clock_done:",
    "mov rax, [rip + schism_clock_args + 112]",
    "mov rbx, [rip + schism_clock_args + 120]",
    "mov rcx, [rip + schism_clock_args + 128]",
    "mov rdx, [rip + schism_clock_args + 136]",
    "mov rsi, [rip + schism_clock_args + 144]",
    "mov rdi, [rip + schism_clock_args + 152]",
    "mov rbp, [rip + schism_clock_args + 160]",
    "mov r8, [rip + schism_clock_args + 168]",
    "mov r9, [rip + schism_clock_args + 176]",
    "mov r10, [rip + schism_clock_args + 184]",
    "mov r11, [rip + schism_clock_args + 192]",
    "mov r12, [rip + schism_clock_args + 200]",
    "mov r13, [rip + schism_clock_args + 208]",
    "mov r14, [rip + schism_clock_args + 216]",
    "mov r15, [rip + schism_clock_args + 224]",
    "jmp [rip + schism_clock_args + 104]",
    ".balign 8",
    "schism_clock_args:",
    ".zero 240",
    "schism_clock_end:",
    ".popsection",
);

unsafe extern "C" {
    safe static schism_clock_begin: u8;
    safe static schism_clock_gettime: u8;
    safe static schism_clock_gettimeofday: u8;
    safe static schism_clock_time: u8;
    safe static schism_clock_call: u8;
    safe static schism_clock_masked: u8;
    safe static schism_clock_done: u8;
    safe static schism_clock_args: u8;
    safe static schism_clock_end: u8;
}

/// The offset of a label from the start of the stub.
fn label_offset(label: &'static u8) -> u64 {
    (&raw const *label).addr() as u64 - (&raw const schism_clock_begin).addr() as u64
}

/// The addresses of the stub in a process.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct VdsoStub {
    pub(super) base: u64,
}

/// The prologue of a vDSO function: the instructions that the jump overwrites.
#[derive(Debug, Clone, Copy)]
pub(super) struct Prologue<'a> {
    /// The instructions, if they are position-independent.
    pub(super) code: Option<&'a [u8]>,
    pub(super) at: u64,
}

impl VdsoStub {
    /// The entry points that replace `clock_gettime`, `gettimeofday` and `time`, in this order.
    pub(super) fn entry_points(self) -> [u64; 3] {
        [
            self.base + label_offset(&schism_clock_gettime),
            self.base + label_offset(&schism_clock_gettimeofday),
            self.base + label_offset(&schism_clock_time),
        ]
    }

    pub(super) fn remote_call_entry(self) -> u64 {
        self.base + label_offset(&schism_clock_call)
    }

    /// The address that a remote call reaches once it has blocked signals.
    pub(super) fn signals_blocked_address(self) -> u64 {
        self.base + label_offset(&schism_clock_masked)
    }

    /// The address that a remote call reaches with its signal mask restored and its result in `r8`.
    pub(super) fn remote_call_end(self) -> u64 {
        self.base + label_offset(&schism_clock_done)
    }

    /// The address of the remote call's argument block: see `remote_call.rs`.
    pub(super) fn argument_block_address(self) -> u64 {
        self.base + label_offset(&schism_clock_args)
    }

    /// The byte ranges that change while the stub is installed: the pointer to the parameter page,
    /// and the argument block.
    pub(super) fn mutable_ranges(self) -> [Range<usize>; 2] {
        let [argument_block, end] =
            [&schism_clock_args, &schism_clock_end].map(|at| label_offset(at) as usize);
        [PARAMS..PARAMS + 8, argument_block..end]
    }

    /// The address of a function's trampoline, which holds its relocated prologue.
    pub(super) fn trampoline_address(self, function: usize) -> u64 {
        self.base + label_offset(&schism_clock_end) + (function * COPY) as u64
    }

    /// The stub's machine code, without the pointer to the parameter page. If the prologue of the
    /// vDSO's `clock_gettime` cannot be relocated, the true clock is read by a system call, which
    /// is about forty times slower.
    pub(super) fn machine_code(self, functions: [Prologue<'_>; 3]) -> Vec<u8> {
        let len = label_offset(&schism_clock_end) as usize;
        // SAFETY: both labels are in one section of this program, which is mapped and never
        // written; between them are `len` bytes.
        let code = unsafe { std::slice::from_raw_parts(&raw const schism_clock_begin, len) };
        let mut bytes = code.to_vec();
        if functions[0].code.is_some() {
            bytes[16..24].copy_from_slice(&self.trampoline_address(0).to_le_bytes());
        }
        for (function, Prologue { code, at }) in functions.into_iter().enumerate() {
            let mut trampoline = Vec::with_capacity(COPY);
            if let Some(code) = code {
                trampoline.extend_from_slice(code);
                relocate(&mut trampoline, at, self.trampoline_address(function));
                // jmp [rip]; the address
                trampoline.extend_from_slice(&[0xff, 0x25, 0, 0, 0, 0]);
                trampoline.extend_from_slice(&(at + code.len() as u64).to_le_bytes());
            }
            trampoline.resize(COPY, 0);
            bytes.extend_from_slice(&trampoline);
        }
        bytes
    }
}

pub(super) fn encode_jump(from: u64, to: u64) -> [u8; JUMP] {
    let distance = to.wrapping_sub(from + JUMP as u64) as u32;
    let mut jump = [0xe9, 0, 0, 0, 0];
    jump[1..].copy_from_slice(&distance.to_le_bytes());
    jump
}

/// Decodes the target of a `jmp rel32` at `from`; `None` for any other instruction.
pub(super) fn jump_target(from: u64, bytes: &[u8]) -> Option<u64> {
    let [0xe9, distance @ ..] = bytes.first_chunk::<JUMP>()? else {
        return None;
    };
    let distance = i64::from(i32::from_le_bytes(*distance));
    Some((from + JUMP as u64).wrapping_add_signed(distance))
}

/// The length of the whole instructions that a jump at the start of `code` would overwrite; `None`
/// unless all can be relocated. Only common prologue instructions are decoded.
pub(super) fn relocatable_len(code: &[u8]) -> Option<usize> {
    let mut len = 0;
    while len < JUMP {
        len += relocatable_instruction_len(code.get(len..)?)?;
    }
    Some(len)
}

/// Corrects the relative addresses in a prologue that was copied within the vDSO.
fn relocate(mut code: &mut [u8], from: u64, to: u64) {
    while let Some(len) = relocatable_instruction_len(code) {
        let (instruction, rest) = code.split_at_mut(len);
        if let Some(([.., LEA, _], distance)) = instruction.split_last_chunk_mut() {
            let corrected =
                u32::from_le_bytes(*distance).wrapping_add(from.wrapping_sub(to) as u32);
            *distance = corrected.to_le_bytes();
        }
        code = rest;
    }
}

/// The opcode of `lea`.
const LEA: u8 = 0x8d;

fn relocatable_instruction_len(code: &[u8]) -> Option<usize> {
    const REGISTERS_ONLY: std::ops::RangeInclusive<u8> = 0xc0..=0xff;
    let (rex, rest) = match code.first()? {
        0x40..=0x4f => (1, &code[1..]),
        _ => (0, code),
    };
    let len = match rest {
        // endbr64, which has its own prefix
        [0xf3, 0x0f, 0x1e, 0xfa, ..] if rex == 0 => 4,
        // push
        [0x50..=0x57, ..] => 1,
        // xor, mov
        [0x31 | 0x33 | 0x89 | 0x8b, modrm, ..] if REGISTERS_ONLY.contains(modrm) => 2,
        // and, sub, cmp, ... with an 8-bit immediate
        [0x83, modrm, _, ..] if REGISTERS_ONLY.contains(modrm) => 3,
        // lea relative to rip
        [LEA, modrm, _, _, _, _, ..] if modrm & 0xc7 == 0x05 => 6,
        _ => return None,
    };
    Some(rex + len)
}

#[cfg(test)]
mod tests {
    use std::ptr;

    use proptest::prelude::*;

    use super::super::adjustment::TimeAdjustment;
    use super::*;

    /// A stub that is mapped in the test process, so that it can be called directly.
    struct LocalStub {
        stub: VdsoStub,
        params: *mut u8,
    }

    type ClockGettime = extern "C" fn(libc::clockid_t, *mut libc::timespec) -> libc::c_int;
    type Gettimeofday = extern "C" fn(*mut libc::timeval, *mut [libc::c_int; 2]) -> libc::c_int;
    type Time = extern "C" fn(*mut libc::time_t) -> libc::time_t;

    impl LocalStub {
        fn new() -> LocalStub {
            let map = || {
                let prot = libc::PROT_READ | libc::PROT_WRITE;
                let flags = libc::MAP_PRIVATE | libc::MAP_ANONYMOUS;
                // SAFETY: a new anonymous mapping at an address that the kernel chooses.
                let page = unsafe { libc::mmap(ptr::null_mut(), 4096, prot, flags, -1, 0) };
                assert_ne!(page, libc::MAP_FAILED);
                page.cast::<u8>()
            };
            let (code, params) = (map(), map());
            let base = code.addr() as u64;
            let stub = VdsoStub { base };
            let mut bytes = stub.machine_code([(); 3].map(|()| Prologue { code: None, at: 0 }));
            bytes[8..16].copy_from_slice(&(params.addr() as u64).to_le_bytes());
            // SAFETY: the page is ours, writable and large enough; then it becomes executable.
            unsafe {
                ptr::copy_nonoverlapping(bytes.as_ptr(), code, bytes.len());
                let prot = libc::PROT_READ | libc::PROT_EXEC;
                assert_eq!(libc::mprotect(code.cast(), 4096, prot), 0);
            }
            LocalStub { stub, params }
        }

        fn set_offset(&self, seconds: i64, nanoseconds: i64) {
            self.set_adjustment(TimeAdjustment::Offset(
                seconds * 1_000_000_000 + nanoseconds,
            ));
        }

        fn set_adjustment(&self, adjustment: TimeAdjustment) {
            // SAFETY: the parameter page is ours and aligned, and has no concurrent reader.
            unsafe {
                let next = *self.params.add(SEQUENCE as usize) + 1;
                let slot = SLOTS + SLOT * u64::from(next & 1);
                let slot = self.params.add(slot as usize).cast::<[i64; 5]>();
                slot.write(adjustment.encode_parameter_slot());
                self.params.add(SEQUENCE as usize).write(next);
            }
        }

        fn function_at<F: Copy>(&self, entry: usize) -> F {
            let address = self.stub.entry_points()[entry] as usize;
            // SAFETY: the stub has a function of this type there.
            unsafe { std::mem::transmute_copy(&ptr::with_exposed_provenance::<()>(address)) }
        }

        fn read_clock_ns(&self, clock: libc::clockid_t) -> Result<i128, libc::c_int> {
            let mut result = libc::timespec {
                tv_sec: -1,
                tv_nsec: -1,
            };
            match self.function_at::<ClockGettime>(0)(clock, &raw mut result) {
                0 => Ok(i128::from(result.tv_sec) * 1_000_000_000 + i128::from(result.tv_nsec)),
                error => Err(error),
            }
        }
    }

    fn true_time_ns(clock: libc::clockid_t) -> Option<i128> {
        let now = nix::time::clock_gettime(clock.into()).ok()?;
        Some(i128::from(now.tv_sec()) * 1_000_000_000 + i128::from(now.tv_nsec()))
    }

    #[test]
    fn only_wall_clocks_are_offset() {
        let local = LocalStub::new();
        for (seconds, nanoseconds) in [(0, 0), (1000, 0), (-501, 500_000_000), (7, 999_999_999)] {
            local.set_offset(seconds, nanoseconds);
            let moved = i128::from(seconds) * 1_000_000_000 + i128::from(nanoseconds);
            for clock in (0..=11).chain([4711]) {
                let (before, reading, after) = (
                    true_time_ns(clock),
                    local.read_clock_ns(clock),
                    true_time_ns(clock),
                );
                let (Some(before), Some(after)) = (before, after) else {
                    // This clock does not exist here: alarm clocks need an RTC device.
                    assert!(matches!(clock, 8..=10 | 4711), "{clock}");
                    assert_eq!(reading, Err(-libc::EINVAL));
                    continue;
                };
                let wall = matches!(clock, 0 | 5 | 8 | 11);
                let reading = reading.unwrap() - if wall { moved } else { 0 };
                assert!(
                    before <= reading && reading <= after,
                    "clock {clock}: {reading}"
                );
            }
        }
    }

    #[test]
    fn reads_are_counted() {
        let local = LocalStub::new();
        for clock in [libc::CLOCK_REALTIME, libc::CLOCK_MONOTONIC] {
            local.read_clock_ns(clock).unwrap();
        }
        local.function_at::<Time>(2)(ptr::null_mut());
        // SAFETY: the parameter page is ours and aligned.
        let counts = unsafe { local.params.add(READS as usize).cast::<[u64; 2]>().read() };
        assert_eq!(counts, [3, 2]);
    }

    #[test]
    fn drift_scales_the_time_after_its_origin() {
        let local = LocalStub::new();
        for (percent, age_s) in [(25, 1000), (100_000, 1000), (25, -1000)] {
            let origin = true_time_ns(libc::CLOCK_REALTIME).unwrap() - age_s * 1_000_000_000;
            local.set_adjustment(TimeAdjustment::Drift {
                percent,
                origin_ns: origin as i64,
                tai_ahead_s: 37,
            });
            for (clock, origin) in [
                (libc::CLOCK_REALTIME, origin),
                (libc::CLOCK_REALTIME_COARSE, origin),
                (libc::CLOCK_TAI, origin + 37_000_000_000),
                (libc::CLOCK_MONOTONIC, i128::MAX),
            ] {
                let expected = || {
                    let now = true_time_ns(clock).unwrap();
                    now.min(origin) + (now - origin).max(0) * i128::from(percent) / 100
                };
                let readings = [expected(), local.read_clock_ns(clock).unwrap(), expected()];
                assert!(
                    readings.is_sorted(),
                    "clock {clock} at {percent}%: {readings:?}"
                );
            }
        }
    }

    #[test]
    fn vdso_time_functions_agree() {
        let local = LocalStub::new();
        local.set_offset(-1_000_000, 250_000_000);
        let mut zone = [7, 7];
        let mut of_day = libc::timeval {
            tv_sec: 0,
            tv_usec: 0,
        };
        let before = local.read_clock_ns(libc::CLOCK_REALTIME).unwrap();
        let result = local.function_at::<Gettimeofday>(1)(&raw mut of_day, &raw mut zone);
        let after = local.read_clock_ns(libc::CLOCK_REALTIME).unwrap();
        assert_eq!(result, 0);
        let reading = i128::from(of_day.tv_sec) * 1_000_000 + i128::from(of_day.tv_usec);
        assert!(before / 1000 <= reading && reading <= after / 1000);
        assert!((0..1_000_000).contains(&of_day.tv_usec));
        assert_ne!(zone, [7, 7], "the time zone is the kernel's");
        let nothing = local.function_at::<Gettimeofday>(1)(ptr::null_mut(), ptr::null_mut());
        assert_eq!(nothing, 0);

        let before = local.read_clock_ns(libc::CLOCK_REALTIME_COARSE).unwrap();
        let mut written = 0;
        let returned = local.function_at::<Time>(2)(&raw mut written);
        let after = local.read_clock_ns(libc::CLOCK_REALTIME_COARSE).unwrap();
        assert_eq!(returned, written);
        let reading = i128::from(returned);
        assert!(before / 1_000_000_000 <= reading && reading <= after / 1_000_000_000);
        let again = local.function_at::<Time>(2)(ptr::null_mut());
        assert!(again - returned <= 1);
    }

    #[test]
    fn prologues_are_copied_to_trampolines() {
        let stub = VdsoStub { base: 0x1000 };
        let function = |at| Prologue {
            code: Some(&[0x55, 0x90]),
            at,
        };
        let unknown = Prologue { code: None, at: 7 };
        let bytes = stub.machine_code([function(0x5000), unknown, function(0x6000)]);
        assert!(bytes.starts_with(b"schismtm"));
        assert_eq!(bytes[16..24], stub.trampoline_address(0).to_le_bytes());
        let last = (stub.trampoline_address(2) - stub.base) as usize;
        assert_eq!(bytes[last..last + 4], [0x55, 0x90, 0xff, 0x25]);
        assert_eq!(bytes[last + 8..last + 16], 0x6002_u64.to_le_bytes());
        assert_eq!(bytes.len(), last + COPY);
    }

    #[test]
    fn a_relocated_prologue_computes_the_same_address() {
        // push rbp; mov rbp, rsp; lea rax, [rip - 0x100]
        let mut code = *b"\x55\x48\x89\xe5\x48\x8d\x05\x00\xff\xff\xff";
        relocate(&mut code, 0x5000, 0x5200);
        assert_eq!(&code, b"\x55\x48\x89\xe5\x48\x8d\x05\x00\xfd\xff\xff");
    }

    #[test]
    fn only_known_prologues_are_relocatable() {
        let cases: [(&[u8], _); 7] = [
            // push rbp; mov rbp, rsp; push r14; push rbx; and rsp, -16
            (b"\x55\x48\x89\xe5\x41\x56\x53\x48\x83\xe4\xf0", Some(6)),
            (b"\xf3\x0f\x1e\xfa\x55\x90", Some(5)), // endbr64; push rbp
            (b"\x83\xff\x17\x49\x89\xf4", Some(6)), // cmp edi, 23; mov r12, rsi
            (b"\x55\x4c\x8d\x15\xe8\x97\xff\xff", Some(8)), // push rbp; lea r10, [rip - ...]
            (b"\x55\x4c\x8d\x55\xe8\x55\x55\x55", None), // push rbp; lea r10, [rbp - 24]
            (b"\x8b\x07\x55\x55\x55", None),        // mov eax, [rdi]: not between registers
            (b"\x55\x55\x48", None),                // a truncated instruction
        ];
        for (code, len) in cases {
            assert_eq!(relocatable_len(code), len, "{code:x?}");
        }
    }

    proptest! {
        #[test]
        fn jump_encoding_round_trips(from in 0x1000_u64..1 << 47, by in any::<i32>()) {
            let to = from.wrapping_add_signed(i64::from(by) + JUMP as i64);
            prop_assert_eq!(jump_target(from, &encode_jump(from, to)), Some(to));
        }

        #[test]
        fn decoding_arbitrary_bytes_never_panics(code in proptest::collection::vec(any::<u8>(), 0..20)) {
            prop_assert!(relocatable_len(&code).is_none_or(|len| len <= code.len()));
            jump_target(0x1000, &code);
        }
    }
}

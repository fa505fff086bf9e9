//! A call to run on a thread of the traced process, encoded for the code in `stub.rs`.

/// The signal mask during a remote call: all signals except synchronous ones, because the kernel
/// resets the handler of a synchronous signal that is blocked.
pub(super) const BLOCKED_SIGNALS: u64 = {
    const fn bit(signal: libc::c_int) -> u64 {
        1 << (signal - 1)
    }
    !(bit(libc::SIGTRAP)
        | bit(libc::SIGSEGV)
        | bit(libc::SIGBUS)
        | bit(libc::SIGILL)
        | bit(libc::SIGFPE))
};

/// A function call or system call to execute in the tracee.
pub(super) struct RemoteCall {
    /// The function's address, or 0 for a system call.
    function: u64,
    /// The number of the system call.
    number: u64,
    /// The arguments.
    args: [u64; 6],
    /// The stack pointer for a function call.
    stack: u64,
}

impl RemoteCall {
    /// A system call.
    pub(super) fn system_call(number: libc::c_long, args: [u64; 6]) -> Self {
        Self {
            function: 0,
            number: number.cast_unsigned(),
            args,
            stack: 0,
        }
    }

    /// A function call with the stack pointer at `stack`.
    pub(super) fn call(function: u64, [first, second]: [u64; 2], stack: u64) -> Self {
        Self {
            function,
            number: 0,
            args: [first, second, 0, 0, 0, 0],
            stack,
        }
    }

    /// Encodes the stub's argument block: the call, and the registers and signal mask with which
    /// the thread resumes.
    pub(super) fn bytes(&self, resume_registers: &libc::user_regs_struct, mask: u64) -> Vec<u8> {
        let [rdi, rsi, rdx, r10, r8, r9] = self.args;
        let words = [
            [
                BLOCKED_SIGNALS,
                self.function,
                self.stack,
                self.number,
                rdi,
                rsi,
            ],
            [rdx, r10, r8, r9, mask, resume_registers.eflags],
            [
                resume_registers.rsp,
                resume_registers.rip,
                resume_registers.rax,
                resume_registers.rbx,
                resume_registers.rcx,
                resume_registers.rdx,
            ],
            [
                resume_registers.rsi,
                resume_registers.rdi,
                resume_registers.rbp,
                resume_registers.r8,
                resume_registers.r9,
                resume_registers.r10,
            ],
            [
                resume_registers.r11,
                resume_registers.r12,
                resume_registers.r13,
                resume_registers.r14,
                resume_registers.r15,
                0,
            ],
        ];
        words
            .as_flattened()
            .iter()
            .flat_map(|word| word.to_le_bytes())
            .collect()
    }
}

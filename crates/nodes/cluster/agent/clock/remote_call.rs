//! A call to run on a thread of the traced process, encoded for the code in `stub.rs`.

/// The signal mask during a remote call: all signals except synchronous ones, because the kernel
/// resets the handler of a synchronous signal that is blocked.
pub(super) const BLOCKED_SIGNALS: u64 = {
    const fn signal_mask_bit(signal: libc::c_int) -> u64 {
        1 << (signal - 1)
    }
    !(signal_mask_bit(libc::SIGTRAP)
        | signal_mask_bit(libc::SIGSEGV)
        | signal_mask_bit(libc::SIGBUS)
        | signal_mask_bit(libc::SIGILL)
        | signal_mask_bit(libc::SIGFPE))
};

/// A function call or system call to execute in the tracee.
pub(super) struct RemoteCall {
    /// The function's address, or 0 for a system call.
    function: u64,
    number: u64,
    args: [u64; 6],
    stack: u64,
}

impl RemoteCall {
    pub(super) fn system_call(number: libc::c_long, args: [u64; 6]) -> Self {
        Self {
            function: 0,
            number: number.cast_unsigned(),
            args,
            stack: 0,
        }
    }

    /// A function call with the stack pointer at `stack`.
    pub(super) fn function_call(function: u64, [first, second]: [u64; 2], stack: u64) -> Self {
        Self {
            function,
            number: 0,
            args: [first, second, 0, 0, 0, 0],
            stack,
        }
    }

    /// Encodes the stub's argument block: the call, and the registers and mask to resume with.
    pub(super) fn encode_argument_block(
        &self,
        regs: &libc::user_regs_struct,
        mask: u64,
    ) -> Vec<u8> {
        let call = [BLOCKED_SIGNALS, self.function, self.stack, self.number];
        let resume = [mask, regs.eflags, regs.rsp, regs.rip];
        let general = [
            regs.rax, regs.rbx, regs.rcx, regs.rdx, regs.rsi, regs.rdi, regs.rbp, regs.r8, regs.r9,
            regs.r10, regs.r11, regs.r12, regs.r13, regs.r14, regs.r15, 0,
        ];
        let words = [&call[..], &self.args, &resume, &general].concat();
        words.into_iter().flat_map(u64::to_le_bytes).collect()
    }
}

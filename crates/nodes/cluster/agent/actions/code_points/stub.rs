//! The x86-64 code that replaces a Go function's stack check. It counts calls and holds one, without
//! a tracer or a trap.
//!
//! Holding the thread would soon stop the whole process, because the garbage collector waits for it.
//! The held goroutine therefore sleeps for a millisecond and fails the stack check, as one that the
//! runtime preempts. It saves its arguments, yields, and begins the function again.
//!
//! ```text
//!         the original check
//!         if this goroutine is the slot's, go to held     (for each slot)
//! count:  if the slot is inactive, or has calls left after this one, go to next
//!         make this goroutine the slot's
//! held:   if the slot is active: sleep, and take the slow path
//!         clear the slot's goroutine
//! next:   the next slot's count, or the function's body
//! ```

use crate::go::StackCheck;

/// The offsets of the words in a slot, which is the state of one count.
pub(super) const ACTIVE: u64 = 0;
pub(super) const LEFT: u64 = 8;
pub(super) const GOROUTINE: u64 = 16;
pub(super) const YIELDS: u64 = 24;
const SLEEP: u64 = 32;
const SAVED: u64 = 48;
pub(super) const SLOT_BYTES: u64 = 128;
/// The alignment of a stub.
pub(super) const ALIGNMENT: u64 = 16;

const JMP: &[u8] = &[0xe9];
const JE: &[u8] = &[0x0f, 0x84];
const JNE: &[u8] = &[0x0f, 0x85];
const JBE: &[u8] = &[0x0f, 0x86];
/// The prefix and ModRM byte of each register that the sleep changes: RAX, RCX, RSI, RDI and R11.
const CLOBBERED: [(u8, u8); 5] = [
    (0x48, 0x05),
    (0x48, 0x0d),
    (0x48, 0x35),
    (0x48, 0x3d),
    (0x4c, 0x1d),
];

/// An active slot that holds the `nth` call.
pub(super) fn slot(nth: u64) -> Vec<u8> {
    let mut bytes = [1, nth, 0, 0, 0, 1_000_000].map(u64::to_le_bytes).concat();
    bytes.resize(SLOT_BYTES as usize, 0);
    bytes
}

struct Code {
    start: u64,
    bytes: Vec<u8>,
}

impl Code {
    fn here(&self) -> u64 {
        self.start + self.bytes.len() as u64
    }

    /// Appends an instruction whose operand is relative to its end.
    fn put(&mut self, opcode: &[u8], address: u64, immediate: &[u8]) {
        let end = self.here() + (opcode.len() + 4 + immediate.len()) as u64;
        self.bytes.extend_from_slice(opcode);
        self.bytes
            .extend_from_slice(&(address.wrapping_sub(end) as u32).to_le_bytes());
        self.bytes.extend_from_slice(immediate);
    }
}

pub(super) fn jump(from: u64, to: u64) -> Vec<u8> {
    let mut code = Code {
        start: from,
        bytes: Vec::new(),
    };
    code.put(JMP, to, &[]);
    code.bytes
}

/// The stub at `start` for the slots at these addresses. All must be within 2 GiB of the function.
pub(super) fn assemble(start: u64, check: StackCheck, slots: &[u64]) -> Vec<u8> {
    let (mut code, mut labels) = (
        Code {
            start,
            bytes: Vec::new(),
        },
        vec![[0; 3]; slots.len()],
    );
    // The first pass finds the labels.
    for _ in 0..2 {
        code.bytes = check.comparison.to_vec();
        code.put(JBE, check.slow_path, &[]);
        for (slot, [held, ..]) in slots.iter().zip(&labels) {
            code.put(&[0x4c, 0x39, 0x35], slot + GOROUTINE, &[]); // cmp [], r14
            code.put(JE, *held, &[]);
        }
        for (slot, [held, released, next]) in slots.iter().zip(&mut labels) {
            code.put(&[0x80, 0x3d], slot + ACTIVE, &[0]); // cmp byte [], 0
            code.put(JE, *next, &[]);
            code.put(&[0xf0, 0x48, 0xff, 0x0d], slot + LEFT, &[]); // lock dec
            code.put(JNE, *next, &[]);
            code.put(&[0x4c, 0x89, 0x35], slot + GOROUTINE, &[]); // mov [], r14
            *held = code.here();
            code.put(&[0x80, 0x3d], slot + ACTIVE, &[0]);
            code.put(JE, *released, &[]);
            sleep_and_yield(&mut code, *slot, check.slow_path);
            *released = code.here();
            code.put(&[0x48, 0xc7, 0x05], slot + GOROUTINE, &[0; 4]); // mov [], 0
            *next = code.here();
        }
        code.put(JMP, check.body, &[]);
    }
    code.bytes
}

fn sleep_and_yield(code: &mut Code, slot: u64, slow_path: u64) {
    let move_registers = |code: &mut Code, opcode| {
        for (at, (prefix, register)) in (0..).zip(CLOBBERED) {
            code.put(&[prefix, opcode, register], slot + SAVED + 8 * at, &[]);
        }
    };
    code.put(&[0x48, 0xff, 0x05], slot + YIELDS, &[]); // inc
    move_registers(code, 0x89);
    code.put(&[0x48, 0x8d, 0x3d], slot + SLEEP, &[]); // lea rdi
    code.bytes
        .extend([0x31, 0xf6, 0xb8, 35, 0, 0, 0, 0x0f, 0x05]); // nanosleep(rdi, null)
    move_registers(code, 0x8b);
    code.bytes
        .extend([0x49, 0xc7, 0x46, 0x10, 0xde, 0xfa, 0xff, 0xff]); // mov [r14 + 16], stackPreempt
    code.put(JMP, slow_path, &[]);
}

//! Code that is added to a process, with the same ptrace steps as the patch of its clock.

#[cfg_attr(
    not(target_arch = "x86_64"),
    expect(dead_code, reason = "other architectures refuse it")
)]
pub(crate) struct CodePatch {
    /// The address and content of a new mapping.
    pub start: u64,
    pub image: Vec<u8>,
    /// The address, code and target of each jump. A target begins with the instructions that the jump replaces.
    pub jumps: Vec<(u64, Vec<u8>, u64)>,
    /// The code that must still be at these addresses, because the process may have called `exec`.
    pub expected: Vec<(u64, Vec<u8>)>,
}

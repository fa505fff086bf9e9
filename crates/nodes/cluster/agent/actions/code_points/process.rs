//! Adds counts of calls to a running Go process. A stub stays until the process ends, because a
//! thread may be in it; with an inactive slot it costs a few instructions.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::sync::{Arc, Mutex, Weak};

use super::stub::{self, ALIGNMENT, SLOT_BYTES};
use crate::agent::clock::{CodePatch, patch_code};
use crate::error::Refusal;
use crate::evidence::ProcessState;
use crate::go::{GoError, GoProgram, StackCheck};
use crate::lock::lock;

const PAGE: u64 = 4096;
/// Stubs are mapped this far above the program, within reach of a jump.
const DISTANCE: std::ops::Range<u64> = 3 << 29..1 << 31;

/// One count in a process. Dropping it ends the count, and releases its goroutine.
pub(super) struct Slot {
    memory: Arc<File>,
    address: u64,
}

impl Slot {
    /// A word of the slot; `None` if the process has ended.
    pub fn read(&self, field: u64) -> Option<u64> {
        let mut word = [0; 8];
        self.memory
            .read_exact_at(&mut word, self.address + field)
            .ok()?;
        Some(u64::from_le_bytes(word))
    }

    pub fn holds_goroutine(&self) -> bool {
        self.read(stub::GOROUTINE).is_some_and(|it| it != 0)
    }

    pub fn release(&self) {
        // It fails only if the process has ended.
        let _ = self.memory.write_all_at(&[0], self.address + stub::ACTIVE);
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.release();
    }
}

/// Identifies the content of a file. Its inode does not, because `cp` overwrites a file in place,
/// and file systems reuse the inode of a deleted one.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct FileVersion {
    inode: [u64; 2],
    bytes: u64,
    changed: [i64; 2],
}

impl FileVersion {
    fn of(file: &File) -> Option<FileVersion> {
        file.metadata().ok().map(|it| FileVersion {
            inode: [it.dev(), it.ino()],
            bytes: it.len(),
            changed: [it.ctime(), it.ctime_nsec()],
        })
    }
}

/// The programs of a node, and what has been added to its processes.
#[derive(Default)]
pub(super) struct Processes {
    /// `None` if it is not a Go program.
    programs: Mutex<BTreeMap<FileVersion, Option<Arc<GoProgram>>>>,
    /// By pid and start time.
    patched: Mutex<BTreeMap<(i32, u64), Patched>>,
}

#[derive(Default)]
struct Patched {
    mapped_bytes: u64,
    /// By the address of the stack check.
    slots: BTreeMap<u64, Vec<Weak<Slot>>>,
}

impl Processes {
    pub fn program_of(&self, process: &ProcessState) -> Option<Arc<GoProgram>> {
        // The process may execute another program at any time.
        let file = File::open(format!("/proc/{}/exe", process.pid)).ok()?;
        let id = FileVersion::of(&file)?;
        let path = format!("/proc/self/fd/{}", std::os::fd::AsRawFd::as_raw_fd(&file));
        let read = || GoProgram::read(Path::new(&path)).ok().map(Arc::new);
        lock(&self.programs).entry(id).or_insert_with(read).clone()
    }

    pub fn find(&self, process: &ProcessState, function: &str) -> Result<Vec<StackCheck>, GoError> {
        self.program_of(process)
            .ok_or(GoError::NotGo)?
            .find(function)
    }

    /// Adds a slot for each function, which holds its `nth` call. It uses ptrace for a moment.
    pub fn count(
        &self,
        process: &ProcessState,
        functions: &[Vec<StackCheck>],
        nth: u64,
    ) -> Result<Vec<Arc<Slot>>, Refusal> {
        let failed = || Refusal::io(format!("access the memory of {}", process.command));
        let program = self
            .program_of(process)
            .ok_or_else(|| failed()(io::ErrorKind::NotFound.into()))?;
        let memory = File::options()
            .read(true)
            .write(true)
            .open(format!("/proc/{}/mem", process.pid));
        let memory = Arc::new(memory.map_err(failed())?);
        let shift = entry_point(process.pid)
            .map_err(failed())?
            .wrapping_sub(program.entry);
        let mut all = lock(&self.patched);
        let patched = all.entry((process.pid, process.start_time)).or_default();

        // The processor is slow to write data that shares a page with code.
        let origin = (program.base + shift).next_multiple_of(PAGE);
        let start = origin + DISTANCE.start + patched.mapped_bytes;
        let mut image = stub::slot(nth).repeat(functions.len());
        image.resize(image.len().next_multiple_of(PAGE as usize), 0);
        let mut jumps = Vec::new();
        let mut expected = Vec::new();
        let addresses = || (start..).step_by(SLOT_BYTES as usize).zip(functions);
        for (address, places) in addresses() {
            for check in places {
                let earlier = patched
                    .slots
                    .get(&check.address)
                    .into_iter()
                    .flatten()
                    .filter_map(Weak::upgrade);
                let slots = Vec::from_iter(
                    earlier
                        .filter(|it| it.read(stub::ACTIVE) == Some(1))
                        .map(|it| it.address)
                        .chain([address]),
                );
                let moved = StackCheck {
                    address: check.address + shift,
                    body: check.body + shift,
                    slow_path: check.slow_path + shift,
                    ..*check
                };
                let mut code = [0; 5];
                memory
                    .read_exact_at(&mut code, moved.address)
                    .map_err(failed())?;
                if !is_patchable(code, moved, origin + DISTANCE.start..start) {
                    return Err(Refusal::not_verified(format!(
                        "the code of {} differs from its file; detach any debugger",
                        process.command
                    )));
                }
                expected.push((moved.address, code.to_vec()));
                let at = start + image.len() as u64;
                image.extend(stub::assemble(at, moved, &slots));
                image.resize(image.len().next_multiple_of(ALIGNMENT as usize), 0);
                jumps.push((moved.address, stub::jump(moved.address, at), at));
            }
        }
        patched.mapped_bytes += (image.len() as u64).next_multiple_of(PAGE);
        if !DISTANCE.contains(&(DISTANCE.start + patched.mapped_bytes)) {
            return Err(Refusal::unsupported(
                "the process has no room for further function triggers",
            ));
        }
        patch_code(
            process,
            &CodePatch {
                start,
                image,
                jumps,
                expected,
            },
        )?;
        let register = |(address, places): (u64, &Vec<StackCheck>)| {
            let slot = Arc::new(Slot {
                memory: memory.clone(),
                address,
            });
            for check in places {
                patched
                    .slots
                    .entry(check.address)
                    .or_default()
                    .push(Arc::downgrade(&slot));
            }
            slot
        };
        Ok(addresses().map(register).collect())
    }
}

/// Whether `code` is the stack check, or an earlier jump from there to one of the `stubs`.
fn is_patchable(code: [u8; 5], check: StackCheck, stubs: std::ops::Range<u64>) -> bool {
    let [_, distance @ ..] = code;
    let target = (check.address + code.len() as u64)
        .wrapping_add_signed(i32::from_le_bytes(distance).into());
    code.starts_with(&check.comparison)
        || stubs.contains(&target) && stub::jump(check.address, target) == code
}

fn entry_point(pid: i32) -> io::Result<u64> {
    let bytes = fs::read(format!("/proc/{pid}/auxv"))?;
    let words = Vec::from_iter(bytes.as_chunks().0.iter().map(|it| u64::from_le_bytes(*it)));
    let entry = words
        .as_chunks()
        .0
        .iter()
        .find(|[key, _]| *key == libc::AT_ENTRY);
    entry.map(|it| it[1]).ok_or(io::ErrorKind::NotFound.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_that_is_overwritten_in_place_is_another_program() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let before = FileVersion::of(file.as_file());
        fs::write(file.path(), "version 2").unwrap();
        assert_ne!(FileVersion::of(file.as_file()), before);
    }

    #[test]
    fn only_a_stack_check_or_a_jump_to_a_stub_is_replaced() {
        let check = StackCheck {
            address: 100,
            comparison: [0x49, 0x3b, 0x66, 0x10],
            body: 106,
            slow_path: 120,
        };
        let jump = |to| stub::jump(100, to).try_into().unwrap();
        let codes = [
            [0x49, 0x3b, 0x66, 0x10, 0x76],
            jump(1000),
            jump(200),
            [0x90; 5],
        ];
        assert_eq!(
            codes.map(|it| is_patchable(it, check, 1000..2000)),
            [true, true, false, false]
        );
    }
}

//! The QEMU command line. Every option is part of the stored format, because another machine gives
//! another run.

use std::path::Path;

use cluster::vm::{BARE_MACHINE, VIRTUAL_TIME, option_value};

use crate::exact::image::DISK;
use crate::exact::kernel::{INITRD, KERNEL};
use crate::run::guest::mailbox;

/// Disables what is random or calibrated, and what only costs time. `iomem` lets the guest map the
/// mailbox.
const KERNEL_OPTIONS: &str = "console=ttyS0 quiet panic=-1 mitigations=off nokaslr norandmaps tsc=reliable \
    tsc_early_khz=1000000 no_timer_check nowatchdog init_on_alloc=0 transparent_hugepage=never cryptomgr.notests \
    iomem=relaxed audit=0 lsm=capability initcall_blacklist=tracer_init_tracefs,trace_eval_init,init_kprobe_trace,ftrace_check_for_weak_functions";

/// The host's files that QEMU writes.
pub struct Files<'a> {
    pub mailbox: &'a Path,
    /// Takes snapshots; the guest does not see it.
    pub state: &'a Path,
    pub console: &'a Path,
}

/// The guest has no network device, and its only disk is the image, read-only.
pub fn arguments(image: &Path, disk_bytes: u64, files: &Files<'_>) -> Vec<String> {
    let shown = |path: &Path| path.display().to_string();
    let memory = |id: &str, path: &Path, bytes: u64| {
        format!(
            "memory-backend-file,id={id},mem-path={},size={bytes},share=on",
            option_value(path)
        )
    };
    let options = [
        (
            "-machine",
            "pc-i440fx-7.2,nvdimm=on,hpet=off,smm=off".to_owned(),
        ),
        ("-accel", "tcg".to_owned()),
        // It lacks RDRAND, whose state is not in snapshots.
        ("-cpu", "Nehalem".to_owned()),
        ("-m", "1536M,slots=2,maxmem=32G".to_owned()),
        // An instruction takes a nanosecond, and idle time is skipped. The recording is not needed, but
        // its lock is: without it, skipping races with the CPU's thread.
        (
            "-icount",
            "shift=0,sleep=off,rr=record,rrfile=/dev/null".to_owned(),
        ),
        ("-rtc", "clock=vm,base=2026-01-01T00:00:00".to_owned()),
        ("-seed", "1".to_owned()),
        (
            "-sandbox",
            "on,obsolete=deny,elevateprivileges=deny,spawn=deny".to_owned(),
        ),
        ("-L", shown(image)),
        ("-kernel", shown(&image.join(KERNEL))),
        ("-initrd", shown(&image.join(INITRD))),
        ("-append", format!("{KERNEL_OPTIONS} {VIRTUAL_TIME}=1")),
        (
            "-object",
            memory("root", &image.join(DISK), disk_bytes) + ",readonly=on",
        ),
        ("-device", "nvdimm,memdev=root,unarmed=on".to_owned()),
        ("-object", memory("mailbox", files.mailbox, mailbox::BYTES)),
        ("-device", "nvdimm,memdev=mailbox".to_owned()),
        (
            "-drive",
            format!(
                "if=none,format=qcow2,cache=unsafe,file={}",
                option_value(files.state)
            ),
        ),
        (
            "-chardev",
            format!(
                "file,id=console,append=on,path={}",
                option_value(files.console)
            ),
        ),
        ("-serial", "chardev:console".to_owned()),
        ("-qmp", "stdio".to_owned()),
    ];
    let options = options
        .into_iter()
        .flat_map(|(name, value)| [name.to_owned(), value]);
    BARE_MACHINE
        .into_iter()
        .chain(["-S"])
        .map(str::to_owned)
        .chain(options)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::run::guest::mailbox::Word;

    /// If this fails, stored runs no longer replay. Add a format, and keep this one.
    #[test]
    fn the_machine_and_the_mailbox_of_format_1_are_unchanged() {
        let path = Path::new("/x");
        let arguments = arguments(
            path,
            1,
            &Files {
                mailbox: path,
                state: path,
                console: path,
            },
        );
        let words = [
            Word::Magic,
            Word::JobBytes,
            Word::PrivateBytes,
            Word::InspectionBytes,
            Word::StopAtNs,
            Word::BranchAtNs,
            Word::BranchSeed,
            Word::Phase,
            Word::Heartbeat,
            Word::NowNs,
            Word::SuccessfulOperations,
            Word::OutputBytes,
        ];
        let layout = (
            words.map(|it| it as u8),
            mailbox::INSPECTION_AT,
            mailbox::DATA_AT,
            mailbox::MAGIC,
        );
        let digest = records::results::digest_of(format!("{arguments:?} {layout:?}").as_bytes());
        assert_eq!(&digest[..16], "30a8990a83d88674");
    }
}

//! Builds the QEMU command line. Guests boot the kernel directly, without an initramfs: Debian's
//! cloud kernels have NVMe support built in, and everything else is loaded from that disk.

use std::fs::{self, OpenOptions};
use std::path::{Path, PathBuf};

use super::guest;
use super::image::{EMULATOR, GuestImage};

/// A guest's memory: enough for a kernel, an agent and a small server.
const MEMORY_MB: u32 = 384;

/// The options for a guest that has only the devices which other options add, and exits at a reboot.
pub const BARE_MACHINE: [&str; 5] = [
    "-nodefaults",
    "-no-user-config",
    "-no-reboot",
    "-display",
    "none",
];

/// A path as the value of a QEMU option, in which commas are separators.
#[must_use]
pub fn option_value(path: &Path) -> String {
    path.display().to_string().replace(',', ",,")
}

/// The QEMU command line of a guest. `ports.rs` adds its network and its channel.
pub(super) fn qemu_command(image: &GuestImage, config_drive: &Path, index: usize) -> Vec<String> {
    let (accelerator, processor, clock) = if is_kvm_usable() {
        ("kvm", "host", String::new())
    } else {
        ("tcg", "Nehalem,+rdrand", emulated_clock_args())
    };
    let kernel = format!(
        "console=ttyS0 quiet panic=-1 mitigations=off random.trust_cpu=on {clock}devtmpfs.mount=1 \
         root=/dev/nvme0n1 rw init=/bin/sh -- -c \"{}\"",
        guest::init_command(index)
    );
    let drive = |id: &str, path: &Path, how: &str| {
        format!(
            "file={},id={id},format=raw,if=none,{how}",
            option_value(path)
        )
    };
    let memory = MEMORY_MB.to_string();
    let disk = drive("disk", &image.disk(), "snapshot=on,cache=unsafe");
    let pid_file = pid_file(config_drive, index).display().to_string();
    let config_drive = drive("config", config_drive, "readonly=on");
    let image_kernel = image.kernel().display().to_string();
    let args = [
        &[EMULATOR][..],
        &BARE_MACHINE,
        &["-serial", "stdio", "-pidfile", &pid_file],
        &["-machine", "q35", "-accel", accelerator, "-cpu", processor],
        &["-m", &memory, "-kernel", &image_kernel, "-append", &kernel],
        &["-device", "nvme,id=disks,serial=schism"],
        &["-drive", &disk, "-device", "nvme-ns,drive=disk,nsid=1"],
        &[
            "-drive",
            &config_drive,
            "-device",
            "nvme-ns,drive=config,nsid=2",
        ],
        &["-device", "virtio-serial-pci"],
    ];
    args.concat().into_iter().map(str::to_owned).collect()
}

/// The file that a guest's QEMU process locks while it lives.
pub(super) fn pid_file(config_drive: &Path, index: usize) -> PathBuf {
    config_drive.with_file_name(format!("{index}.pid"))
}

/// Kernel arguments for keeping time under emulation. The HPET wraps every 43 s and would lose time
/// in a suspension, so guests use the TSC, which is the host's. On a busy host they would
/// miscalibrate it and reject late timers, so they are given its rate and skip those checks.
fn emulated_clock_args() -> String {
    #[cfg(target_arch = "x86_64")]
    let source = format!("tsc=reliable tsc_early_khz={}", *TSC_KHZ);
    #[cfg(not(target_arch = "x86_64"))]
    let source = "clocksource=hpet";
    format!("{source} no_timer_check ")
}

/// The measured rate of the host's time stamp counter.
#[cfg(target_arch = "x86_64")]
static TSC_KHZ: std::sync::LazyLock<u64> = std::sync::LazyLock::new(|| {
    use crate::clock::monotonic_ns;
    let read = |_| {
        let at_ns = monotonic_ns();
        // SAFETY: every x86-64 processor has this instruction, and it accesses no memory.
        let ticks = unsafe { std::arch::x86_64::_rdtsc() };
        (monotonic_ns() - at_ns, at_ns, ticks)
    };
    // The fastest of many readings was not preempted.
    let best = || (0..100).map(read).min().unwrap_or_default();
    let (_, from_ns, from) = best();
    #[expect(
        clippy::disallowed_methods,
        reason = "a short measurement, once per process"
    )]
    std::thread::sleep(std::time::Duration::from_millis(20));
    let (_, until_ns, until) = best();
    (until - from) * 1_000_000 / (until_ns - from_ns)
});

/// Whether KVM is usable. `/dev/kvm` is not enough: on some virtual hosts it exists without
/// hardware support, and guests hang.
pub(super) fn is_kvm_usable() -> bool {
    let is_allowed = || {
        let mut options = OpenOptions::new();
        options.read(true).write(true).open("/dev/kvm").is_ok()
    };
    let about = fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let flags = about.lines().find(|line| line.starts_with("flags"));
    let can = flags.is_none_or(|flags| flags.split(' ').any(|flag| flag == "vmx" || flag == "svm"));
    can && is_allowed()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn commas_in_paths_are_escaped() {
        let image = GuestImage {
            folder: "/a,b".into(),
        };
        let command = qemu_command(&image, Path::new("/x"), 2);
        let disk = command.iter().find(|arg| arg.starts_with("file=")).unwrap();
        assert!(disk.starts_with("file=/a,,b/disk.img,id=disk,"), "{disk}");
        assert!(command.iter().any(|arg| arg.ends_with("guest 2\"")));
    }
}

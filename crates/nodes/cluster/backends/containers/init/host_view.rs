//! The host view: a root directory with the host's programs and the node's own files, devices and
//! processes. Clients run in it when the image lacks their runtime.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{chroot, symlink};
use std::path::Path;

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sys::statvfs::{FsFlags, statvfs};

use super::config::Config;
use super::tools::{EXECUTABLE, HOST_VIEW, SCHISM, create_parent, host_path_in_container};
use crate::backends::containers::host::mounts_below;

const NONE: Option<&str> = None;

/// Adds the node's own files and devices to the chroot that holds the host's programs.
pub(super) fn mount_node_files(config: &Config) -> io::Result<()> {
    for (link, target) in &config.host.links {
        let link = host_path_in_container(link);
        create_parent(&link)?;
        symlink(target, link)?;
    }
    if !config.has_host_view {
        return Ok(());
    }
    // Engines may leave the submounts of a read-only mount writable.
    for path in mounts_below(Path::new(HOST_VIEW))? {
        // A mount that root cannot access needs no protection.
        let flags = statvfs(&path).map_or(FsFlags::ST_RDONLY, |stat| stat.flags());
        if !flags.contains(FsFlags::ST_RDONLY) {
            let kept = flags & (FsFlags::ST_NOSUID | FsFlags::ST_NODEV | FsFlags::ST_NOEXEC);
            let read_only = MsFlags::MS_REMOUNT | MsFlags::MS_BIND | MsFlags::MS_RDONLY;
            mount(
                NONE,
                &path,
                NONE,
                read_only | MsFlags::from_bits_truncate(kept.bits()),
                NONE,
            )?;
        }
    }
    for dir in [Path::new("/tmp"), &config.host.home] {
        // It may be in a read-only mount; few clients need either.
        let _ = fs::create_dir_all(host_path_in_container(dir));
    }
    let system = ["/proc", "/dev", "/sys", "/etc/hosts"].map(Path::new);
    for path in system
        .into_iter()
        .filter(|path| path.exists())
        .chain(config.writable_dirs())
    {
        bind_mount(path, path)?;
    }
    bind_mount(Path::new(EXECUTABLE), Path::new(SCHISM))
}

/// Changes root into the directory with the host's programs, and keeps the working directory.
pub(super) fn chroot_into_host_view() -> io::Result<()> {
    let dir = std::env::current_dir()?;
    chroot(HOST_VIEW)?;
    std::env::set_current_dir(dir)
}

/// Force-unmounts the FUSE layer below `dir`, which exposes the underlying files.
pub(super) fn unmount_below(dir: &Path) -> io::Result<()> {
    for path in mounts_below(dir)? {
        umount2(&path, MntFlags::MNT_FORCE | MntFlags::MNT_DETACH)
            .or_else(|_| umount2(&path, MntFlags::MNT_DETACH))?;
    }
    Ok(())
}

fn bind_mount(source: &Path, path_in_view: &Path) -> io::Result<()> {
    let target = host_path_in_container(path_in_view);
    if source.is_dir() {
        fs::create_dir_all(&target)?;
    } else if !target.exists() {
        create_parent(&target)?;
        File::create(&target)?;
    }
    Ok(mount(
        Some(source),
        &target,
        NONE,
        MsFlags::MS_BIND | MsFlags::MS_REC,
        NONE,
    )?)
}

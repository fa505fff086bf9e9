//! Builds the root directory of an isolated server, and detaches the host's.

use std::env::set_current_dir;
use std::fs::{self, File};
use std::os::fd::AsRawFd;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use nix::errno::Errno;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::unistd::pivot_root;
use nix::{NixPath, libc};

use super::HOME;
use super::privileges::ID;
use super::visible::Visible;

/// Where the root is assembled. Every host has this directory, and nothing in it is needed.
const STAGE: &str = "/sys/class";
/// The second layer of each overlay, which cannot have only one.
const EMPTY: &str = "/var/empty";
const PRIVATE: [&str; 2] = ["/tmp", "/dev/shm"];
/// The harmless devices, and the files from which runtimes learn their resources.
const KERNEL: &str = "/dev/null /dev/zero /dev/full /dev/random /dev/urandom /proc \
    /sys/devices/system/cpu /sys/fs/cgroup /sys/kernel/mm/transparent_hugepage";
const LINKS: [(&str, &str); 4] = [
    ("/dev/fd", "/proc/self/fd"),
    ("/dev/stdin", "/proc/self/fd/0"),
    ("/dev/stdout", "/proc/self/fd/1"),
    ("/dev/stderr", "/proc/self/fd/2"),
];
const NONE: Option<&str> = None;

/// Replaces the root of this mount namespace. Of the host's files, only `dir` and a scratch directory stay writable.
pub(super) fn enter(user: &str, visible: &Visible, dir: &Path) -> Result<()> {
    let cannot_mount = |path: &Path| format!("cannot mount {}", path.display());
    let mounts = fs::read("/proc/self/mountinfo").context("cannot list the mounts")?;
    let mounts = mount_points(&String::from_utf8_lossy(&mounts));
    create(user, visible.home.as_deref()).context("cannot create a root directory")?;
    if let Some(hosts) = &visible.hosts {
        fs::write(staged("/etc/hosts"), hosts).context("cannot write /etc/hosts")?;
    }
    for path in visible.outermost().filter(|it| !it.starts_with(dir)) {
        show(path, &mounts).with_context(|| cannot_mount(path))?;
    }
    if let Some(workspace) = &visible.workspace {
        let original = &workspace.original;
        bind_at(&workspace.scratch, original).with_context(|| cannot_mount(original))?;
        for path in workspace.read_only.iter().filter(|path| path.exists()) {
            show(path, &mounts).with_context(|| cannot_mount(path))?;
        }
    }
    let kernel = KERNEL.split_whitespace().map(Path::new);
    for path in kernel.filter(|it| it.exists()) {
        bind_read_only(path).with_context(|| cannot_mount(path))?;
    }
    bind(dir).with_context(|| cannot_mount(dir))?;
    switch(visible, dir).context("cannot change the root directory")
}

fn create(user: &str, home: Option<&Path>) -> Result<()> {
    mount(NONE, "/", NONE, MsFlags::MS_PRIVATE | MsFlags::MS_REC, NONE)?;
    let private = ["/"].into_iter().chain(PRIVATE).map(Path::new).chain(home);
    for dir in private.map(staged) {
        fs::create_dir_all(&dir)?;
        let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
        mount(Some("tmpfs"), &dir, Some("tmpfs"), flags, Some("mode=755"))?;
    }
    fs::create_dir_all(staged(EMPTY))?;
    fs::create_dir(staged("/etc"))?;
    let home = home.unwrap_or(Path::new(HOME)).display();
    let account = format!("{user}:x:{ID}:{ID}::{home}:/bin/sh\n");
    fs::write(staged("/etc/passwd"), account)?;
    fs::write(staged("/etc/group"), format!("{user}:x:{ID}:\n"))?;
    let sources = "passwd: files\ngroup: files\nhosts: files dns\n";
    fs::write(staged("/etc/nsswitch.conf"), sources)?;
    Ok(fs::write(staged("/etc/host.conf"), "multi on\n")?)
}

fn switch(visible: &Visible, dir: &Path) -> Result<()> {
    set_current_dir(STAGE)?;
    pivot_root(".", ".")?;
    umount2(".", MntFlags::MNT_DETACH)?;
    let workspace = visible.workspace.as_ref();
    set_current_dir(workspace.map_or(dir, |workspace| &workspace.original))?;
    // Before the pivot, a path through one of these links would have led to the host.
    let devices = LINKS.map(|(link, target)| (link.into(), target.into()));
    for (link, target) in visible.links.clone().into_iter().chain(devices) {
        link.parent().map_or(Ok(()), fs::create_dir_all)?;
        if link.symlink_metadata().is_err() {
            symlink(target, link)?;
        }
    }
    make_read_only(Path::new("/"), 0)
}

/// Makes a path readable. A directory becomes an overlay, whose sockets and FIFOs are not connected
/// to the host's, as they would be in a read-only bind mount.
fn show(path: &Path, mounts: &[PathBuf]) -> Result<()> {
    let kind = path.symlink_metadata()?.file_type();
    let target = staged(path);
    if kind.is_file() {
        bind_read_only(path)?;
    } else if kind.is_symlink() {
        // A shared scratch directory has it from an earlier start.
        if !target.is_symlink() {
            symlink(path.read_link()?, target)?;
        }
    } else if kind.is_dir() {
        fs::create_dir_all(&target)?;
        // An overlay cannot span mounts.
        if mounts.iter().any(|it| it != path && it.starts_with(path)) {
            return path
                .read_dir()?
                .try_for_each(|it| show(&it?.path(), mounts));
        }
        // A descriptor's name needs no escaping in the options.
        let lower = File::open(path)?;
        let layers = format!(
            "lowerdir=/proc/self/fd/{}:{STAGE}{EMPTY}",
            lower.as_raw_fd()
        );
        let flags = MsFlags::MS_RDONLY | MsFlags::MS_NOSUID | MsFlags::MS_NODEV;
        let overlay = Some("overlay");
        mount(overlay, &target, overlay, flags, Some(&*layers))?;
    }
    Ok(())
}

/// Binds a path with the mounts below it, such as the disk layer.
fn bind(path: &Path) -> Result<()> {
    bind_at(path, path)
}

fn bind_at(path: &Path, target: &Path) -> Result<()> {
    let target = staged(target);
    if path.is_dir() {
        fs::create_dir_all(&target)?;
    } else if !target.exists() {
        target.parent().map_or(Ok(()), fs::create_dir_all)?;
        File::create_new(&target)?;
    }
    let flags = MsFlags::MS_BIND | MsFlags::MS_REC;
    Ok(mount(Some(path), &target, NONE, flags, NONE)?)
}

fn bind_read_only(path: &Path) -> Result<()> {
    bind(path)?;
    make_read_only(&staged(path), libc::AT_RECURSIVE)
}

fn make_read_only(path: &Path, flags: libc::c_int) -> Result<()> {
    let change = libc::mount_attr {
        attr_set: libc::MOUNT_ATTR_RDONLY,
        attr_clr: 0,
        propagation: 0,
        userns_fd: 0,
    };
    // SAFETY: the path and the structure outlive the call, which only reads them.
    let result = path.with_nix_path(|path| unsafe {
        libc::syscall(
            libc::SYS_mount_setattr,
            libc::AT_FDCWD,
            path.as_ptr(),
            flags,
            &raw const change,
            size_of_val(&change),
        )
    })?;
    Errno::result(result)?;
    Ok(())
}

fn staged(path: impl AsRef<Path>) -> PathBuf {
    let path = path.as_ref();
    Path::new(STAGE).join(path.strip_prefix("/").unwrap_or(path))
}

fn mount_points(mountinfo: &str) -> Vec<PathBuf> {
    let unescape = |field: &str| {
        let text = field.replace(r"\040", " ").replace(r"\011", "\t");
        PathBuf::from(text.replace(r"\012", "\n").replace(r"\134", r"\"))
    };
    let fields = mountinfo.lines().filter_map(|line| line.split(' ').nth(4));
    fields.map(unescape).collect()
}

//! Fetches the guest's kernel from Debian, and builds the initramfs that mounts the image.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use records::inventory::files_below;
use records::results::digest_of;

use super::error::{ExactError, error_at};
use super::host::{Workshop, cache_dir, kernel_package, kernel_parts};
use crate::definitions::install;

/// The files that [`fetch`] provides.
pub const KERNEL: &str = "kernel";
pub const INITRD: &str = "initrd";
pub const BUSYBOX: &str = "busybox";

/// The modules for the disk, the network and the faults, in the order of their dependencies. A kernel
/// may have some built in.
const MODULES: &str = "libnvdimm nd_btt nd_pmem nfit overlay veth fuse inet_diag tcp_diag";

/// The disk is mapped memory, because a disk controller would complete requests in the host's time.
/// `switch_root` is needed because a chroot may not create user namespaces.
const INIT: &str = "#!/busybox sh
/busybox mkdir -p /proc /image /memory /new
/busybox mount -t proc proc /proc
mount -t devtmpfs dev /dev
for module in /*.ko*; do insmod $module; done
until [ -e /dev/pmem0 ] && [ -e /dev/pmem1 ]; do sleep 0.01; done
for disk in /dev/pmem?; do
    [ $(blockdev --getro $disk) = 0 ] || mount -t ext4 -o ro $disk /image
done
mount -t tmpfs -o mode=755 memory /memory
mkdir /memory/upper /memory/work
mount -t overlay -o lowerdir=/image,upperdir=/memory/upper,workdir=/memory/work root /new
mount -t devtmpfs dev /new/dev
ln -s /proc/self/fd /new/dev/fd
ln -s fd/0 /new/dev/stdin
ln -s fd/1 /new/dev/stdout
ln -s fd/2 /new/dev/stderr
ip link set lo up
exec switch_root /new /usr/local/bin/schism exact-guest init
";

/// Returns the directory with the kernel's files, which the first call downloads.
pub fn fetch() -> Result<PathBuf, ExactError> {
    let dir = cache_dir("kernels")?.join(&digest_of([INIT, MODULES].concat().as_bytes())[..16]);
    if dir.exists() {
        return Ok(dir);
    }
    let workshop = Workshop::enter()?;
    if !dir.exists() {
        // From Debian 14 on, this package is empty, and its dependencies have the files.
        let package = kernel_package()?;
        let mut packages = kernel_parts(&package)?;
        packages.extend([package, "busybox-static".to_owned()]);
        install::unpack_debian("exact", &workshop.dir, &workshop.lock, &packages)?;
        let new = workshop.dir.join("new");
        let made = extract_files(&workshop.dir.join("debian"), &new);
        made.and_then(|()| fs::rename(new, &dir))
            .map_err(error_at(&dir))?;
    }
    Ok(dir)
}

fn extract_files(packages: &Path, to: &Path) -> io::Result<()> {
    let mut all = files_below(packages)?;
    all.retain(|path| !packages.join(path).is_symlink());
    let find = |is_it: &dyn Fn(&str) -> bool| {
        let mut all = all.iter();
        let found = all.find(|path| {
            path.file_name()
                .is_some_and(|name| is_it(&name.to_string_lossy()))
                && path
                    .parent()
                    .is_some_and(|dir| !dir.starts_with("usr/share"))
        });
        found.map(|path| packages.join(path))
    };
    let missing = |what: &str| io::Error::other(format!("the packages have no {what}"));
    let kernel = find(&|name| name.starts_with("vmlinuz")).ok_or_else(|| missing(KERNEL))?;
    let busybox = find(&|name| name == BUSYBOX).ok_or_else(|| missing(BUSYBOX))?;
    let mut files = vec![
        ("init".to_owned(), INIT.into()),
        (BUSYBOX.to_owned(), fs::read(&busybox)?),
    ];
    for (index, module) in MODULES.split(' ').enumerate() {
        if let Some(path) = find(&|name| name.starts_with(&format!("{module}.ko"))) {
            let name = path.file_name().unwrap_or_default().display();
            files.push((format!("{index:02}-{name}"), fs::read(&path)?));
        }
    }
    fs::create_dir(to)?;
    fs::copy(kernel, to.join(KERNEL))?;
    fs::copy(busybox, to.join(BUSYBOX))?;
    fs::write(to.join(INITRD), cpio_archive(files))
}

/// An archive of executable files, in the format `newc`.
fn cpio_archive(mut files: Vec<(String, Vec<u8>)>) -> Vec<u8> {
    files.push(("TRAILER!!!".to_owned(), Vec::new()));
    let mut archive = Vec::new();
    for (inode, (name, content)) in (1..).zip(files) {
        let fields = [
            inode,
            0o100_755,
            0,
            0,
            1,
            0,
            content.len(),
            0,
            0,
            0,
            0,
            name.len() + 1,
            0,
        ];
        let header = format!(
            "070701{}{name}\0",
            fields.map(|it| format!("{it:08x}")).concat()
        );
        for part in [header.into_bytes(), content] {
            archive.extend(part);
            archive.resize(archive.len().next_multiple_of(4), 0);
        }
    }
    archive
}

//! The host's programs and the cache that exact runs use.

use std::ffi::OsStr;
use std::fs::{self, DirBuilder, File};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use cluster::vm::{EMULATOR, MKE2FS, find_program};

use super::error::{ExactError, error_at};
use crate::definitions::backend::KERNEL;
use support::{cleanup, output};

const ON_DEBIAN: &str =
    "make the run on Debian, for example in a container; its bundle then replays with QEMU alone";

/// Checks that this host can build images and run them, and returns the version of QEMU.
pub fn check_prerequisites() -> Result<String, ExactError> {
    let qemu = qemu_version()?;
    for program in ["dpkg-query", "apt-get", "apt-cache"] {
        require(program, ON_DEBIAN)?;
    }
    if !fs::read_dir(cache_path("kernels")).is_ok_and(|mut all| all.next().is_some()) {
        kernel_package()?;
    }
    require(MKE2FS, "apt install e2fsprogs")?;
    Ok(qemu)
}

/// The package of the current version of Debian's kernel. Other distributions have apt, but not that.
pub(super) fn kernel_package() -> Result<String, ExactError> {
    if let Some(package) = kernel_parts(KERNEL)?.into_iter().next() {
        return Ok(package);
    }
    // Any package that apt knows shows that its lists are there.
    let has_lists = output_of("apt-cache", ["madison", "dpkg"])?.contains('|');
    let release = fs::read_to_string("/etc/os-release").unwrap_or_default();
    let is_debian = release.lines().any(|line| line == "ID=debian");
    Err(ExactError::Prerequisite {
        missing: format!(
            "making an exact run needs Debian's package {KERNEL}, which apt does not know"
        ),
        remedy: if is_debian && !has_lists {
            "apt-get update"
        } else {
            ON_DEBIAN
        },
    })
}

/// Those dependencies of a package that may have the kernel or its modules.
pub(super) fn kernel_parts(package: &str) -> Result<Vec<String>, ExactError> {
    output_of("apt-cache", ["depends", package]).map(|text| kernel_parts_in(&text))
}

fn kernel_parts_in(dependencies: &str) -> Vec<String> {
    let names = dependencies
        .lines()
        .filter_map(|line| line.trim().strip_prefix("Depends: "));
    let prefixes = ["linux-image-", "linux-binary-", "linux-modules-"];
    let parts = prefixes
        .into_iter()
        .flat_map(|prefix| names.clone().filter(move |it| it.starts_with(prefix)));
    parts.map(str::to_owned).collect()
}

fn require(program: &str, remedy: &'static str) -> Result<PathBuf, ExactError> {
    let missing = format!("{program} is not installed");
    find_program(program).ok_or(ExactError::Prerequisite { missing, remedy })
}

/// The version of QEMU, with its build: `7.2.22 (Debian 1:7.2+dfsg-7)`.
pub fn qemu_version() -> Result<String, ExactError> {
    if !cfg!(target_arch = "x86_64") {
        let missing = "exact runs need an x86-64 host".to_owned();
        return Err(ExactError::Prerequisite {
            missing,
            remedy: "run natively on this one",
        });
    }
    require(EMULATOR, "apt install qemu-system-x86")?;
    let text = output_of(EMULATOR, ["--version"])?;
    let line = text.lines().next().unwrap_or_default();
    Ok(line.trim_start_matches("QEMU emulator version ").to_owned())
}

/// The standard output of a program, whatever its exit status.
pub(super) fn output_of(
    program: impl AsRef<OsStr>,
    args: impl IntoIterator<Item: AsRef<OsStr>>,
) -> Result<String, ExactError> {
    #[expect(
        clippy::disallowed_methods,
        reason = "it prepares an image, and runs on no node"
    )]
    let output = Command::new(&program)
        .args(args)
        .env("LC_ALL", "C")
        .stdin(Stdio::null())
        .output();
    let output = output.map_err(error_at(Path::new(&program)))?;
    Ok(String::from_utf8_lossy(&output.stdout).into_owned())
}

/// The path of a directory of the cache, which need not exist.
pub(super) fn cache_path(name: &str) -> PathBuf {
    systems::software::cache_home()
        .join("schism/exact")
        .join(name)
}

/// Creates a directory of the cache. Only this user can read it, because snapshots may hold secrets.
pub(super) fn cache_dir(name: &str) -> Result<PathBuf, ExactError> {
    let parent = systems::software::cache_home().join("schism");
    let dir = cache_path(name);
    let created = fs::create_dir_all(parent)
        .and_then(|()| DirBuilder::new().recursive(true).mode(0o700).create(&dir));
    created.map_err(error_at(&dir))?;
    Ok(dir)
}

/// An empty directory in the cache, which one process uses at a time.
pub(super) struct Workshop {
    pub dir: PathBuf,
    pub lock: File,
}

impl Workshop {
    /// Waits for other processes, and removes what a killed one has left.
    pub fn enter() -> Result<Workshop, ExactError> {
        let dir = cache_dir("")?.join("build");
        let enter = || {
            let lock = File::options()
                .read(true)
                .append(true)
                .create(true)
                .open(dir.with_extension("lock"))?;
            lock.lock()?;
            // If a leftover remains, creating the directory fails.
            let _ = fs::remove_dir_all(&dir);
            fs::create_dir(&dir).map(|()| lock)
        };
        let lock = enter().map_err(error_at(&dir))?;
        Ok(Workshop { dir, lock })
    }
}

impl Drop for Workshop {
    fn drop(&mut self) {
        cleanup::remove_dir(&self.dir).unwrap_or_else(output::warning);
    }
}

/// Whether a text is a digest or an id, and so safe as the name of a file in the cache.
pub(super) fn is_plain_name(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric())
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_kernel_may_be_split_into_several_packages() {
        let text = "linux-image-7\n  Depends: linux-base-7\n  Depends: linux-modules-7\n  \
                    Depends: linux-binary-7\n  Conflicts: linux-image-7-unsigned\n";
        assert_eq!(
            super::kernel_parts_in(text),
            ["linux-binary-7", "linux-modules-7"]
        );
    }
}

//! The host's programs and the cache that exact runs use.

use std::ffi::OsStr;
use std::fs::{self, DirBuilder, File};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use cluster::vm::{EMULATOR, MKE2FS, find_program};

use super::error::{ExactError, error_at};

/// Checks that this host can build images and run them, and returns the version of QEMU.
pub fn check_prerequisites() -> Result<String, ExactError> {
    let qemu = qemu_version()?;
    let debian = "make the run on Debian; its bundle then replays with QEMU alone";
    for (program, remedy) in [
        (MKE2FS, "apt install e2fsprogs"),
        ("dpkg-query", debian),
        ("apt-get", debian),
    ] {
        require(program, remedy)?;
    }
    Ok(qemu)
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

/// Creates a directory of the cache. Only this user can read it, because snapshots may hold secrets.
pub(super) fn cache_dir(name: &str) -> Result<PathBuf, ExactError> {
    let parent = systems::software::cache_home().join("schism");
    let dir = parent.join("exact").join(name);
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
            let _ = fs::remove_dir_all(&dir);
            fs::create_dir(&dir).map(|()| lock)
        };
        let lock = enter().map_err(error_at(&dir))?;
        Ok(Workshop { dir, lock })
    }
}

impl Drop for Workshop {
    fn drop(&mut self) {
        // The next user removes what remains.
        let _ = fs::remove_dir_all(&self.dir);
    }
}

/// Whether a text is a digest or an id, and so safe as the name of a file in the cache.
pub(super) fn is_plain_name(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_alphanumeric())
}

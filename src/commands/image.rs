//! `schism image build`: builds a system's container or VM image from Debian packages, without a
//! registry.

mod archive;
mod contents;

use std::fs;
use std::io::{Seek, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;

use cluster::GuestImage;
use params::shell;
use records::result::Exit;
use tokio::process::Command;

use self::contents::Contents;
use super::{CommandResult, harness_error, usage_error};
use crate::commands::cli::{ImageArgs, ImageWhat};
use crate::definitions::backend::{KERNEL, KUBERNETES, VM, default_image_name, default_vm_image};
use support::error::error_text;
use support::output;

/// The program that builds the root file system.
const MMDEBSTRAP: &str = "mmdebstrap";
const MMDEBSTRAP_HINT: &str = "\n  apt install mmdebstrap";

/// Why an image could not be built.
#[derive(Debug, thiserror::Error)]
enum ImageError {
    #[error("cannot run `{0}`: {1}{2}")]
    Start(String, std::io::Error, &'static str),
    #[error("`{0}` failed: {1}")]
    Failed(String, std::process::ExitStatus),
    #[error("cannot write {0}: {1}")]
    Write(String, std::io::Error),
    #[error("building a VM disk image requires root")]
    NotRoot,
}

pub async fn image(args: ImageArgs) -> CommandResult {
    let ImageWhat::Build {
        system,
        backend,
        release,
        include,
        dry_run,
    } = args.what;
    let is_codename =
        |name: &&String| !name.is_empty() && name.chars().all(|c| c.is_ascii_lowercase());
    if let Some(name) = release.as_ref().filter(|name| !is_codename(name)) {
        return Err(usage_error(format_args!(
            "--release: expected a Debian codename such as bookworm or trixie, found `{name}`"
        )));
    }
    let install = format!("schism install {}", shell::quote(&system));
    let system = super::load_system(&system)?;
    if let Some(selected) = system
        .installation(system.defaults())
        .map_err(super::spec_error)?
    {
        if dry_run && !selected.is_installed() {
            return Err(usage_error(format_args!(
                "{} is not installed, so its files cannot be listed\nhint: {install}",
                selected.label
            )));
        }
        super::install::install_or_report(&system, &selected)?;
    }
    let suffix = |separator: char| match &release {
        Some(name) => format!("{separator}{name}"),
        None => String::new(),
    };
    let guests = (backend == VM).then(|| {
        let mut image = default_vm_image(&system);
        image.folder.as_mut_os_string().push(suffix('-'));
        image
    });
    let name = match &guests {
        Some(image) => image.folder.display().to_string(),
        None if backend == KUBERNETES => format!("schism-agent-{}.tar", system.name()),
        None => default_image_name(&system) + &suffix(':'),
    };
    let release = release
        .or_else(host_debian_codename)
        .unwrap_or_else(|| "stable".to_owned());
    let contents = Contents::of(&system).map_err(|error| harness_error(error_text(error)))?;
    let tools = match backend.as_str() {
        VM => ", with its kernel",
        KUBERNETES => ", with nftables, iproute2 and schism",
        _ => "",
    };
    let listing = format!(
        "contents of {name}:\n  Debian {release}{tools}\n{}",
        contents.describe()
    );
    let listing = report::printable(listing.trim_end());
    if dry_run {
        output::line(listing)
    } else {
        output::eprintln(listing)
    }
    contents.check_consent(&include).map_err(usage_error)?;
    if dry_run {
        return Ok(Exit::Passed);
    }
    output::eprintln("building the image takes about a minute");
    let built = match &guests {
        Some(image) => build_vm_image(image, &release, &contents).await,
        None if backend == KUBERNETES => build_agent_image(&name, &release, &contents).await,
        None => build_container_image(&name, &release, &contents, &backend).await,
    };
    built.map_err(harness_error)?;
    output::line(name);
    Ok(Exit::Passed)
}

/// A hook that writes the root file system, without its mounts, to a disk image, and copies the
/// kernel out.
const MAKE_DISK: &str = r#"set -e
bare="$(mktemp -d)"
mount --bind "$1" "$bare"
trap 'umount "$bare"; rmdir "$bare"' EXIT
cp "$bare"/boot/vmlinuz-* "$SCHISM_IMAGE/vmlinuz"
mke2fs -q -F -t ext4 -O ^has_journal -d "$bare" "$SCHISM_IMAGE/disk.img" 16G"#;

/// A hook that removes this host's APT settings from the root file system, because they may have
/// passwords. mmdebstrap would keep both the options and the sources.
const FORGET_APT_SETTINGS: &str = r#"set -e
cd "$1"
rm -f etc/apt/apt.conf.d/99mmdebstrap var/log/apt/*
find etc/apt -type f \( -name '*.list' -o -name '*.sources' \) -exec sed -Ei 's#://[^/[:space:]]*@#://#g' {} +"#;

/// Builds the disk and the kernel of a VM image.
async fn build_vm_image(
    image: &GuestImage,
    release: &str,
    contents: &Contents,
) -> Result<(), ImageError> {
    if !nix::unistd::geteuid().is_root() {
        return Err(ImageError::NotRoot);
    }
    let failed = |error| ImageError::Write(image.folder.display().to_string(), error);
    fs::create_dir_all(&image.folder).map_err(failed)?;
    // Build in a temporary directory, so that no partial file is ever visible.
    let new = tempfile::TempDir::new_in(&image.folder).map_err(failed)?;
    let settings = tempfile::tempdir().map_err(failed)?;
    let make = mmdebstrap_command(contents, &[KERNEL], settings.path()).await;
    let mut make = make.map_err(failed)?;
    make.arg("--format=null")
        .arg(format!("--customize-hook={MAKE_DISK}"));
    make.args([release, "-"])
        .args(write_apt_sources(release, settings.path()).map_err(failed)?);
    // Skip the initrd that the kernel package would generate; it is not needed.
    make.env("INITRD", "No").env("SCHISM_IMAGE", new.path());
    make.stdin(Stdio::null()).stdout(Stdio::null());
    run_to_success(&mut make, MMDEBSTRAP_HINT).await?;
    let made = GuestImage {
        folder: new.path().to_owned(),
    };
    let pairs = [(made.disk(), image.disk()), (made.kernel(), image.kernel())];
    let moved = pairs.iter().try_for_each(|(from, to)| fs::rename(from, to));
    moved.map_err(failed)
}

/// The `mmdebstrap` command for a system's packages and installed versions, without its release and
/// output arguments. It reads APT's options and the installations from `dir`.
async fn mmdebstrap_command(
    contents: &Contents,
    tools: &[&str],
    dir: &Path,
) -> std::io::Result<Command> {
    let packages = contents.packages.iter().map(String::as_str);
    let packages = Vec::from_iter(packages.chain(tools.iter().copied()));
    let mut make = kill_on_drop_command(MMDEBSTRAP);
    make.args(["--variant=minbase", "--quiet"]);
    // Every user of this host can read a command's arguments.
    let options = dir.join("apt.conf");
    let mut private = fs::File::options();
    let private = private.write(true).create_new(true).mode(0o600);
    (private.open(&options)?).write_all(apt_options().await.as_bytes())?;
    make.arg("--aptopt").arg(options);
    make.arg(format!("--customize-hook={FORGET_APT_SETTINGS}"));
    if !packages.is_empty() {
        make.arg(format!("--include={}", packages.join(",")));
    }
    for hook in contents.stage_in(&dir.join("software"))? {
        make.arg(format!("--customize-hook={hook}"));
    }
    Ok(make)
}

/// Runs a command, and fails unless it succeeds. `hint` is shown if it cannot start.
async fn run_to_success(command: &mut Command, hint: &'static str) -> Result<(), ImageError> {
    let program = command.as_std().get_program().display().to_string();
    match command.status().await {
        Ok(status) if status.success() => Ok(()),
        Ok(status) => Err(ImageError::Failed(program, status)),
        Err(error) => Err(ImageError::Start(program, error, hint)),
    }
}

async fn build_container_image(
    image: &str,
    release: &str,
    contents: &Contents,
    engine: &str,
) -> Result<(), ImageError> {
    let mut version = kill_on_drop_command(engine);
    run_to_success(version.arg("version").stdout(Stdio::null()), "").await?;
    let archive = build_root_archive(release, contents, &[]).await?;
    let mut import = kill_on_drop_command(engine);
    import.args(["import", "-", image]).stdin(archive);
    run_to_success(import.stdout(Stdio::null()), "").await
}

/// Builds the image of the agents' pods as an archive at `path`, which must not exist.
async fn build_agent_image(
    path: &str,
    release: &str,
    contents: &Contents,
) -> Result<(), ImageError> {
    let failed = |error| ImageError::Write(path.to_owned(), error);
    if Path::new(path).exists() {
        return Err(failed(std::io::Error::other("it exists; remove it first")));
    }
    let executable = cluster::executable_path_in_image().await;
    let executable = executable.map_err(|error| failed(std::io::Error::other(error)))?;
    let root = build_root_archive(release, contents, &["nftables", "iproute2"]).await?;
    let image = format!(
        "localhost/{}:latest",
        path.trim_end_matches(".tar").to_lowercase()
    );
    output::eprintln(format_args!("the image is named {image}"));
    archive::write(Path::new(path), &image, root, &executable).map_err(failed)
}

/// A Debian root file system for a system, as a tar file.
async fn build_root_archive(
    release: &str,
    contents: &Contents,
    tools: &[&str],
) -> Result<fs::File, ImageError> {
    let failed = |error| ImageError::Write(std::env::temp_dir().display().to_string(), error);
    let dir = tempfile::tempdir().map_err(failed)?;
    // With a pipe, a failed build would replace the image with an empty one.
    let mut archive = tempfile::tempfile().map_err(failed)?;
    let make = mmdebstrap_command(contents, tools, dir.path()).await;
    let mut make = make.map_err(failed)?;
    make.args([release, "-"])
        .args(write_apt_sources(release, dir.path()).map_err(failed)?);
    make.stdin(Stdio::null())
        .stdout(archive.try_clone().map_err(failed)?);
    run_to_success(&mut make, MMDEBSTRAP_HINT).await?;
    archive.rewind().map_err(failed)?;
    Ok(archive)
}

#[expect(
    clippy::disallowed_methods,
    reason = "it makes an image, and runs on no node"
)]
fn kill_on_drop_command(program: &str) -> Command {
    let mut command = Command::new(program);
    command.kill_on_drop(true);
    command
}

/// This host's APT `Acquire` options, such as proxies and relaxed checks.
async fn apt_options() -> String {
    let mut dump = kill_on_drop_command("apt-config");
    let dumped = dump.args(["dump", "Acquire"]).output().await;
    let bytes = dumped.map(|dumped| dumped.stdout).unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    let set = text.lines().filter(|line| !line.ends_with("\"\";"));
    set.map(|line| format!("{line}\n")).collect()
}

/// The codename of this host's release, if it runs Debian.
fn host_debian_codename() -> Option<String> {
    let about = fs::read_to_string("/etc/os-release").unwrap_or_default();
    let value = |name: &str| {
        let mut lines = about.lines();
        lines.find_map(|line| line.strip_prefix(name)?.strip_prefix('='))
    };
    match (value("ID"), value("VERSION_CODENAME")) {
        (Some("debian"), Some(release)) => Some(release.to_owned()),
        _ => None,
    }
}

/// Writes a Debian host's package sources into `dir`, adapted to a release.
fn write_apt_sources(release: &str, dir: &Path) -> std::io::Result<Option<PathBuf>> {
    let known = [
        ("/etc/apt/sources.list.d", "debian.sources"),
        ("/etc/apt", "sources.list"),
    ];
    let found = known.into_iter().find_map(|(parent, name)| {
        Some((name, fs::read_to_string(Path::new(parent).join(name)).ok()?))
    });
    let (Some(own), Some((name, text))) = (host_debian_codename(), found) else {
        return Ok(None);
    };
    // Sources that say `stable` would give the host's release, and unstable has no update suites.
    let suite = format!(" {own}");
    if release != own && (!text.contains(&suite) || matches!(release, "sid" | "unstable")) {
        return Ok(None);
    }
    let path = dir.join(name);
    fs::write(&path, text.replace(&suite, &format!(" {release}")))?;
    Ok(Some(path))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_image_keeps_no_password_of_apt() {
        let root = tempfile::tempdir().unwrap();
        let apt = root.path().join("etc/apt");
        fs::create_dir_all(apt.join("apt.conf.d")).unwrap();
        let options = apt.join("apt.conf.d/99mmdebstrap");
        let sources = apt.join("sources.list");
        fs::write(
            &options,
            "Acquire::http::Proxy \"http://a:secret@proxy.invalid\";",
        )
        .unwrap();
        fs::write(
            &sources,
            "deb https://a:se@cret@mirror.invalid/debian sid main\n",
        )
        .unwrap();
        let mut hook = kill_on_drop_command("sh");
        hook.args(["-c", FORGET_APT_SETTINGS, "hook"])
            .arg(root.path());
        run_to_success(&mut hook, "").await.unwrap();
        assert!(!options.exists());
        let kept = fs::read_to_string(sources).unwrap();
        assert_eq!(kept, "deb https://mirror.invalid/debian sid main\n");
    }
}

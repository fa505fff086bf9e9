//! Downloads a maker's release archive with the user's curl, and so through their proxy.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use super::digests::{Digests, sha256};
use super::error::{InstallError, io_error_at};
use super::tools::{self, Workspace};

const UNPACKED: &str = "archive";

fn download(workspace: &Workspace, url: &str, path: &Path) -> Result<Vec<u8>, InstallError> {
    let mut curl = tools::find(&["curl"], "install curl (`apt install curl`)")?;
    curl.args(["--fail", "--silent", "--show-error", "--location"])
        .args(["--connect-timeout", "30", "--output"])
        .arg(path)
        .arg(url);
    workspace.run(&format!("downloading {url}"), &mut curl)?;
    fs::read(path).map_err(io_error_at(path))
}

/// Unpacks the archive into `archive`, and links its programs into `bin`. `checksums` is the URL of
/// the makers' list, and `pinned` has the digests of `sha256`.
pub(super) fn unpack(
    workspace: &Workspace,
    url: &str,
    checksums: Option<&str>,
    pinned: &[String],
) -> Result<Digests, InstallError> {
    let name = url.rsplit('/').next().unwrap_or_default();
    let file = workspace.dir.join("download");
    let mut allowed = pinned.to_vec();
    if let Some(list_url) = checksums {
        let list = download(workspace, list_url, &file)?;
        allowed = listed_digests(&String::from_utf8_lossy(&list), name);
    }
    let digest = sha256(&download(workspace, url, &file)?);
    if !allowed.iter().any(|one| one.eq_ignore_ascii_case(&digest)) {
        return Err(InstallError::Checksum {
            name: name.to_owned(),
            digest,
        });
    }
    let dir = workspace.dir.join(UNPACKED);
    fs::create_dir(&dir).map_err(io_error_at(&dir))?;
    let mut tar = tools::find(&["tar"], "install tar")?;
    tar.args(["--extract", "--no-same-owner", "--file"])
        .arg(&file)
        .current_dir(&dir);
    workspace.run(&format!("unpacking {name}"), &mut tar)?;
    fs::remove_file(&file).map_err(io_error_at(&file))?;
    link_programs(workspace)?;
    Ok(Digests::from([(name.to_owned(), digest)]))
}

fn listed_digests(list: &str, name: &str) -> Vec<String> {
    let mut digests = Vec::new();
    for (digest, listed) in list.lines().filter_map(|line| line.split_once(' ')) {
        if listed.trim().trim_start_matches('*').rsplit('/').next() == Some(name) {
            digests.push(digest.to_owned());
        }
    }
    digests
}

/// An archive has its programs at the top, in one directory, or in that directory's `bin`.
fn link_programs(workspace: &Workspace) -> Result<(), InstallError> {
    let mut dirs = vec![PathBuf::from(UNPACKED)];
    while let Some(dir) = dirs.pop() {
        let entries = fs::read_dir(workspace.dir.join(&dir));
        for entry in entries.into_iter().flatten().flatten() {
            let path = dir.join(entry.file_name());
            let metadata = entry.metadata().map_err(io_error_at(&entry.path()))?;
            let link = workspace.dir.join("bin").join(entry.file_name());
            let is_program = metadata.is_file() && metadata.permissions().mode() & 0o100 != 0;
            if metadata.is_dir() && (dir == Path::new(UNPACKED) || path.ends_with("bin")) {
                dirs.push(path);
            } else if is_program && link.symlink_metadata().is_err() {
                symlink(Path::new("..").join(path), &link).map_err(io_error_at(&link))?;
            }
        }
    }
    Ok(())
}

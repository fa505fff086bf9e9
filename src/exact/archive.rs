//! Tar archives of regular files, in which a job enters the guest and its output leaves it.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use records::inventory::files_below;

use support::check::custom::stays_inside_base_dir;

/// A builder that stores neither owners nor dates.
pub fn builder<W: io::Write>(to: W) -> tar::Builder<W> {
    let mut archive = tar::Builder::new(to);
    archive.mode(tar::HeaderMode::Deterministic);
    archive.sparse(false);
    archive
}

/// Archives the regular files of a directory.
pub fn pack(dir: &Path) -> io::Result<Vec<u8>> {
    let mut archive = builder(Vec::new());
    for name in files_below(dir)? {
        if dir.join(&name).symlink_metadata()?.is_file() {
            archive.append_path_with_name(dir.join(&name), name)?;
        }
    }
    archive.into_inner()
}

pub fn append(
    archive: &mut tar::Builder<impl io::Write>,
    name: &str,
    content: &[u8],
) -> io::Result<()> {
    let mut header = tar::Header::new_gnu();
    header.set_size(content.len() as u64);
    header.set_mode(0o644);
    archive.append_data(&mut header, name, content)
}

/// The path, mode and content of each regular file. A guest from a bundle may return anything, so
/// links and paths that leave the directory are ignored.
pub fn files(archive: &[u8]) -> io::Result<Vec<(PathBuf, u32, &[u8])>> {
    let mut files = Vec::new();
    for entry in tar::Archive::new(archive).entries()? {
        let entry = entry?;
        let path = entry.path()?.into_owned();
        let header = entry.header();
        if header.entry_type().is_file() && stays_inside_base_dir(&path.to_string_lossy()) {
            let rest = archive.get(entry.raw_file_position() as usize..);
            let content = rest.and_then(|rest| rest.get(..entry.size() as usize));
            files.push((
                path,
                header.mode()? & 0o755,
                content.ok_or(io::ErrorKind::UnexpectedEof)?,
            ));
        }
    }
    Ok(files)
}

pub fn find<'a>(archive: &'a [u8], name: &str) -> Option<&'a [u8]> {
    let mut files = files(archive).ok()?.into_iter();
    files
        .rfind(|file| file.0 == Path::new(name))
        .map(|file| file.2)
}

/// Writes the files below `prefix` to a directory.
pub fn unpack(archive: &[u8], prefix: &str, dir: &Path) -> io::Result<()> {
    for (path, mode, content) in files(archive)? {
        if let Ok(name) = path.strip_prefix(prefix) {
            let path = dir.join(name);
            fs::create_dir_all(path.parent().unwrap_or(dir))?;
            fs::write(&path, content)?;
            if mode & 0o100 != 0 {
                fs::set_permissions(&path, Permissions::from_mode(mode))?;
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn links_and_paths_outside_the_directory_are_not_unpacked() {
        let mut archive = builder(Vec::new());
        let mut link = tar::Header::new_gnu();
        link.set_entry_type(tar::EntryType::Symlink);
        link.set_size(0);
        archive.append_link(&mut link, "run/link", "..").unwrap();
        let mut outside = tar::Header::new_gnu();
        outside.as_old_mut().name[..14].copy_from_slice(b"run/../outside");
        outside.set_size(0);
        outside.set_mode(0o644);
        outside.set_cksum();
        archive.append(&outside, io::empty()).unwrap();
        append(&mut archive, "run/link/file", b"x").unwrap();
        append(&mut archive, "other", b"y").unwrap();
        let archive = archive.into_inner().unwrap();
        let dir = tempfile::tempdir().unwrap();
        unpack(&archive, "run", &dir.path().join("to")).unwrap();
        assert_eq!(
            files_below(dir.path()).unwrap(),
            [Path::new("to/link/file")]
        );
        assert_eq!(find(&archive, "other"), Some(&b"y"[..]));
    }
}

//! Finds the configuration files of packages as they were packaged. One that was edited on this host
//! may hold a password, so an image gets the original, which is downloaded once.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;

use super::error::{ExactError, error_at};
use super::host::{Workshop, cache_dir, is_plain_name, output_of};
use crate::definitions::install;
use support::output;

/// The format of `dpkg-query` for the list that this module reads.
pub const FORMAT: &str = "${Package}\n${Conffiles}\n";

#[derive(Debug)]
struct Conffile<'a> {
    package: &'a str,
    path: &'a str,
    /// The MD5 digest of the packaged file.
    digest: &'a str,
    is_edited: bool,
}

/// The path of each configuration file, with a file that has its packaged content.
pub fn as_packaged(list: &str) -> Result<Vec<(PathBuf, PathBuf)>, ExactError> {
    let mut found = Vec::new();
    let originals = cache_dir("conffiles")?;
    let files = existing_files(list)?;
    for file in &files {
        let original = originals.join(file.digest);
        if file.is_edited && !original.exists() {
            let workshop = Workshop::enter()?;
            let unpacked = install::unpack_debian(
                "exact",
                &workshop.dir,
                &workshop.lock,
                &[file.package.to_owned()],
            );
            for other in files
                .iter()
                .filter(|it| it.is_edited && it.package == file.package)
            {
                let from = workshop.dir.join(format!("debian{}", other.path));
                if unpacked.is_ok() && from.is_file() {
                    fs::rename(&from, originals.join(other.digest)).map_err(error_at(&from))?;
                }
            }
        }
        match file.is_edited {
            false => found.push((file.path.into(), file.path.into())),
            true if original.exists() => found.push((file.path.into(), original)),
            true => output::eprintln(format_args!(
                "warning: the image lacks {}, which was edited on this host, because apt has no original",
                file.path
            )),
        }
    }
    Ok(found)
}

/// The listed files that this user can read, without obsolete ones.
fn existing_files(list: &str) -> Result<Vec<Conffile<'_>>, ExactError> {
    let mut files = Vec::new();
    let mut package = "";
    for line in list.lines() {
        match Vec::from_iter(line.split(' '))[..] {
            ["", path, digest] if is_plain_name(digest) => files.push(Conffile {
                package,
                path,
                digest,
                is_edited: false,
            }),
            [name] if !name.is_empty() => package = name,
            _ => {}
        }
    }
    let digests = output_of("md5sum", files.iter().map(|file| file.path))?;
    let digests = digests.lines().filter_map(|line| line.split_once("  "));
    let digests = BTreeMap::from_iter(digests.map(|(digest, path)| (path, digest)));
    files.retain(|file| digests.contains_key(file.path));
    for file in &mut files {
        file.is_edited = digests[file.path] != file.digest;
    }
    Ok(files)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_edited_file_is_recognized() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("kept"), "").unwrap();
        fs::write(dir.path().join("edited"), "password").unwrap();
        let dir = dir.path().display();
        let empty = "d41d8cd98f00b204e9800998ecf8427e";
        let list = format!(
            "a\n {dir}/kept {empty}\n {dir}/gone {empty}\nb\n\nc\n {dir}/edited {empty}\n {dir}/kept {empty} obsolete\n"
        );
        let files = existing_files(&list).unwrap();
        let files = Vec::from_iter(files.iter().map(|it| (it.package, it.is_edited)));
        assert_eq!(files, [("a", false), ("c", true)]);
    }
}

//! The digests of downloaded packages.

use std::collections::BTreeMap;
use std::path::Path;
use std::{fs, io};

use sha2::{Digest as _, Sha256};

use super::error::{InstallError, io_error_at};

/// The digest of each package, by file name.
pub(super) type Digests = BTreeMap<String, String>;

pub(super) fn sha256(content: &[u8]) -> String {
    let hash = Sha256::digest(content);
    hex::encode(hash)
}

/// The SHA-256 digests of the files in a directory.
pub(super) fn digests_of_files(dir: &Path) -> Result<Digests, InstallError> {
    let digest = |entry: io::Result<fs::DirEntry>| {
        let entry = entry?;
        let hex = sha256(&fs::read(entry.path())?);
        Ok((entry.file_name().to_string_lossy().into_owned(), hex))
    };
    let digests = fs::read_dir(dir).and_then(|entries| entries.map(digest).collect());
    digests.map_err(io_error_at(dir))
}

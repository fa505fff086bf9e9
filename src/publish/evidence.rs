//! The archive with the runs and systems of a published report.

mod limits;

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use anyhow::anyhow;
use report::published::{EVIDENCE, RUNS};
use systems::scratch::Scratch;

pub use self::limits::check_histories;

const LEVEL: i32 = 12;

/// Where the files of a report are.
pub(super) struct Evidence {
    /// The directory with its record and its pages.
    pub dir: PathBuf,
    /// The content of its archive, if it has one.
    pub unpacked: Option<Scratch>,
}

impl Evidence {
    pub fn open(dir: &Path, is_archived: bool) -> anyhow::Result<Evidence> {
        let unpack_into_scratch = || {
            let scratch = Scratch::new()?;
            unpack(dir, scratch.path()).map(|()| scratch)
        };
        let unpacked = is_archived
            .then(unpack_into_scratch)
            .transpose()
            .map_err(|why| anyhow!("it cannot be unpacked into the temporary directory: {why}"))?;
        let dir = dir.to_owned();
        Ok(Evidence { dir, unpacked })
    }

    /// The directory that has `runs/`.
    pub fn root(&self) -> &Path {
        self.unpacked.as_ref().map_or(&self.dir, Scratch::path)
    }

    /// The text of a page; empty if it is missing.
    pub fn page(&self, name: &str) -> String {
        fs::read_to_string(self.dir.join(name)).unwrap_or_default()
    }
}

/// Archives a directory. The same files give the same bytes.
pub fn pack(dir: &Path) -> io::Result<Vec<u8>> {
    let mut archive = tar::Builder::new(zstd::Encoder::new(Vec::new(), LEVEL)?);
    archive.mode(tar::HeaderMode::Deterministic);
    let mut pending = vec![PathBuf::new()];
    while let Some(name) = pending.pop() {
        let path = dir.join(&name);
        if !path.is_dir() {
            archive.append_path_with_name(path, name)?;
            continue;
        }
        for entry in fs::read_dir(path)? {
            pending.push(name.join(entry?.file_name()));
        }
        pending.sort_by(|a, b| b.cmp(a));
    }
    archive.into_inner()?.finish()
}

/// Stores a history compressed, unless it already is.
pub fn compress_history(from: &Path, run: &Path) -> io::Result<()> {
    let to = run.join("history.jsonl.zst");
    fs::create_dir_all(run)?;
    if from.file_name() == to.file_name() {
        fs::copy(from, to).map(drop)
    } else {
        fs::write(to, zstd::bulk::compress(&fs::read(from)?, LEVEL)?)
    }
}

/// Unpacks a report's archive into an empty directory.
pub fn unpack(report: &Path, dir: &Path) -> io::Result<()> {
    limits::check_archive(&report.join(EVIDENCE))?;
    let mut archive = tar::Archive::new(zstd::Decoder::new(File::open(report.join(EVIDENCE))?)?);
    for entry in archive.entries()? {
        let mut entry = entry?;
        // A link could make a check read another file of this host.
        if entry.header().entry_type().is_file() {
            entry.unpack_in(dir)?;
        }
    }
    Ok(())
}

/// Resolves an argument such as `REPORT/runs/ID/plan.toml` that names something in a report's
/// archive, by unpacking that into the user's cache. Any other path is unchanged.
pub fn resolve(path: PathBuf) -> io::Result<PathBuf> {
    let archived = path.ancestors().find_map(|report| {
        let inside = path.strip_prefix(report).ok()?;
        (inside.starts_with(RUNS) && report.join(EVIDENCE).is_file()).then_some((report, inside))
    });
    let Some((report, inside)) = archived.filter(|_| !path.exists()) else {
        return Ok(path);
    };
    let cache = systems::software::cache_home().join("schism/evidence");
    let unpacked = cache.join(&records::results::digest(&report.join(EVIDENCE))?[..32]);
    if !unpacked.exists() {
        fs::create_dir_all(&cache)?;
        let new = tempfile::tempdir_in(&cache)?;
        unpack(report, new.path())?;
        let renamed = fs::rename(new.path(), &unpacked);
        // Another command may have unpacked it meanwhile.
        if !unpacked.exists() {
            renamed?;
        }
    }
    Ok(Some(unpacked.join(inside))
        .filter(|found| found.exists())
        .unwrap_or(path))
}

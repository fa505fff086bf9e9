//! The record of a `publish` that is writing a report. If it is killed, the next one learns from that record
//! which files it may replace.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

use records::results::Error;

/// Has the digests of the files to be written, in the format of `SHA256SUMS`.
pub(super) const PENDING: &str = ".schism-publishing";
/// The file that is being written. It has one name, so that a kill leaves nothing unknown.
const PART: &str = ".schism-publishing.part";

pub(super) struct Pending<'a> {
    report: &'a Path,
}

impl<'a> Pending<'a> {
    /// Adds lines of digests to the record. Those of a killed command stay, because its files may.
    pub fn begin(report: &'a Path, sums: &str) -> Result<Pending<'a>, Error> {
        let path = report.join(PENDING);
        let append = || {
            fs::create_dir_all(report)?;
            let mut record = File::options().create(true).append(true).open(&path)?;
            write!(record, "\n{sums}")
        };
        append().map_err(Error::io_at(&path))?;
        Ok(Pending { report })
    }

    /// Writes a file whole or not at all.
    pub fn write(&self, name: &str, content: &[u8]) -> Result<(), Error> {
        let [part, path] = [PART, name].map(|name| self.report.join(name));
        let write = || -> io::Result<()> {
            fs::create_dir_all(path.parent().unwrap_or(self.report))?;
            fs::write(&part, content)?;
            fs::rename(&part, &path)
        };
        write().map_err(Error::io_at(&path))
    }

    pub fn finish(self) -> Result<(), Error> {
        let path = self.report.join(PENDING);
        fs::remove_file(&path).map_err(Error::io_at(&path))
    }
}

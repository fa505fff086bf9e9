//! Keeps a small report of someone else from filling the memory or the disk when it is unpacked.
//! `docs/guides/sharing.md` states the limits.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use flate2::read::MultiGzDecoder;
use report::published::HISTORY;
use tar::EntryType;

const MIB: u64 = 1 << 20;
/// Histories shrink to about a twentieth.
const EXPANSION_MAX: u64 = 1000;
const ALLOWANCE_MIN: u64 = 256 * MIB;
/// A file is read into memory whole.
const FILE_BYTES_MAX: u64 = 4096 * MIB;
/// The limit of a name, and what even an empty file may take on a disk.
const BLOCK_BYTES: u64 = 4096;

/// How many more bytes a compressed file may expand to.
struct Allowance(u64);

impl Allowance {
    fn of(file: &File) -> io::Result<Allowance> {
        Ok(Allowance(
            file.metadata()?
                .len()
                .saturating_mul(EXPANSION_MAX)
                .max(ALLOWANCE_MIN),
        ))
    }

    fn take(&mut self, name: &Path, bytes: u64) -> io::Result<()> {
        let limit = self.0.min(FILE_BYTES_MAX);
        if bytes > limit {
            return Err(refusal(
                name,
                &format!("expands beyond its limit of {} MiB", limit / MIB),
            ));
        }
        self.0 -= bytes;
        Ok(())
    }

    /// Readers of histories recognize compression by content, whatever the file's name is.
    fn take_expansion(&mut self, name: &Path, mut file: impl Read) -> io::Result<()> {
        let mut magic = Vec::new();
        file.by_ref().take(4).read_to_end(&mut magic)?;
        let file = magic.as_slice().chain(file);
        let content: Box<dyn Read> = match magic[..] {
            [0x28, 0xb5, 0x2f, 0xfd] => Box::new(zstd::Decoder::new(file)?),
            [0x1f, 0x8b, ..] => Box::new(MultiGzDecoder::new(file)),
            _ => return Ok(()),
        };
        let most = self.0.min(FILE_BYTES_MAX) + 1;
        let mut content = content.take(most);
        // A damaged history is reported with its run.
        let _ = io::copy(&mut content, &mut io::sink());
        self.take(name, most - content.limit())
    }
}

fn refusal(name: &Path, why: &str) -> io::Error {
    io::Error::other(format!(
        "{} {why}; ask the report's author to publish it again (`schism docs sharing` has the limits)",
        report::printable(&name.to_string_lossy())
    ))
}

/// Reads an archive without keeping anything. Unpacking would read an extended header of any size.
pub(super) fn check_archive(path: &Path) -> io::Result<()> {
    let file = File::open(path)?;
    let mut allowance = Allowance::of(&file)?;
    for entry in tar::Archive::new(zstd::Decoder::new(file)?)
        .entries()?
        .raw(true)
    {
        let mut entry = entry?;
        let name = entry.path()?.into_owned();
        let kind = entry.header().entry_type();
        if kind != EntryType::Regular && entry.size() > BLOCK_BYTES {
            return Err(refusal(&name, "has a header of more than 4 KiB"));
        }
        let mut extensions = Vec::new();
        if kind == EntryType::XHeader {
            entry.read_to_end(&mut extensions)?;
        }
        if kind == EntryType::GNUSparse || String::from_utf8_lossy(&extensions).contains("size=") {
            return Err(refusal(&name, "has another size than its header states"));
        }
        allowance.take(&name, entry.size().max(BLOCK_BYTES))?;
        allowance.take_expansion(&name, entry)?;
    }
    Ok(())
}

/// Checks the histories that a report keeps outside an archive, as a search does.
pub fn check_histories(report: &Path) -> io::Result<()> {
    // A missing report or file is reported by the command that needs it.
    for name in records::inventory::files_below(report).unwrap_or_default() {
        let path = report.join(&name);
        if name.to_string_lossy().contains(HISTORY)
            && path.is_file()
            && let Ok(file) = File::open(path)
        {
            Allowance::of(&file)?.take_expansion(&name, file)?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn a_small_report_cannot_expand_without_limit() {
        let dir = tempfile::tempdir().unwrap();
        let check = |kind, size, content: &[u8]| {
            let mut header = tar::Header::new_gnu();
            header.set_entry_type(kind);
            header.set_size(size);
            let mut archive = tar::Builder::new(Vec::new());
            archive.append_data(&mut header, "a", content).unwrap();
            let path = dir.path().join("archive");
            fs::write(&path, history::pack(&archive.into_inner().unwrap())).unwrap();
            check_archive(&path).map_err(|it| it.to_string())
        };
        let one = history::pack(&vec![0; MIB as usize]);
        let many = one.repeat(300);
        assert_eq!(check(EntryType::Regular, one.len() as u64, &one), Ok(()));
        for (kind, size, content, why) in [
            (EntryType::Regular, 3 << 30, &one, "limit of 256 MiB"),
            (
                EntryType::Regular,
                many.len() as u64,
                &many,
                "limit of 255 MiB",
            ),
            (EntryType::GNULongName, MIB, &one, "more than 4 KiB"),
            (
                EntryType::XHeader,
                9,
                &b"9 size=1\n".to_vec(),
                "another size",
            ),
        ] {
            assert!(
                check(kind, size, content).unwrap_err().contains(why),
                "{why}"
            );
        }
        for (content, is_ok) in [(one, true), (many, false)] {
            fs::write(dir.path().join(HISTORY), content).unwrap();
            assert_eq!(check_histories(dir.path()).is_ok(), is_ok);
        }
    }
}

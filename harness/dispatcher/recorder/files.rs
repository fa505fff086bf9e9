//! The file of a condensed run's full history, and the compression of finished histories.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use zstd::Encoder;

/// The fastest level; higher ones gain little on histories.
const LEVEL: i32 = 1;

/// A file that may be compressed as it is written.
pub(super) enum HistoryFile {
    Plain(File),
    Compressed(Encoder<'static, File>),
}

fn compressed_path(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".zst");
    name.into()
}

impl HistoryFile {
    /// Creates the file at `path`, to which compression adds `.zst`.
    pub fn create(path: &Path, is_compressed: bool) -> io::Result<HistoryFile> {
        if !is_compressed {
            return File::create(path).map(HistoryFile::Plain);
        }
        let mut encoder = Encoder::new(File::create(compressed_path(path))?, LEVEL)?;
        encoder.include_checksum(true)?;
        Ok(HistoryFile::Compressed(encoder))
    }

    pub fn finish(self) -> io::Result<()> {
        match self {
            HistoryFile::Plain(file) => file.sync_data(),
            HistoryFile::Compressed(encoder) => encoder.finish()?.sync_data(),
        }
    }

    fn writer(&mut self) -> &mut dyn Write {
        match self {
            HistoryFile::Plain(file) => file,
            HistoryFile::Compressed(encoder) => encoder,
        }
    }
}

impl Write for HistoryFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.writer().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.writer().flush()
    }
}

/// Replaces a finished history, if there is one, with its compressed copy. After an error, only the
/// original remains.
pub fn compress_history(path: &Path) -> io::Result<()> {
    let Ok(mut plain) = File::open(path) else {
        return Ok(());
    };
    let copied = HistoryFile::create(path, true).and_then(|mut compressed| {
        io::copy(&mut plain, &mut compressed)?;
        compressed.finish()
    });
    match copied {
        Ok(()) => std::fs::remove_file(path),
        Err(error) => std::fs::remove_file(compressed_path(path)).and(Err(error)),
    }
}

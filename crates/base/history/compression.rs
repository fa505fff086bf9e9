//! Streaming decompression of zstd and gzip files.
//!
//! A file may have several concatenated frames, as parallel compressors write. Frame checksums are
//! verified when present, to detect corruption.

use std::io::{self, Read, Write};

use flate2::read::MultiGzDecoder;

/// The magic number of a zstd frame.
const ZSTD: &[u8] = &[0x28, 0xb5, 0x2f, 0xfd];

/// Compresses data with zstd; [`read_path`](crate::read_path) reads the result.
pub fn pack(text: &[u8]) -> Vec<u8> {
    let packed = zstd::Encoder::new(Vec::new(), 0).and_then(|mut encoder| {
        encoder.include_checksum(true)?;
        encoder.write_all(text)?;
        encoder.finish()
    });
    packed.expect("compression in memory cannot fail")
}

/// Reads a file, and decompresses it if it is zstd or gzip.
///
/// # Errors
/// If the file cannot be read or is corrupt.
pub fn read_unpacked(path: &std::path::Path) -> io::Result<Vec<u8>> {
    let bytes = std::fs::read(path)?;
    let Some(unpack) = detect_decompressor(&bytes) else {
        return Ok(bytes);
    };
    let mut text = Vec::new();
    unpack(Box::new(bytes.as_slice())).read_to_end(&mut text)?;
    Ok(text)
}

/// The magic number of a gzip member.
const GZIP: &[u8] = &[0x1f, 0x8b];

type Input<'r> = Box<dyn Read + 'r>;

/// The constructor of a decompressor for input that starts with `begin`; `None` if it is not
/// compressed.
pub(crate) fn detect_decompressor<'r>(begin: &[u8]) -> Option<fn(Input<'r>) -> Input<'r>> {
    match begin {
        _ if begin.starts_with(ZSTD) => Some(|packed| {
            Box::new(zstd::Decoder::new(packed).expect("a decoder without a dictionary"))
        }),
        _ if begin.starts_with(GZIP) => Some(|packed| Box::new(MultiGzDecoder::new(packed))),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unpack(packed: &[u8]) -> io::Result<String> {
        let mut text = String::new();
        detect_decompressor(ZSTD).unwrap()(Box::new(packed)).read_to_string(&mut text)?;
        Ok(text)
    }

    #[test]
    fn concatenated_frames_are_decompressed() {
        let mut packed = pack(b"one ");
        // A skippable frame: magic number, length and content.
        packed.extend([0x50, 0x2a, 0x4d, 0x18, 3, 0, 0, 0, 9, 9, 9]);
        packed.extend(pack(b"two"));
        assert_eq!(unpack(&packed).unwrap(), "one two");
        assert!(unpack(&packed[..packed.len() - 1]).is_err());
    }

    #[test]
    fn flipped_byte_is_detected() {
        let text: String = (0..5000).map(|number| format!("line {number}\n")).collect();
        let packed = pack(text.as_bytes());
        assert_eq!(unpack(&packed).unwrap(), text);
        for at in (8..packed.len()).step_by(97) {
            let mut flipped = packed.clone();
            flipped[at] ^= 0x10;
            // Some bits of a frame are unused.
            assert!(
                unpack(&flipped).ok().is_none_or(|it| it == text),
                "byte {at}"
            );
        }
    }
}

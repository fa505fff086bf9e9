//! Streaming decompression of zstd and gzip files.
//!
//! A file may have several concatenated frames, as parallel compressors write. Frame checksums are
//! verified when present, to detect corruption.

use std::io::{self, BufRead, BufReader, Read};

use flate2::read::MultiGzDecoder;
use ruzstd::decoding::errors::{FrameDecoderError, ReadFrameHeaderError};
use ruzstd::decoding::{BlockDecodingStrategy, FrameDecoder};

/// The magic number of a zstd frame.
const ZSTD: &[u8] = &[0x28, 0xb5, 0x2f, 0xfd];

/// Compresses data with zstd; [`read_path`](crate::read_path) reads the result.
pub fn pack(text: &[u8]) -> Vec<u8> {
    ruzstd::encoding::compress_to_vec(text, ruzstd::encoding::CompressionLevel::Fastest)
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
        _ if begin.starts_with(ZSTD) => Some(|packed| Box::new(ZstdReader::new(packed))),
        _ if begin.starts_with(GZIP) => Some(|packed| Box::new(MultiGzDecoder::new(packed))),
        _ => None,
    }
}

struct ZstdReader<R> {
    packed: BufReader<R>,
    decoder: FrameDecoder,
    in_frame: bool,
}

impl<R: Read> ZstdReader<R> {
    fn new(packed: R) -> ZstdReader<R> {
        ZstdReader {
            packed: BufReader::new(packed),
            decoder: FrameDecoder::new(),
            in_frame: false,
        }
    }

    /// Advances to the next frame, past skippable ones. Returns whether there is one.
    fn advance_to_next_frame(&mut self) -> io::Result<bool> {
        while !self.packed.fill_buf()?.is_empty() {
            match self.decoder.reset(&mut self.packed) {
                Ok(()) => return Ok(true),
                Err(FrameDecoderError::ReadFrameHeaderError(ReadFrameHeaderError::SkipFrame {
                    length,
                    ..
                })) => {
                    let mut skipped = (&mut self.packed).take(u64::from(length));
                    io::copy(&mut skipped, &mut io::sink())?;
                }
                Err(error) => return Err(self.classify_decoder_error(error)?),
            }
        }
        Ok(false)
    }

    /// Converts a decoder error; [`io::ErrorKind::UnexpectedEof`] if the input is truncated.
    fn classify_decoder_error(&mut self, error: FrameDecoderError) -> io::Result<io::Error> {
        Ok(match self.packed.fill_buf()?.is_empty() {
            true => io::Error::new(io::ErrorKind::UnexpectedEof, error),
            false => io::Error::other(error),
        })
    }

    /// Reads from the current frame. Returns 0 at its end, after verifying its checksum.
    fn read_frame(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.decoder.can_collect() == 0 && !self.decoder.is_finished() {
            let step = BlockDecodingStrategy::UptoBlocks(1);
            if let Err(error) = self.decoder.decode_blocks(&mut self.packed, step) {
                return Err(self.classify_decoder_error(error)?);
            }
        }
        let count = self.decoder.read(buffer)?;
        let written = self.decoder.get_checksum_from_data();
        if count == 0 && written.is_some() && written != self.decoder.get_calculated_checksum() {
            return Err(io::Error::other("checksum mismatch"));
        }
        Ok(count)
    }
}

impl<R: Read> Read for ZstdReader<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if buffer.is_empty() {
            return Ok(0);
        }
        loop {
            if self.in_frame {
                match self.read_frame(buffer)? {
                    0 => self.in_frame = false,
                    count => return Ok(count),
                }
            }
            if !self.advance_to_next_frame()? {
                return Ok(0);
            }
            self.in_frame = true;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ruzstd::encoding::{CompressionLevel, compress_to_vec};

    fn unpack(packed: &[u8]) -> io::Result<String> {
        let mut text = String::new();
        ZstdReader::new(packed).read_to_string(&mut text)?;
        Ok(text)
    }

    #[test]
    fn concatenated_frames_are_decompressed() {
        let mut packed = compress_to_vec(&b"one "[..], CompressionLevel::Fastest);
        // A skippable frame: magic number, length and content.
        packed.extend([0x50, 0x2a, 0x4d, 0x18, 3, 0, 0, 0, 9, 9, 9]);
        packed.extend(compress_to_vec(&b"two"[..], CompressionLevel::Fastest));
        assert_eq!(unpack(&packed).unwrap(), "one two");
        assert!(unpack(&packed[..packed.len() - 1]).is_err());
    }

    #[test]
    fn flipped_byte_is_detected() {
        let text: String = (0..5000).map(|number| format!("line {number}\n")).collect();
        let packed = compress_to_vec(text.as_bytes(), CompressionLevel::Fastest);
        assert_eq!(unpack(&packed).unwrap(), text);
        for at in (8..packed.len()).step_by(97) {
            let mut flipped = packed.clone();
            flipped[at] ^= 0x10;
            assert!(unpack(&flipped).is_err(), "byte {at}");
        }
    }
}

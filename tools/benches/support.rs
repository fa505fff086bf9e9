//! Helpers that several benchmarks share.

use std::io::Write;

use tempfile::NamedTempFile;

/// The display name of a linearizability verdict.
pub fn verdict_name(linearizable: Option<bool>) -> &'static str {
    match linearizable {
        Some(true) => "valid",
        Some(false) => "invalid",
        None => "unknown",
    }
}

/// A linear congruential generator, so that every host benchmarks the same histories.
pub struct Random(pub u64);

impl Random {
    pub fn below(&mut self, limit: u64) -> u64 {
        self.0 = self
            .0
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1_442_695_040_888_963_407);
        (self.0 >> 33) % limit
    }

    pub fn index(&mut self, limit: usize) -> usize {
        self.below(limit as u64) as usize
    }
}

/// Writes the text to a temporary file.
pub fn temp_file(text: &[u8]) -> NamedTempFile {
    let mut file = NamedTempFile::new().expect("a temporary file");
    file.write_all(text).expect("space for the file");
    file
}

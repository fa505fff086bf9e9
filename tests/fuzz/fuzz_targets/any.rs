//! Fuzzes parsing with format detection, including compressed input.

#![no_main]

libfuzzer_sys::fuzz_target!(|text: &[u8]| {
    schism_fuzz::read(None, text);
});

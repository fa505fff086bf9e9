//! Fuzzes the parser for the `schism` format.

#![no_main]

libfuzzer_sys::fuzz_target!(|text: &[u8]| {
    schism_fuzz::read(Some("schism"), text);
});

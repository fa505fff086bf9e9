//! Fuzzes the parser for Jepsen's binary format, using the input both as a whole file and as its
//! operations section.

#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| {
    schism_fuzz::read(Some("jepsen"), data);
    schism_fuzz::read(Some("jepsen"), &schism_fuzz::jepsen_file(data));
});

//! Fuzzes the parser for the `etcd` format.

#![no_main]

libfuzzer_sys::fuzz_target!(|text: &[u8]| {
    schism_fuzz::read(Some("etcd"), text);
});

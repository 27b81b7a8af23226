//! Fuzzes `checks::merge_patch`.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| checks::merge_patch(input));

//! Fuzzes `checks::strategic_patch`.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| checks::strategic_patch(input));

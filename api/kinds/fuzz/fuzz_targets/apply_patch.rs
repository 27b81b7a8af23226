//! Fuzzes `checks::apply_patch`.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| checks::apply_patch(input));

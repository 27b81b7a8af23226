//! Fuzzes `checks::field_selector`.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| checks::field_selector(input));

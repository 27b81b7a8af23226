//! Fuzzes `checks::label_selector`.

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| checks::label_selector(input));

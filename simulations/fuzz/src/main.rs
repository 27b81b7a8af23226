//! Runs the target that `FUZZ_TARGET` names under libFuzzer.

#![no_main]

use std::sync::LazyLock;

static TARGET: LazyLock<fuzz::Target> = LazyLock::new(|| {
    let name = std::env::var("FUZZ_TARGET").unwrap_or_default();
    let found = fuzz::TARGETS.iter().find(|(own, _)| *own == name);
    found.expect("FUZZ_TARGET names a folder of inputs/").1
});

libfuzzer_sys::fuzz_target!(|input: &[u8]| TARGET(input));

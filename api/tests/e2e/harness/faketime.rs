//! A wall clock for the processes that a test starts, by libfaketime. Monotonic time and the host's clock are unaffected.

use std::fs;
use std::path::{Path, PathBuf};

pub struct WallClock(PathBuf);

impl WallClock {
    /// `file` holds the offset from the true time.
    pub fn new(file: PathBuf, offset_s: i64) -> Self {
        let clock = Self(file);
        clock.set(offset_s);
        clock
    }

    /// Running processes see it within two seconds.
    pub fn set(&self, offset_s: i64) {
        let next = self.0.with_extension("next");
        fs::write(&next, format!("{offset_s:+}\n")).unwrap();
        fs::rename(next, &self.0).unwrap();
    }

    /// The variables that make a process use this clock.
    pub fn environment(&self) -> Vec<(&'static str, String)> {
        let arch = std::env::consts::ARCH;
        let library = format!("/usr/lib/{arch}-linux-gnu/faketime/libfaketimeMT.so.1");
        assert!(
            Path::new(&library).exists(),
            "{library} is missing: run '.ci/packages test'"
        );
        vec![
            ("LD_PRELOAD", library),
            ("FAKETIME_TIMESTAMP_FILE", self.0.display().to_string()),
            ("FAKETIME_CACHE_DURATION", "1".into()),
            ("FAKETIME_DONT_FAKE_MONOTONIC", "1".into()),
            ("FAKETIME_FORCE_MONOTONIC_FIX", "0".into()),
            ("NO_FAKE_STAT", "1".into()),
        ]
    }
}

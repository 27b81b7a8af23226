//! This program's version and the commit that it was built from.
//!
//! The binary sets them as it starts, so that a new commit recompiles no other package. Apply and the reconcilers must not read them.

use std::sync::OnceLock;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Build {
    /// A semantic version, such as `0.3.0`.
    pub version: &'static str,
    /// The full git hash, or `unknown`.
    pub commit: &'static str,
    /// The commit's time in RFC 3339.
    pub date: &'static str,
    /// Whether the sources differed from the commit.
    pub is_modified: bool,
}

impl Build {
    /// A build outside a git checkout, and the test programs.
    pub const WITHOUT_COMMIT: Self = Self {
        version: env!("CARGO_PKG_VERSION"),
        commit: "unknown",
        date: "1970-01-01T00:00:00Z",
        is_modified: false,
    };
}

static CURRENT: OnceLock<Build> = OnceLock::new();

/// Only the first call has an effect.
pub fn set(build: Build) {
    CURRENT.get_or_init(|| build);
}

pub fn current() -> &'static Build {
    CURRENT.get().unwrap_or(&Build::WITHOUT_COMMIT)
}

//! The rules of `apply --wait` and `--undo-on-failure`, over the answers of `/reckon/v1/faults?affectedBy=`. It does no I/O.
//!
//! `watch` decides when to stop asking, and `verdict` what the last answer means.

mod verdict;
mod watch;

pub use verdict::{Verdict, verdict, watched};
pub use watch::{Limits, Watch};

//! The rules of `apply --wait` and `--undo-on-failure`, over the answers of `/reckon/v1/faults?affectedBy=`. It does no I/O.
//!
//! `watch` decides when to stop asking, and `verdict` what the last answer means. `undo` says what `undo --wait` asks about.

mod undo;
mod verdict;
mod watch;

pub use undo::after_undo;
pub use verdict::{Verdict, verdict, watched};
pub use watch::{Limits, Watch};

//! The rules of `apply --wait` and `--undo-on-failure`, over the answers of `/reckon/v1/faults?affectedBy=`. It does no I/O.
//!
//! `watch` decides when to stop asking, and `verdict` what the last answer means. `release` adds the rules of a release. `service` adds those
//! of `undo --wait`, which asks about the events of `undo`, and makes a `recheck` of the objects.

mod recheck;
mod release;
mod service;
mod undo;
mod verdict;
mod watch;

pub use recheck::{Obstacle, Repetition};
pub use release::{Allowances, Gate, is_running_job};
pub use service::{Foregone, Round, Service, ServiceWatch};
pub use undo::after_undo;
pub use verdict::{Verdict, verdict, watched};
pub use watch::{Limits, Watch};

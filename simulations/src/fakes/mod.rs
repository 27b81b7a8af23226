//! The simulated sides of the seams: a disk, a network, a clock, a runtime and randomness that one seed determines.

mod clock;
mod disk;
mod network;
mod rng;
mod runtime;

pub use clock::{EPOCH_MS, SimClock};
pub use disk::{DiskCounts, DiskFaults, EMPTY, SimDisks};
pub use network::{Fate, NetCounts, SimNet, SimPlug, Weather};
pub use rng::Chance;
pub use runtime::SimRuntime;

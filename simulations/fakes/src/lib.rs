//! Fake implementations of the seams: a disk, a network, a clock, a runtime and random numbers, all determined by one seed.

mod clock;
mod disk;
mod executor;
mod network;
pub mod panics;
mod rng;
mod runtime;

pub use clock::{EPOCH_MS, SimClock};
pub use disk::{DEFAULT_SPACE, DiskCounts, DiskFaults, SimDisks};
pub use executor::seeded_runtime;
pub use network::{Delivery, NetCounts, NetFaults, NetHandle, SimNet};
pub use rng::SimRng;
pub use runtime::SimRuntime;

//! Fake implementations of the seams: a disk, a network, a clock, a runtime and random numbers, all determined by one seed.

mod clock;
mod disk;
mod network;
mod rng;
mod runtime;

pub use clock::{EPOCH_MS, SimClock};
pub use disk::{DEFAULT_SPACE, DiskCounts, DiskFaults, SimDisks};
pub use network::{Delivery, NetCounts, NetFaults, NetHandle, SimNet};
pub use rng::SimRng;
pub use runtime::SimRuntime;

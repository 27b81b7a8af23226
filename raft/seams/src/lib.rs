//! The traits through which a server reaches disk, network, wall clock, threads and randomness.
//!
//! The simulation runs the production code on other implementations of these traits, so a server gets all of them from one [`Seams`].
//! `raft_storage` and `raft_grpc` have the real disk and network. Tasks, sleep and monotonic time are tokio's, which a paused clock and a
//! seeded current-thread runtime make repeatable. Add a trait here only if the simulation must replace what it hides.

mod clock;
#[cfg(any(test, feature = "testing"))]
pub mod contract;
mod damage;
mod disk;
mod entropy;
#[cfg(any(test, feature = "testing"))]
mod memory;
mod network;
mod runtime;

pub use clock::{Clock, SystemClock};
pub use damage::{DamageTracker, track_damage};
pub use disk::{
    Batch, Directory, Disk, DiskCapacity, DiskError, DiskOptions, FileInfo, Operation, Order, Pair,
    Pairs, Range, Reader, Statistics, Synced,
};
pub use entropy::{Entropy, SystemEntropy};
#[cfg(any(test, feature = "testing"))]
pub use memory::{MemoryHub, MemoryNetwork};
pub use network::{
    ByteStream, Handler, MESSAGE_BYTES_MAX, Network, NetworkError, Peer, PeerIdentity, Refusal,
    RefusalCode,
};
pub use runtime::{
    Job, Runtime, ThreadRuntime, WORKER_JOBS_MAX, Worker, WorkerError, blocking, run,
};

use std::sync::Arc;

/// A server's dependencies on its environment.
#[derive(Clone)]
pub struct Seams {
    pub directory: Arc<dyn Directory>,
    pub network: Arc<dyn Network>,
    pub clock: Arc<dyn Clock>,
    pub runtime: Arc<dyn Runtime>,
    pub entropy: Arc<dyn Entropy>,
}

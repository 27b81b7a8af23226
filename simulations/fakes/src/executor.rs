//! The tokio runtime of one run.

use tokio::runtime::{Builder, Runtime};

/// A single-threaded runtime with a paused clock and seeded `select!` order.
pub fn seeded_runtime(seed: u64) -> Runtime {
    let mut builder = Builder::new_current_thread();
    #[cfg(tokio_unstable)]
    builder.rng_seed(tokio::runtime::RngSeed::from_bytes(&seed.to_le_bytes()));
    #[cfg(not(tokio_unstable))]
    let _ = seed;
    let runtime = builder.enable_time().start_paused(true).build();
    runtime.expect("a current-thread runtime without I/O needs no resource that can fail")
}

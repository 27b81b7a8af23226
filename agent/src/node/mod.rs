//! The node as a whole: its start and main loop (`run`), its Node object (`status`), eviction, garbage collection, shutdown, metrics and streams.

pub(crate) mod cloud;
mod eviction;
mod garbage;
pub mod monitoring;
pub(crate) mod run;
pub mod shutdown;
pub mod status;
pub mod streaming;

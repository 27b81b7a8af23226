//! One server as a process: it starts the replica, the API and the controller loop, and connects them to the network.
//!
//! `listener` accepts connections and hands them to the API, `agents`, `peers` or the key-value service `log`. `members` serves joins and
//! membership changes, and `bootstrap` writes a new cluster's first objects.

mod aggregation;
mod api_endpoints;
mod bootstrap;
mod certificates;
mod cluster_settings;
pub mod config;
pub mod controller_loop;
mod credentials;
pub mod listener;
pub mod log;
pub mod manifests;
mod members;
mod metrics;
pub mod peers;
mod plan;
mod readiness;
mod recoverability;
pub mod server;
mod server_events;
mod succession;
mod virtual_ip;
mod webhook_client;

pub use config::Config;
pub use plan::takeover;
pub use raft_storage::release_ballast_if_full;
pub use server::{STACK_BYTES, run};

/// Of every process that a server runs in, simulated ones too.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;
pub use virtual_ip::occupant::is_in_use;

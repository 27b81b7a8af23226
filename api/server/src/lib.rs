//! One server as a process: it starts the replica, the API and the controller loop, and connects them to the network.
//!
//! `listener` accepts connections and hands them to the API, `agents`, `peers` or the key-value service `log`. `members` serves joins and
//! membership changes, and `bootstrap` writes a new cluster's first objects.

pub mod agents;
mod aggregation;
mod api_endpoints;
pub mod authority;
mod bootstrap;
pub mod checkpoint;
pub mod config;
pub mod console;
pub mod controller_loop;
mod credentials;
mod encryption;
mod https;
pub mod kms;
pub mod listener;
pub mod log;
mod members;
mod metrics;
mod peer_certificates;
pub mod peers;
pub mod revocation;
mod security;
pub mod server;
mod signer;
mod tls;
mod webhook_client;

pub use config::Config;
pub use encryption::wrappers as key_wrappers;
pub use server::{STACK_BYTES, run};

/// Of every process that a server runs in, simulated ones too.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

//! Service discovery on a node: the cluster DNS [`Server`], each pod's `resolv.conf`, and the Service environment variables.
//!
//! A query passes through `server` (sockets) and `resolver`, which answers from the `zone` (a pure function of the cluster) or asks
//! the `forwarder` (the host's name servers). hickory-proto reads and writes the messages.

mod forwarder;
mod host_resolver;
pub mod pod_resolver;
mod resolver;
mod server;
pub mod service_env;
mod slots;
mod stub_domain;
mod wire;
mod zone;

#[cfg(test)]
#[path = "../tests/kernel/objects.rs"]
mod objects;

pub use host_resolver::HostResolver;
pub use server::{Retirement, Server, ServerConfig};
pub use stub_domain::StubDomain;

//! Storage as the handlers see it: admission, allocation and proposing for writes, and reads at a revision.

pub mod admission;
pub(crate) mod binds;
pub(crate) mod managed;
pub mod namespaces;
pub mod read_at;
pub mod service_ips;
pub mod write;

//! Storage as the handlers see it: admission, allocation and proposing for writes, and reads at a revision.

pub mod admission;
mod admit;
pub(crate) mod binds;
mod handle;
pub(crate) mod managed;
pub mod namespaces;
pub mod read_at;
pub mod service_ips;
mod webhook;
pub mod write;

pub use admit::Webhooks;
pub use handle::Registry;
pub use webhook::{Phase, Verdict, Webhook};

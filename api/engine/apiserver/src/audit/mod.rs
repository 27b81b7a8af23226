//! The audit log: requests as `audit.k8s.io/v1` Events.
//!
//! `policy` chooses requests and their level, and `filters::audit` follows each through its stages. A
//! refused request is recorded whatever the policy says. The server supplies the backends.

mod backend;
mod policy;

pub use backend::{Audit, Backend, Counters};
pub use policy::Policy;
pub use types::audit::{Event, Level, Stage};

/// Set through `Requester::annotate`, it marks a request as refused, whatever its status code.
pub const REFUSED_BY: &str = "reckon.dev/refused-by";

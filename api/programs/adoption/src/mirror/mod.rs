//! Records another cluster in this server's log.
//!
//! ```text
//! follower (one for each resource) ▸ order ▸ writer (author, intent, cause) ▸ log
//! monitor (heartbeat, discovery) ▸ recorder ▸ gaps, position
//! ```

mod audit;
mod audit_feed;
mod author;
mod follower;
mod gaps;
mod managers;
mod message;
mod monitor;
mod order;
mod position;
mod recorder;
mod writer;

pub use audit::AuditLog;
pub use audit_feed::{AuditRoute, follow_audit_file};
pub use recorder::{Options, record};

//! Storage as its users see it: the one write path, and reads at a revision.
//!
//! Clients, controllers, agents, restore and bootstrap all write through [`Registry`]. It has no HTTP types and knows no kind.

mod admit;
mod answers;

pub(crate) mod budget;
mod configured;
mod dispatch;
pub mod former_nodes;
mod handle;
pub mod mirror;
pub mod outbound;
pub mod predecessors;
pub mod read_at;
mod retry;
mod reviewer;
mod turns;
mod unstored;
mod webhook;
mod webhook_client;
mod write;

pub use answers::Answers;
pub use handle::Registry;
pub use reviewer::Webhooks;
pub use unstored::Unstored;
pub use webhook::WebhookMetrics;
pub use webhook_client::WebhookClient;
pub use write::{Committed, Plan, Planner, WEBHOOKS_TIMEOUT, WriteError, Writer};

//! Storage as its users see it: the one write path, and reads at a revision.
//!
//! Clients, controllers, agents, restore and bootstrap all write through [`Registry`]. It has no HTTP types and knows no kind.

mod admit;
mod handle;
pub mod outbound;
pub mod read_at;
mod turns;
mod webhook;
mod webhook_client;
mod write;

pub use admit::Webhooks;
pub use handle::Registry;
pub use webhook::{Phase, Verdict, Webhook};
pub use webhook_client::WebhookClient;
pub use write::{Committed, Plan, Planner, WriteError, Writer};

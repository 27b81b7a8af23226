//! Records another cluster in this server's log.
//!
//! ```text
//! follower (one for each resource) ▸ order ▸ writer (author, intent, cause) ▸ log
//! monitor (heartbeat, selection) ▸ recorder ▸ gaps, position
//! ```

mod author;
mod authors;
mod definitions;
mod follower;
mod gaps;
mod managers;
mod message;
mod monitor;
mod order;
mod position;
mod recorder;
mod rights;
mod selection;
mod writer;

pub use authors::{AuthorRoutes, Authors};
pub use recorder::{Options, record};
pub use selection::Selection;

//! Serves the packages of `api/history` under `/reckon/v1/`, with the routes for a server's status, the clock and the retention.

mod clock;
mod local_volumes;
pub mod retention;
mod routes;
mod scrub_status;
mod status;
mod unsupported_agents;

pub use routes::HistoryRoutes;
pub use status::{SettingsStatus, own_build};

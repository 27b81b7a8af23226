//! The Kubernetes API over one replica, without sockets.
//!
//! `router` ▸ `filters` (authentication, authorization) ▸ `flow_control` ▸ `handlers` ▸ `registry` ▸ a proposal. The packages above add routes, readiness
//! checks, metrics and the way to nodes through [`Extensions`].

pub mod access_log;
pub mod aggregator;
pub mod audit;
pub mod authentication_settings;
pub mod authorizers;
pub mod bearer;
pub mod catalogs;
pub mod console;
pub mod control_loop;
pub mod conversion;
pub mod coverage;
pub(crate) mod errors;
pub mod filters;
mod flow_control;
pub mod handlers;
mod history_memory;
mod memory;
mod metrics;
pub mod node_streams;
mod parallel;
mod pod_rows;
pub mod registry;
pub mod request;
mod request_catalog;
pub mod response;
mod router;
mod routes;
pub mod secrets;
pub mod server_write;
pub mod service_accounts;
pub mod service_endpoints;
mod state;
mod watch_cache;

pub use router::{Api, Extensions, LongRunning};
pub use routes::Routes;
pub use state::{ApiState, ReadinessCheck, Security, Settings};

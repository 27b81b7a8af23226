//! Tests of api/control-plane/server itself.

mod agent_reports;
mod alerts;
mod cluster_settings;
mod default_objects;
mod join;
mod join_tokens;
mod key_value;
pub(crate) mod listener;
mod metrics;
mod write_path;

//! The `process_` metrics and `kubernetes_build_info`, as they are now.

use super::Labels;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::{ConstGauge, Gauge};
use prometheus_client::registry::Registry;
use serde_json::Value;
use tasks::process::{Process, start_time_s};
use types::json::text;

/// `version` is the document at `/version`.
pub(super) fn register(registry: &mut Registry, version: &Value) {
    let fields = [
        ("major", "major"),
        ("minor", "minor"),
        ("git_version", "gitVersion"),
        ("git_commit", "gitCommit"),
        ("platform", "platform"),
    ];
    let build = Family::<Labels, Gauge>::default();
    build
        .get_or_create(
            &fields
                .map(|(label, field)| (label, text(&version[field]).to_owned()))
                .into(),
        )
        .set(1);
    registry.register(
        "kubernetes_build_info",
        "Always 1; the labels have the version",
        build,
    );
    register_start(registry);
    if let Some(own) = Process::read() {
        registry.register(
            "process_cpu_seconds",
            "CPU time used",
            ConstCounter::new(own.cpu_ns as f64 / 1e9),
        );
        for (name, help, value) in own.gauges() {
            registry.register(name, help.trim_end_matches('.'), ConstGauge::new(value));
        }
    }
}

pub(super) fn register_start(registry: &mut Registry) {
    if let Some(started_s) = start_time_s() {
        registry.register(
            "process_start_time_seconds",
            "Start of the server, in Unix seconds",
            ConstGauge::new(started_s),
        );
    }
}

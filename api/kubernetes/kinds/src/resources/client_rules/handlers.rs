//! The rules for a container's stop signal, and for the protocols of its probes and hooks.

use crate::resources::checks::Findings;
use schema::SchemaSet;
use serde_json::Value;
use std::sync::LazyLock;
use types::json::{items, text};

const WINDOWS_SIGNALS: &[&str] = &["SIGKILL", "SIGTERM"];

/// The schema's enum of `stopSignal`, which has the signals of Linux.
static LINUX_SIGNALS: LazyLock<Value> = LazyLock::new(|| {
    let lifecycle = SchemaSet::builtin().get("io.k8s.api.core.v1.Lifecycle");
    let row = &lifecycle.expect("a built-in schema").row;
    let mut row: Value = serde_json::from_str(row).expect("a compiled row is JSON");
    row["fields"]["stopSignal"]["enum"].take()
});

pub(super) fn validate(container: &Value, spec: &Value, path: &str, found: &mut Findings) {
    for key in ["livenessProbe", "readinessProbe", "startupProbe"] {
        if let Some(probe) = container.get(key) {
            http_protocol(probe, &format!("{path}.{key}"), found);
            let at = format!("{path}.{key}.grpc.mode");
            found.supported_if_set(at, &probe["grpc"]["mode"], &["Plaintext", "TLS"]);
        }
    }

    let lifecycle = &container["lifecycle"];
    for key in ["postStart", "preStop"] {
        if let Some(hook) = lifecycle.get(key) {
            http_protocol(hook, &format!("{path}.lifecycle.{key}"), found);
        }
    }
    if let Some(signal) = lifecycle.get("stopSignal") {
        let at = format!("{path}.lifecycle.stopSignal");
        stop_signal(signal, &spec["os"], at, found);
    }
}

fn http_protocol(handler: &Value, path: &str, found: &mut Findings) {
    let (get, at) = (&handler["httpGet"], format!("{path}.httpGet.protocol"));
    if get["protocol"] != "HTTP2" {
        found.supported_if_set(at, &get["protocol"], &["HTTP1", "HTTP2"]);
    } else if get["scheme"] != "HTTP" {
        found.invalid(at, "HTTP2", "is only supported with HTTP (H2C)");
    } else if !text(&get["host"]).is_empty() {
        let why = "must be empty when `protocol` is \"HTTP2\"";
        found.invalid(format!("{path}.httpGet.host"), get["host"].clone(), why);
    }
}

fn stop_signal(signal: &Value, os: &Value, path: String, found: &mut Findings) {
    match text(&os["name"]) {
        _ if os.is_null() => found.forbidden(
            path,
            "may not be set for containers with empty `spec.os.name`",
        ),
        "windows" => found.supported_if_set(path, signal, WINDOWS_SIGNALS),
        "linux" => {
            let supported = Vec::from_iter(items(&LINUX_SIGNALS).iter().map(text));
            found.supported_if_set(path, signal, &supported);
        }
        _ => {}
    }
}

//! How a Service is restored: a live Service keeps its cluster IP, and a re-created one gets its old IP and node ports if they are free.

use crate::restore::RestoreHooks;
use serde_json::Value;
use types::json::take_from;

const CLUSTER_IP_FIELDS: [&str; 2] = ["clusterIP", "clusterIPs"];

#[derive(Debug)]
pub(super) struct ServiceRestore;

impl RestoreHooks for ServiceRestore {
    fn keep_assigned(&self, current: &Value, restored: &mut Value) {
        // Being headless is requested, not assigned, so a change of it is rolled back.
        if is_headless(restored) != is_headless(current) {
            return;
        }
        if let Some(spec) = restored.get_mut("spec") {
            for field in CLUSTER_IP_FIELDS {
                take_from(&current["spec"], spec, field);
            }
        }
    }

    fn clear_claims(&self, service: &mut Value) {
        let Some(spec) = service.get_mut("spec").and_then(Value::as_object_mut) else {
            return;
        };
        for field in CLUSTER_IP_FIELDS.into_iter().chain(["healthCheckNodePort"]) {
            spec.shift_remove(field);
        }
        let ports = spec.get_mut("ports").and_then(Value::as_array_mut);
        for port in ports.into_iter().flatten().filter_map(Value::as_object_mut) {
            port.shift_remove("nodePort");
        }
    }

    /// The immutable field is the cluster IP, which a restore reallocates. Nothing runs with the replacement's old spec.
    fn may_overwrite_replacement(&self) -> bool {
        true
    }
}

fn is_headless(service: &Value) -> bool {
    service["spec"]["clusterIP"] == "None"
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn at(ip: &str) -> Value {
        json!({"spec": {"clusterIP": ip, "clusterIPs": [ip]}})
    }

    #[test]
    fn live_service_keeps_its_cluster_ip_unless_headlessness_changed() {
        let external_name = json!({"spec": {}});
        // Current, past, restored.
        let rows = [
            (at("10.96.0.2"), at("10.96.0.9"), at("10.96.0.2")),
            (at("10.96.0.2"), at("None"), at("None")),
            (at("None"), at("10.96.0.9"), at("10.96.0.9")),
            (external_name.clone(), at("10.96.0.9"), external_name),
        ];
        for (current, mut past, expected) in rows {
            ServiceRestore.keep_assigned(&current, &mut past);
            assert_eq!(past, expected, "{current}");
        }
    }

    #[test]
    fn cleared_service_holds_no_claim() {
        let mut service = json!({"spec": {
            "type": "LoadBalancer", "clusterIP": "10.96.0.9", "clusterIPs": ["10.96.0.9"], "healthCheckNodePort": 30_002,
            "ports": [{"port": 80, "nodePort": 30_001}, {"port": 81}],
        }});
        ServiceRestore.clear_claims(&mut service);
        let expected =
            json!({"spec": {"type": "LoadBalancer", "ports": [{"port": 80}, {"port": 81}]}});
        assert_eq!(service, expected);
    }
}

//! How a Service is restored: it gets back its cluster IP and each of its node ports, except those that another Service holds.

use crate::kind::Claim;
use crate::restore::RestoreHooks;
use serde_json::{Map, Value};

#[derive(Debug)]
pub(super) struct ServiceRestore;

impl RestoreHooks for ServiceRestore {
    fn clear_claims(&self, service: &mut Value, unavailable: &[Claim]) {
        let Some(spec) = service.get_mut("spec").and_then(Value::as_object_mut) else {
            return;
        };
        for claim in unavailable {
            match claim {
                Claim::ServiceAddress(_) => {
                    spec.shift_remove("clusterIP");
                    spec.shift_remove("clusterIPs");
                }
                Claim::NodePort(number) => {
                    clear_port(spec, "healthCheckNodePort", *number);
                    let ports = spec.get_mut("ports").and_then(Value::as_array_mut);
                    for port in ports.into_iter().flatten().filter_map(Value::as_object_mut) {
                        clear_port(port, "nodePort", *number);
                    }
                }
            }
        }
    }

    /// The immutable field is the cluster IP, which a restore reallocates. Nothing runs with the replacement's old spec.
    fn may_overwrite_replacement(&self) -> bool {
        true
    }
}

fn clear_port(fields: &mut Map<String, Value>, field: &str, number: u16) {
    if fields.get(field).is_some_and(|port| *port == number) {
        fields.shift_remove(field);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::core::service::claims::claims;
    use serde_json::json;

    #[test]
    fn only_the_unavailable_claim_is_cleared() {
        let service = json!({"spec": {
            "type": "LoadBalancer", "clusterIP": "10.96.0.9", "clusterIPs": ["10.96.0.9"], "healthCheckNodePort": 30_003,
            "ports": [
                {"port": 53, "protocol": "TCP", "nodePort": 30_001}, {"port": 53, "protocol": "UDP", "nodePort": 30_001},
                {"port": 80, "nodePort": 30_002},
            ],
        }});
        let all = claims(&service);
        assert_eq!(all.len(), 4);
        for index in 0..all.len() {
            let (mut cleared, mut expected) = (service.clone(), all.clone());
            let unavailable = [expected.remove(index)];
            ServiceRestore.clear_claims(&mut cleared, &unavailable);
            assert_eq!(claims(&cleared), expected, "{unavailable:?}");
            let has_address = cleared["spec"]["clusterIP"].is_string();
            assert_eq!(has_address, index > 0, "{cleared}");
        }
    }
}

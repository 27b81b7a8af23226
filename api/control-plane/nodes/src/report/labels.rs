//! Which labels an agent may put on its own Node. The rules are those of Kubernetes' NodeRestriction admission plugin: a node
//! that could give itself any label could attract any pod, and with it the pod's Secrets.

pub(super) use admission::plugins::node_restriction::is_in_domain;
use admission::plugins::node_restriction::node_may_set;
use serde_json::Value;
use types::names;

/// Marks a Node that the certificate of simulated nodes may open a session for.
pub(super) const SIMULATED: &str = "reckon.dev/simulated";

/// The reason why an agent may not set this label.
pub(super) fn refusal(name: &str, value: &Value, is_simulated: bool) -> Option<String> {
    let Some(value) = value.as_str() else {
        return Some("its value is not a string".to_owned());
    };
    let mut faults = names::qualified_name(name);
    faults.extend(names::label_value(value));
    if !faults.is_empty() {
        return Some(faults.join("; "));
    }
    if name == SIMULATED && !is_simulated {
        return Some("it is reserved for simulated nodes".to_owned());
    }
    (!node_may_set(name)).then(|| {
        "a node may not give itself this label under kubernetes.io or k8s.io; set it with 'kubectl label node'".to_owned()
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn labels_are_restricted_as_by_node_restriction() {
        for (name, value, allowed) in [
            ("disk", json!("ssd"), true),
            ("example.com/rack", json!(""), true),
            ("notkubernetes.io/a", json!("b"), true),
            ("kubernetes.io/hostname", json!("a"), true),
            ("topology.kubernetes.io/zone", json!("a"), true),
            ("node.kubernetes.io/instance-type", json!("a"), true),
            ("a.kubelet.kubernetes.io/b", json!("c"), true),
            ("node-restriction.kubernetes.io/pci", json!("true"), false),
            ("a.node-restriction.kubernetes.io/b", json!("c"), false),
            ("node-role.kubernetes.io/control-plane", json!(""), false),
            ("kubernetes.io/role", json!("a"), false),
            ("a.k8s.io/b", json!("c"), false),
            (SIMULATED, json!("true"), false),
            ("not a name", json!("a"), false),
            ("a", json!("not a value"), false),
            ("a", json!({"b": 1}), false),
        ] {
            assert_eq!(refusal(name, &value, false).is_none(), allowed, "{name}");
        }
    }
}

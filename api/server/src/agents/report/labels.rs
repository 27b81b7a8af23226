//! Which labels an agent may put on its own Node. The rules are those of Kubernetes' NodeRestriction admission plugin: a node
//! that could give itself any label could attract any pod, and with it the pod's Secrets.

use serde_json::Value;
use types::names;

/// Marks a Node that the certificate of simulated nodes may open a session for.
pub(super) const SIMULATED: &str = "reckon.dev/simulated";

const RESERVED_DOMAINS: [&str; 2] = ["kubernetes.io", "k8s.io"];
const ALLOWED_DOMAINS: [&str; 2] = ["kubelet.kubernetes.io", "node.kubernetes.io"];
const ALLOWED_LABELS: [&str; 10] = [
    "kubernetes.io/hostname",
    "kubernetes.io/os",
    "kubernetes.io/arch",
    "topology.kubernetes.io/region",
    "topology.kubernetes.io/zone",
    "beta.kubernetes.io/os",
    "beta.kubernetes.io/arch",
    "beta.kubernetes.io/instance-type",
    "failure-domain.beta.kubernetes.io/region",
    "failure-domain.beta.kubernetes.io/zone",
];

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
    let is_in_any = |domains: &[&str]| domains.iter().any(|domain| is_in_domain(name, domain));
    let is_allowed = !is_in_any(&RESERVED_DOMAINS)
        || is_in_any(&ALLOWED_DOMAINS)
        || ALLOWED_LABELS.contains(&name);
    (!is_allowed).then(|| {
        "a node may not give itself this label under kubernetes.io or k8s.io; set it with 'kubectl label node'".to_owned()
    })
}

/// Whether the label's prefix is this domain or one below it.
pub(super) fn is_in_domain(name: &str, domain: &str) -> bool {
    let prefix = name.split_once('/').map_or("", |(prefix, _)| prefix);
    let rest = prefix.strip_suffix(domain);
    rest.is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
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

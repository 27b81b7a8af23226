//! The labels that a node may give itself. A node that could set any label could attract any pod, and with it the pod's Secrets.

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

pub fn node_may_set(label: &str) -> bool {
    let is_in_any = |domains: &[&str]| domains.iter().any(|domain| is_in_domain(label, domain));
    !is_in_any(&RESERVED_DOMAINS) || is_in_any(&ALLOWED_DOMAINS) || ALLOWED_LABELS.contains(&label)
}

/// Whether the label's prefix is this domain or one below it.
pub fn is_in_domain(label: &str, domain: &str) -> bool {
    let prefix = label.split_once('/').map_or("", |(prefix, _)| prefix);
    let rest = prefix.strip_suffix(domain);
    rest.is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
}

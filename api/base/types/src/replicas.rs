//! Limits that keep a huge replica count from filling the cluster with pods that no node can take.

/// Above this count, a workload gets a warning. It is the number of pods that a Kubernetes cluster is designed for.
pub const MAX_PLAUSIBLE_REPLICAS: i64 = 150_000;

/// A workload gets no more pods while this many of its pods wait for a node.
pub const MAX_UNSCHEDULED_PODS: usize = 5_000;

/// The text of the `Warning` header and of the Event for an implausible replica count.
pub fn warning(replicas: i64) -> Option<String> {
    (replicas > MAX_PLAUSIBLE_REPLICAS).then(|| {
        format!(
            "spec.replicas: {replicas} is more than the {MAX_PLAUSIBLE_REPLICAS} pods that a cluster is designed for; \
             pods are created only while fewer than {MAX_UNSCHEDULED_PODS} of them are unscheduled"
        )
    })
}

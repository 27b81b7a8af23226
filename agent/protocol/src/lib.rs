//! The gRPC protocol between agents and servers. `agent.proto` documents the messages and their order.

pub mod plugins;
pub mod repeat;
pub mod stream_pools;
pub mod tunnel;

/// The messages, and the client and server of `reckon.agent.v1.Agents`.
#[allow(clippy::all)]
pub mod proto {
    tonic::include_proto!("reckon.agent.v1");
}

/// The messages and clients of the container runtime.
#[allow(clippy::all)]
pub mod cri {
    tonic::include_proto!("runtime.v1");
}

/// Stands for any claim of the namespace.
pub const UNKNOWN_CLAIM: &str = "*";

/// The annotation that ends a pod's wait for its predecessor. Its value is the pod's uid, so that no template can carry it.
pub const STOP_WAITING: &str = "reckon.dev/stop-waiting";

pub fn stop_waiting_command(namespace: &str, name: &str, uid: &str) -> String {
    format!("kubectl annotate --overwrite -n {namespace} pod {name} {STOP_WAITING}={uid}")
}

/// Whether the agents of one cluster also belong to the other. A cluster that was recovered from one server's disk gets a new UUID whose
/// first half is that of the old one.
pub fn has_nodes_of(cluster_id: &str, other: &str) -> bool {
    let half = |id: &str| id.get(.."00000000-0000-0000".len()).map(str::to_owned);
    cluster_id == other || half(cluster_id).is_some_and(|of_one| half(other) == Some(of_one))
}

/// Whether a cluster takes over the agents of `other`: it descends from a backup of `other`, or it is a later restore from a common
/// ancestor. The relation has one direction, so an agent never returns to a cluster that it has left.
pub fn replaces(
    (cluster_id, lineage): (&str, &proto::Lineage),
    (other, other_lineage): (&str, &proto::Lineage),
) -> bool {
    let descends_from = |id: &str| {
        let mut ancestors = lineage.ancestors.iter();
        ancestors.any(|ancestor| has_nodes_of(ancestor, id))
    };
    let is_later_sibling = lineage.restored_ms > other_lineage.restored_ms
        && other_lineage.ancestors.iter().any(|id| descends_from(id));
    !has_nodes_of(cluster_id, other) && (descends_from(other) || is_later_sibling)
}

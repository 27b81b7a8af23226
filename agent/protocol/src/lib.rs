//! The gRPC protocol between agents and servers. `agent.proto` documents the messages and their order.

pub mod tunnel;

/// The messages, and the client and server of `reckon.agent.v1.Agents`.
#[allow(clippy::all)]
pub mod proto {
    tonic::include_proto!("reckon.agent.v1");
}

/// Whether the agents of one cluster also belong to the other. A cluster that was recovered from one server's disk gets a new UUID whose
/// first half is that of the old one.
pub fn has_nodes_of(cluster_id: &str, other: &str) -> bool {
    let half = |id: &str| id.get(.."00000000-0000-0000".len()).map(str::to_owned);
    cluster_id == other || half(cluster_id).is_some_and(|of_one| half(other) == Some(of_one))
}

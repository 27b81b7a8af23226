//! Where `nodes/NAME[:PORT]/proxy` leads: to the agent's own endpoints, or to another port of the node's address.

use super::{invalid_port, port_number};
use crate::handlers::log;
use crate::node_streams::Tunnel;
use crate::request::RequestContext;
use agent_protocol::proto::tunnel_request::Target;
use agent_protocol::proto::{NodeApi, PodPort, TunnelRequest};
use types::error::StatusError;

/// It leads to the node's endpoints even if they have another port, or none.
const KUBELET_PORT: &str = "10250";

pub(super) fn tunnel_request(
    node: &str,
    port: &str,
    tls: bool,
) -> Result<TunnelRequest, StatusError> {
    let target = match port {
        "" | KUBELET_PORT => Target::NodeApi(NodeApi {}),
        _ => Target::NodePort(PodPort {
            port: port_number(port).ok_or_else(|| invalid_port(port))?,
            tls,
        }),
    };
    Ok(TunnelRequest {
        node_name: node.to_owned(),
        target: Some(target),
        ..TunnelRequest::default()
    })
}

pub(super) async fn open(
    call: &RequestContext,
    mut request: TunnelRequest,
) -> Result<Tunnel, StatusError> {
    let node = request.node_name.clone();
    if let Some(Target::NodePort(to)) = &request.target
        && let Some(stored) = call
            .replica()
            .view()
            .get(&eventstore::Key::new("nodes", "", &*node))
        && stored.to_value()["status"]["daemonEndpoints"]["kubeletEndpoint"]["Port"] == to.port
    {
        request.target = Some(Target::NodeApi(NodeApi {}));
    }
    let holder = call.user.share_holder().to_owned();
    let request = TunnelRequest { holder, ..request };
    let opened = call.api.node_streams().tunnel(request).await;
    opened.map_err(|error| log::refusal(error.code, error.message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kubelets_port_leads_to_the_agent() {
        let other = Target::NodePort(PodPort {
            port: 9100,
            tls: true,
        });
        for (port, expected) in [
            ("", Ok(Target::NodeApi(NodeApi {}))),
            ("10250", Ok(Target::NodeApi(NodeApi {}))),
            ("9100", Ok(other)),
            ("0", Err(400)),
            ("metrics", Err(400)),
        ] {
            let found = tunnel_request("n1", port, true).map_err(|error| error.code);
            assert_eq!(found.map(|to| to.target.unwrap()), expected, "{port}");
        }
    }
}

//! exec, attach, port-forward and proxy up to the agent, which is scripted here.

use agent_protocol::proto::TunnelPool;
use agent_protocol::proto::{
    AgentMessage, Hello, ServerMessage, StreamData, TunnelAccept, TunnelRequest, agent_message,
    server_message,
};
use futures::StreamExt;
use futures::channel::mpsc::{UnboundedSender, unbounded};
use tokio::sync::mpsc::Receiver;

use crate::harness::{Server, caller, cluster, server};
use apiserver::node_streams::NodeStreams;
use http::{Request, header};
use http_body_util::Full;
use nodes::{AgentIdentity, outbound};
use serde_json::{Value, json};
use std::time::Duration;

const NAMESPACE: &str = "/api/v1/namespaces/default";
const EXEC: &str = "exec?command=id&stdout=1";

fn identity(node: &str) -> AgentIdentity {
    AgentIdentity {
        common_name: format!("system:node:{node}"),
        organizations: vec!["system:nodes".to_owned()],
    }
}

struct Agent {
    up: UnboundedSender<AgentMessage>,
    down: Receiver<ServerMessage>,
    epoch: u64,
}

impl Agent {
    async fn connect(server: &Server, node: &str) -> Self {
        let ((up, inbound), (sender, mut down)) = (unbounded(), outbound());
        let (hub, identity) = (server.parts.hub.clone(), identity(node));
        tokio::spawn(async move { hub.serve(identity, inbound, sender).await });
        let hello = Hello {
            node_name: node.to_owned(),
            node: json!({"metadata": {"name": node}}).to_string().into(),
            ..Hello::default()
        };
        let kind = Some(agent_message::Kind::Hello(hello));
        up.unbounded_send(AgentMessage { kind }).unwrap();
        let welcome = down.recv().await.and_then(|message| message.kind);
        let Some(server_message::Kind::Welcome(welcome)) = welcome else {
            panic!("no Welcome: {welcome:?}")
        };
        let heartbeats = up.clone();
        tokio::spawn(async move {
            let kind = Some(agent_message::Kind::Heartbeat(Default::default()));
            let heartbeat = AgentMessage { kind };
            while heartbeats.unbounded_send(heartbeat.clone()).is_ok() {
                tokio::time::sleep(Duration::from_secs(1)).await;
            }
        });
        let epoch = welcome.epoch;
        Self { up, down, epoch }
    }

    /// The next tunnel that the server asks for.
    async fn asked(&mut self) -> TunnelAccept {
        loop {
            let kind = self.down.recv().await.unwrap().kind;
            if let Some(server_message::Kind::StreamOpen(open)) = kind {
                let (epoch, id) = (self.epoch, open.id);
                return TunnelAccept { epoch, id };
            }
        }
    }
}

async fn create(server: &Server, collection: &str, object: Value) {
    let (code, answer) = server.json("POST", collection, object).await;
    assert_eq!(code, 201, "{answer}");
}

/// A pod with the name of its node; `""` makes the pod `unscheduled`.
async fn create_pod(server: &Server, node: &str) {
    let name = if node.is_empty() { "unscheduled" } else { node };
    let spec = json!({"nodeName": node, "containers": [{"name": "c", "image": "i"}]});
    let pod = json!({"metadata": {"name": name}, "spec": spec});
    create(server, &format!("{NAMESPACE}/pods"), pod).await;
}

/// The code and message of the answer to an upgrade request.
async fn upgrade(server: &Server, method: &str, path: &str) -> String {
    let request = Request::builder()
        .method(method)
        .uri(path)
        .header(header::CONNECTION, "Upgrade")
        .header(header::UPGRADE, "SPDY/3.1");
    let request = request.body(Full::default()).unwrap();
    let (code, _, status) = server.ask(request, caller()).await;
    format!("{code} {}", status["message"].as_str().unwrap_or_default())
}

async fn exec(server: &Server, pod: &str) -> String {
    upgrade(server, "POST", &format!("{NAMESPACE}/pods/{pod}/{EXEC}")).await
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_requests_are_refused_with_their_cause() {
    let server = server().await;
    create_pod(&server, "").await;
    create_pod(&server, "n1").await;
    let status = json!({"status": {"podIP": "192.0.2.10", "podIPs": [{"ip": "192.0.2.10"}]}});
    let path = format!("{NAMESPACE}/pods/n1/status");
    assert_eq!(server.json("PATCH", &path, status).await.0, 200);
    let pod = json!({"kind": "Pod", "name": "n1"});
    for (name, address, ready, target) in [
        ("ready", "192.0.2.10", true, pod.clone()),
        ("unready", "192.0.2.10", false, pod.clone()),
        ("other-address", "192.0.2.11", true, pod),
        ("no-pod", "192.0.2.10", true, Value::Null),
    ] {
        let service = json!({"metadata": {"name": name}, "spec": {"ports": [{"port": 80}]}});
        create(&server, &format!("{NAMESPACE}/services"), service).await;
        let slice = json!({
            "metadata": {"name": name, "labels": {"kubernetes.io/service-name": name}},
            "addressType": "IPv4",
            "ports": [{"port": 8080}],
            "endpoints": [{"addresses": [address], "conditions": {"ready": ready}, "targetRef": target}],
        });
        let slices = "/apis/discovery.k8s.io/v1/namespaces/default/endpointslices";
        create(&server, slices, slice).await;
    }
    let rows = r#"
        POST pods/none/exec?command=id&stdout=1 => 404 pods "none" not found
        POST pods/n1/exec?command=id&stdout=1&container=x => 400 container x is not valid for pod n1
        POST pods/n1/exec?stdout=1 => 400 you must specify at least one command for the container
        GET pods/n1/attach?stderr=1&tty=1 => 400 you must specify at least 1 of stdin, stdout, stderr
        GET pods/n1/portforward?ports=80,0 => 400 invalid port "0": must be between 1 and 65535
        PUT pods/n1/exec => 405 the server does not allow this method on the requested resource
        POST pods/n1/exec/more => 404 the server could not find the requested resource
        POST services/ready/exec => 404 the server could not find the requested resource
        POST pods/unscheduled/portforward => 400 pod unscheduled does not have a host assigned
        GET pods/unscheduled/proxy/ => 400 pod unscheduled does not have a host assigned
        POST pods/n1/attach?stdout=1 => 503 the agent of node "n1" is not connected
        GET pods/ftp:n1:21/proxy/ => 400 invalid pod request "ftp:n1:21": expected [http|https:]name[:port]
        GET services/ready/proxy/ => 503 the agent of node "n1" is not connected
        GET services/ready:81/proxy/ => 503 no service port 81 found for service "ready"
        GET services/unready/proxy/ => 503 no endpoints available for service "unready"
        GET services/other-address/proxy/ => 503 no endpoints available for service "other-address"
        GET services/no-pod:80/proxy/ => 503 no endpoints available for service "no-pod:80""#;
    for row in rows.trim().lines() {
        let (request, expected) = row.trim().split_once(" => ").unwrap();
        let (method, path) = request.split_once(' ').unwrap();
        let answer = upgrade(&server, method, &format!("{NAMESPACE}/{path}")).await;
        assert_eq!(answer, expected, "{request}");
    }
    let revision = server.replica().view().revision;
    for subresource in ["exec", "attach", "portforward", "proxy"] {
        let path = format!("/at/{revision}{NAMESPACE}/pods/n1/{subresource}");
        assert_eq!(
            upgrade(&server, "GET", &path).await,
            format!("400 {subresource} connects to a running pod and is not available under /at/")
        );
        let path = format!("{NAMESPACE}/pods/n1/{subresource}");
        let (code, _) = server
            .post_as(Some(("jane", "dev")), &path, json!({}))
            .await;
        assert_eq!(code, 403, "{subresource}");
    }
    let (code, status) = server.get(&format!("{NAMESPACE}/pods/n1/{EXEC}")).await;
    assert_eq!(code, 400);
    assert_eq!(status["message"], "Upgrade request required");
}

#[tokio::test(start_paused = true)]
async fn the_node_proxy_is_authorized_and_reaches_the_agent_from_any_server() {
    let servers = cluster(3).await;
    let server = &servers[0];
    let mut agent = Agent::connect(server, "n1").await;
    create(server, "/api/v1/nodes", json!({"metadata": {"name": "n2"}})).await;
    let rows = r#"
        nodes/none/proxy/metrics => 404 nodes "none" not found
        nodes/n2/proxy/metrics => 503 the agent of node "n2" is not connected
        nodes/n1:http/proxy/ => 400 invalid port "http": must be between 1 and 65535
        nodes/ftp:n1:21/proxy/ => 400 invalid node request "ftp:n1:21": expected [http|https:]name[:port]
        namespaces/default/nodes/n1/proxy/pods => 404 the server could not find the requested resource"#;
    for row in rows.trim().lines() {
        let (path, expected) = row.trim().split_once(" => ").unwrap();
        let answer = upgrade(server, "GET", &format!("/api/v1/{path}")).await;
        assert_eq!(answer, expected, "{path}");
    }
    let path = "/api/v1/nodes/n1/proxy/metrics";
    let (code, status) = server.post_as(Some(("jane", "dev")), path, json!({})).await;
    let message = status["message"].as_str().unwrap();
    assert!(code == 403 && message.contains("nodes/proxy"), "{status}");

    for server in &servers {
        let (answer, ()) = tokio::join!(upgrade(server, "GET", path), async {
            let kind = Some(agent_message::Kind::StreamData(StreamData {
                id: agent.asked().await.id,
                end: true,
                error: Some("connection refused".to_owned()),
                error_code: 502,
                ..StreamData::default()
            }));
            agent.up.unbounded_send(AgentMessage { kind }).unwrap();
        });
        assert_eq!(answer, "502 connection refused");
    }
}

#[tokio::test(start_paused = true)]
async fn refusals_of_agents_reach_the_client() {
    let servers = cluster(3).await;
    let mut agent = Agent::connect(&servers[0], "n1").await;
    create_pod(&servers[0], "n1").await;
    for server in &servers {
        let (answer, ()) = tokio::join!(exec(server, "n1"), async {
            let kind = Some(agent_message::Kind::StreamData(StreamData {
                id: agent.asked().await.id,
                end: true,
                error: Some("not running".to_owned()),
                error_code: 400,
                ..StreamData::default()
            }));
            agent.up.unbounded_send(AgentMessage { kind }).unwrap();
        });
        assert_eq!(answer, "400 not running");
    }

    // A session that ends does not leave the client waiting.
    let (answer, ()) = tokio::join!(exec(&servers[0], "n1"), async {
        agent.asked().await;
        agent.up.close_channel();
    });
    assert_eq!(answer, "503 the agent of node \"n1\" is not connected");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_asked_node_accepts_a_tunnel_and_tunnels_are_bounded() {
    let server = server().await;
    let hub = &server.parts.hub;
    let mut agent = Agent::connect(&server, "n1").await;
    let _other = Agent::connect(&server, "n2").await;
    create_pod(&server, "n1").await;
    let request = TunnelRequest {
        node_name: "n1".to_owned(),
        holder: "team".to_owned(),
        ..TunnelRequest::default()
    };
    let accept = |identity: &AgentIdentity, accept: &TunnelAccept| {
        hub.accept_tunnel(identity, accept, futures::stream::pending().boxed())
    };
    let not_a_node = AgentIdentity {
        organizations: vec!["system:masters".to_owned()],
        ..identity("n1")
    };
    let mut open = Vec::new();
    for _ in 0..512 {
        let (tunnel, to_agent) = tokio::join!(hub.tunnel(request.clone()), async {
            let asked = agent.asked().await;
            let stale = TunnelAccept { epoch: 1, ..asked };
            assert!(accept(&identity("n2"), &asked).is_none());
            assert!(accept(&not_a_node, &asked).is_none());
            assert!(accept(&identity("n1"), &stale).is_none());
            let to_agent = accept(&identity("n1"), &asked).unwrap();
            assert!(accept(&identity("n1"), &asked).is_none());
            to_agent
        });
        open.push((tunnel.unwrap(), to_agent));
    }
    let refused = hub.tunnel(request.clone()).await.err().unwrap();
    assert_eq!(
        (refused.code, &*refused.message),
        (
            429,
            "\"team\" already has its share of the exec, attach, port-forward and proxy streams on this server"
        )
    );
    for (holder, pool) in [
        ("other", TunnelPool::Streams),
        ("team", TunnelPool::Webhooks),
        ("team", TunnelPool::Aggregation),
    ] {
        let request = TunnelRequest {
            holder: holder.to_owned(),
            pool: pool.into(),
            ..request.clone()
        };
        let (tunnel, _) = tokio::join!(hub.tunnel(request), async {
            accept(&identity("n1"), &agent.asked().await)
        });
        assert!(tunnel.is_ok(), "{holder} {pool:?}");
    }
}

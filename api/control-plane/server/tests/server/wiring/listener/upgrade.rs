//! An upgraded connection, and the agent's calls behind it, outlive every timeout.

use super::fixture::{ADMIN, Server, is_closed_within, limits};
use super::{Limits, PATIENCE, SHORT};
use agent_protocol::proto::agents_client::AgentsClient;
use agent_protocol::proto::{
    AgentMessage, Hello, TunnelAccept, TunnelFrame, agent_message, server_message, tunnel_frame,
};
use futures::channel::mpsc::unbounded;
use futures::{StreamExt, stream};
use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::{sleep, timeout};
use tonic::transport::Channel;

const PODS: &str = "/api/v1/namespaces/default/pods";
const UPGRADE: &str = "Connection: Upgrade\r\nUpgrade: SPDY/3.1\r\n\r\n";

/// Opens node `a`'s session. Its first tunnel switches protocols and then echoes.
async fn start_echoing_agent(channel: Channel) {
    let mut client = AgentsClient::new(channel);
    let hello = agent_message::Kind::Hello(Hello {
        node_name: "a".to_owned(),
        node: b"{}".to_vec(),
        ..Hello::default()
    });
    let heartbeats = stream::repeat(()).then(|()| async {
        sleep(2 * SHORT).await;
        agent_message::Kind::Heartbeat(Default::default())
    });
    let up = stream::iter([hello]).chain(heartbeats);
    let up = up.map(|kind| AgentMessage { kind: Some(kind) });
    let mut down = client.session(up.boxed()).await.unwrap().into_inner();
    let welcome = down.message().await.unwrap().unwrap().kind;
    let Some(server_message::Kind::Welcome(welcome)) = welcome else {
        panic!("no Welcome: {welcome:?}");
    };
    tokio::spawn(async move {
        let id = loop {
            let message = down.message().await.unwrap().unwrap().kind;
            if let Some(server_message::Kind::StreamOpen(open)) = message {
                break open.id;
            }
        };
        let (sender, frames) = unbounded();
        let send = |kind| sender.unbounded_send(TunnelFrame { kind: Some(kind) });
        let epoch = welcome.epoch;
        send(tunnel_frame::Kind::Accept(TunnelAccept { epoch, id })).unwrap();
        let mut incoming = client.tunnel(frames).await.unwrap().into_inner();
        let mut switch = Some(format!("HTTP/1.1 101 Switching Protocols\r\n{UPGRADE}"));
        while let Ok(Some(frame)) = incoming.message().await {
            if let Some(tunnel_frame::Kind::Data(data)) = frame.kind {
                let answer = switch.take().map_or(data, Into::into);
                send(tunnel_frame::Kind::Data(answer)).unwrap();
            }
        }
    });
}

#[tokio::test(flavor = "multi_thread")]
async fn an_upgraded_connection_is_never_idle_and_keeps_its_slot() {
    let server = Server::start(Limits {
        users: 1,
        first_request_timeout: 2 * SHORT,
        idle_timeout: SHORT,
        header_timeout: 2 * SHORT,
        close_timeout: SHORT,
        body_timeout: SHORT,
        ..limits()
    })
    .await;
    let pod = json!({"metadata": {"name": "p"}, "spec": {"nodeName": "a", "containers": [{"name": "c", "image": "i"}]}});
    assert_eq!(server.post(ADMIN, PODS, pod).await.0, 201);
    start_echoing_agent(server.channel("system:node:a", "system:nodes").await).await;

    let mut client = server.tls(ADMIN).await;
    let request = format!("POST {PODS}/p/portforward HTTP/1.1\r\nHost: a\r\n{UPGRADE}");
    client.write_all(request.as_bytes()).await.unwrap();
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") {
        head.push(timeout(PATIENCE, client.read_u8()).await.unwrap().unwrap());
    }
    let head = String::from_utf8(head).unwrap();
    assert!(head.starts_with("HTTP/1.1 101"), "{head}");

    sleep(8 * SHORT).await;
    client.write_u8(7).await.unwrap();
    let echoed = timeout(PATIENCE, client.read_u8()).await.unwrap();
    assert_eq!(echoed.unwrap(), 7);

    let _next = server.tls(ADMIN).await;
    assert!(is_closed_within(&mut client, PATIENCE).await);
}

//! WebSocket clients other than kubectl, as the Python and JavaScript libraries are.

use std::net::TcpStream;
use std::time::Duration;

use serde_json::Value;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::tungstenite::{self, Message, WebSocket};

use super::connect;
use crate::harness::cluster::Cluster;
use crate::harness::wait;

const V4: &str = "v4.channel.k8s.io";

fn open(port: u16, subresource: &str, protocol: &str) -> WebSocket<TcpStream> {
    let url = format!("ws://127.0.0.1:{port}/api/v1/namespaces/default/pods/web/{subresource}");
    let mut request = url.into_client_request().unwrap();
    let headers = request.headers_mut();
    headers.insert("sec-websocket-protocol", protocol.parse().unwrap());
    tungstenite::client(request, connect(port)).unwrap().0
}

fn shell(script: &str) -> String {
    let script: String = url::form_urlencoded::byte_serialize(script.as_bytes()).collect();
    format!("exec?container=web&stdin=1&stdout=1&stderr=1&command=sh&command=-c&command={script}")
}

/// Reads into the channels' buffers until `done`.
fn read(socket: &mut WebSocket<TcpStream>, done: impl Fn(&[Vec<u8>; 4]) -> bool) -> [Vec<u8>; 4] {
    let mut channels = <[Vec<u8>; 4]>::default();
    while !done(&channels) {
        if let Message::Binary(message) = socket.read().unwrap() {
            channels[usize::from(message[0])].extend_from_slice(&message[1..]);
        }
    }
    channels
}

pub fn check_v4(port: u16) {
    let script = "read -r line; echo \"out $line\"; echo err >&2; exit 3";
    let mut exec = open(port, &shell(script), V4);
    exec.send(Message::binary(&b"\0hello\n"[..])).unwrap();
    let [_, stdout, stderr, status] = read(&mut exec, |channels| !channels[3].is_empty());
    assert_eq!(
        (&stdout[..], &stderr[..]),
        (&b"out hello\n"[..], &b"err\n"[..])
    );
    let status: Value = serde_json::from_slice(&status).unwrap();
    assert_eq!(status["details"]["causes"][0]["message"], "3", "{status}");

    // Each channel of a port-forward begins with its port.
    let mut forward = open(port, "portforward?ports=7000", V4);
    forward.send(Message::binary(&b"\0ping"[..])).unwrap();
    let [data, ..] = read(&mut forward, |channels| channels[0].len() >= 6);
    assert_eq!(data, [&7000u16.to_le_bytes()[..], b"ping"].concat());
}

/// More unread streams than the HTTP/2 window of the agent's connection could hold, without the tunnels' own flow control.
pub fn check_stalled_clients(cluster: &Cluster, ports: &[u16]) {
    const CLIENTS: usize = 12;
    let endless = shell("while head -c 262144 /dev/zero; do echo >> /tmp/progress; done");
    let ports = ports.iter().cycle().take(CLIENTS);
    let stalled = ports.map(|port| open(*port, &endless, "v5.channel.k8s.io"));
    let mut stalled: Vec<_> = stalled.collect();
    let progress = || {
        cluster.kubectl(&[
            "exec",
            "web",
            "-c",
            "web",
            "--",
            "wc",
            "-c",
            "/tmp/progress",
        ])
    };
    wait::until("the commands to block on their output", 120, || {
        std::thread::sleep(Duration::from_millis(500));
        let before = progress();
        std::thread::sleep(Duration::from_secs(1));
        (progress() == before).then_some(()).ok_or(before)
    });
    // Logs travel on the session itself.
    cluster.kubectl(&["logs", "web", "-c", "echo"]);
    for socket in &mut stalled[..3] {
        read(socket, |channels| channels[1].len() > 32 << 20);
    }
}

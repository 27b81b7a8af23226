//! A real server on a loopback port, with small limits and short timeouts.

mod drain;
pub(crate) mod fixture;
mod upgrade;

use fixture::{ADMIN, Server, Who, is_closed_within, limits};
use http::Request;
use http_body_util::BodyExt;
use raft_grpc::TonicNetwork;
use seams::{Network, NetworkError, Peer, RefusalCode};
use serde_json::{Value, json};
use server::listener::Limits;
use std::time::Duration;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

const SHORT: Duration = Duration::from_millis(500);
const PATIENCE: Duration = Duration::from_secs(10);
const AGENT: Who = Some(("system:node:a", "system:nodes"));
const MAPS: &str = "/api/v1/namespaces/default/configmaps";
/// The HTTP/2 preface and an empty SETTINGS frame.
const H2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

#[tokio::test(flavor = "multi_thread")]
async fn silent_connections_are_closed_and_watches_are_not() {
    let server = Server::start(Limits {
        handshake_timeout: 4 * SHORT,
        first_request_timeout: 2 * SHORT,
        idle_timeout: 2 * SHORT,
        header_timeout: 2 * SHORT,
        close_timeout: SHORT,
        body_timeout: SHORT,
        ..limits()
    })
    .await;
    let watch = format!("{MAPS}?watch=1&fieldSelector=metadata.name=late");
    let mut watching = server.http2(ADMIN).await;
    let mut watch = watching.open(Request::get(watch), "").await.into_body();

    let mut bare = TcpStream::connect(server.address).await.unwrap();
    let mut silent = Vec::new();
    for (who, sent) in [
        (None, &b""[..]),
        (ADMIN, b""),
        (None, b"PRI * HT"),
        (None, H2_PREFACE),
        (None, b"GET /livez HTTP/1.1\r\n"),
        (None, b"GET /livez HTTP/1.1\r\nhost: a\r\n\r\n"),
    ] {
        let mut stream = server.tls(who).await;
        stream.write_all(sent).await.unwrap();
        stream.flush().await.unwrap();
        silent.push(stream);
    }
    let mut idle = server.http2(ADMIN).await;
    assert_eq!(idle.send(Request::get("/livez"), "").await.0, 200);

    // Bodies that never arrive.
    let mut slow = server.http2(ADMIN).await;
    let api = slow.stall(&format!("{MAPS}?timeout=500ms")).await;
    assert_eq!(api.status(), 504);
    for (who, path) in [
        (ADMIN, "/reckon.log.v1.Log/Put"),
        (None, "/reckon.agent.v1.Agents/WatchCluster"),
    ] {
        let grpc = server.http2(who).await.stall(path).await;
        let message = grpc.headers()["grpc-message"].to_str().unwrap();
        assert!(message.contains("arrive"), "{path}: {message}");
    }

    assert!(is_closed_within(&mut bare, PATIENCE).await);
    for (row, stream) in silent.iter_mut().enumerate() {
        assert!(is_closed_within(stream, PATIENCE).await, "row {row}");
    }
    timeout(PATIENCE, idle.closed).await.unwrap().unwrap();

    sleep(4 * SHORT).await;
    let late = json!({"metadata": {"name": "late"}});
    assert_eq!(server.post(ADMIN, MAPS, late).await.0, 201);
    let frame = timeout(PATIENCE, watch.frame()).await.unwrap();
    let event = frame.unwrap().unwrap().into_data().unwrap();
    assert!(event.starts_with(br#"{"type":"ADDED""#));
    // The watch's connection has not been told to go away either.
    assert_eq!(watching.send(Request::get("/livez"), "").await.0, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn anonymous_clients_cannot_use_up_the_slots_of_others() {
    const SLOTS: usize = 4;
    let server = Server::start(Limits {
        handshakes: SLOTS,
        anonymous: SLOTS,
        users: SLOTS,
        agents: SLOTS,
        peers: SLOTS,
        ..limits()
    })
    .await;
    let callers = [ADMIN, AGENT, Some(("server-1", "system:reckon:servers"))];
    let mut established = Vec::new();
    for who in callers {
        let mut client = server.http2(who).await;
        assert_eq!(client.send(Request::get("/livez"), "").await.0, 200);
        established.push(client);
    }
    let (mut anonymous, mut pending) = (Vec::new(), Vec::new());
    for _ in 0..5 * SLOTS {
        let mut client = server.http2(None).await;
        assert_eq!(client.send(Request::get("/livez"), "").await.0, 200);
        anonymous.push(client);
    }
    for _ in 0..5 * SLOTS {
        pending.push(TcpStream::connect(server.address).await.unwrap());
    }

    for client in anonymous.drain(..4 * SLOTS) {
        timeout(PATIENCE, client.closed).await.unwrap().unwrap();
    }
    for stream in &mut pending[..4 * SLOTS] {
        assert!(is_closed_within(stream, PATIENCE).await);
    }
    assert!(!is_closed_within(pending.last_mut().unwrap(), SHORT).await);
    for who in callers.into_iter().chain([None]) {
        established.push(server.http2(who).await);
    }
    for client in &mut established {
        assert_eq!(client.send(Request::get("/livez"), "").await.0, 200);
    }

    let large = json!({"token": "x".repeat(40_000)});
    let (code, refusal) = server.post(None, "/reckon/v1/join", large).await;
    let message = refusal["message"].as_str().unwrap();
    assert!(code == 400 && message.contains("too large"), "{refusal}");
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_handshakes_and_unfit_peers_are_logged_once() {
    let log = tempfile::NamedTempFile::new().unwrap();
    let writer = std::sync::Arc::new(log.reopen().unwrap());
    let subscriber = tracing_subscriber::fmt().with_ansi(false);
    subscriber.with_writer(writer).init();
    let server = Server::start(limits()).await;
    let mut remotes = Vec::new();
    for _ in 0..3 {
        let mut plain = TcpStream::connect(server.address).await.unwrap();
        remotes.push(format!("remote={} ", plain.local_addr().unwrap()));
        plain.write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
        assert!(is_closed_within(&mut plain, PATIENCE).await);
        let path = "/reckon.peer.v1.Peer/level";
        server
            .post(Some(("stranger", "dev")), path, json!({}))
            .await;
    }
    let log = std::fs::read_to_string(log.path()).unwrap();
    let lines =
        |text: &str| -> Vec<&str> { log.lines().filter(|line| line.contains(text)).collect() };
    let first = lines(&remotes[0]);
    let expected = format!(
        "failed TLS handshake {}error=received corrupt message",
        remotes[0]
    );
    assert!(first.len() == 1 && first[0].contains(&expected), "{log}");
    assert!(lines(&remotes[1]).is_empty() && lines(&remotes[2]).is_empty());
    let peers = lines(r#"common_name="stranger" organizations=["dev"]"#);
    assert!(
        peers.len() == 1 && peers[0].contains("lacks O=system:reckon:servers"),
        "{log}"
    );
}

async fn call(from: &TonicNetwork, to: &Peer, method: &'static str) -> Result<(), RefusalCode> {
    // Calls fail while the server closes a connection whose identity has changed.
    for _ in 0..20 {
        match from.call(to, method, Default::default(), PATIENCE).await {
            Ok(_) => return Ok(()),
            Err(NetworkError::Refused { code, .. }) => return Err(code),
            Err(_) => sleep(SHORT).await,
        }
    }
    panic!("{method} got no answer");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_servers_certificate_has_no_powers_even_if_its_name_is_reused() {
    use nodes::{METHOD_LOGS, METHOD_SESSION_LIVENESS, METHOD_TUNNEL};
    use replica::log_version::METHOD_LOG_VERSION;
    use replica::{METHOD_PROPOSE_ONCE, METHOD_REPLICATION_STATUS, METHOD_TRANSFER_LEADERSHIP};

    let server = Server::start(limits()).await;
    let to = Peer {
        id: 1,
        name: "server-1".to_owned(),
        address: server.address.to_string(),
    };
    let join = async || TonicNetwork::new(server.join("server-2").await);
    let first = join().await;
    assert_eq!(call(&first, &to, METHOD_LOG_VERSION).await, Ok(()));

    let removal = "/reckon/v1/members/server-2/remove";
    assert_eq!(server.post(ADMIN, removal, json!({})).await.0, 200);
    sleep(SHORT).await;
    for method in [
        METHOD_PROPOSE_ONCE,
        METHOD_SESSION_LIVENESS,
        METHOD_TRANSFER_LEADERSHIP,
        METHOD_LOG_VERSION,
        "a-later-method",
    ] {
        let answer = call(&first, &to, method).await;
        assert_eq!(answer, Err(RefusalCode::Forbidden), "{method}");
    }
    let logs = first.stream(&to, METHOD_LOGS, Default::default(), PATIENCE);
    let Err(NetworkError::Refused { message, .. }) = logs.await else {
        panic!("a removed server read logs");
    };
    assert_eq!(message, "server-2 is not a member of this cluster");
    let nothing = Box::pin(futures::stream::empty());
    let tunnel = first.duplex(&to, METHOD_TUNNEL, nothing, PATIENCE).await;
    let Err(NetworkError::Refused { code, .. }) = tunnel else {
        panic!("a removed server opened a tunnel");
    };
    assert_eq!(code, RefusalCode::Forbidden);
    assert_eq!(call(&first, &to, METHOD_REPLICATION_STATUS).await, Ok(()));

    let second = join().await;
    sleep(2 * SHORT).await;
    assert_eq!(call(&second, &to, METHOD_LOG_VERSION).await, Ok(()));
    let answer = call(&first, &to, METHOD_LOG_VERSION).await;
    assert_eq!(answer, Err(RefusalCode::Forbidden));

    // No server's certificate is good for the Kubernetes API or the plain log.
    let mut client = server
        .http2(Some(("server-2", "system:reckon:servers")))
        .await;
    for path in ["/api/v1/secrets", "/reckon/v1/events", "/reckon/v1/members"] {
        let (code, answer): (_, Value) = client.send(Request::get(path), "").await;
        assert_eq!(code, 403, "{path}: {answer}");
    }
    for method in ["Put", "Get", "Delete"] {
        let request = Request::post(format!("/reckon.log.v1.Log/{method}"));
        let answer = client.open(request, "\0\0\0\0\0").await;
        assert_eq!(answer.headers()["grpc-status"], "7", "{method}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn only_known_clients_may_send_a_long_url() {
    let server = Server::start(limits()).await;
    let path = format!("/version?padding={}", "a".repeat(17 << 10));
    for (who, expected) in [(ADMIN, 200), (None, 431)] {
        let mut client = server.http2(who).await;
        assert_eq!(client.send(Request::get(&path), "").await.0, expected);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_post_keeps_its_http_1_connection() {
    let server = Server::start(limits()).await;
    let mut stream = server.tls(Some(("nobody", "none"))).await;
    let head = "POST /api/v1/namespaces HTTP/1.1\r\nHost: a\r\nContent-Type: application/json\r\nContent-Length: 2\r\n";
    for last in ["", "", "Connection: close\r\n"] {
        stream
            .write_all(format!("{head}{last}\r\n").as_bytes())
            .await
            .unwrap();
        // The body arrives after the refusal is decided.
        tokio::time::sleep(Duration::from_millis(100)).await;
        stream.write_all(b"{}").await.unwrap();
    }
    let mut answers = String::new();
    tokio::io::AsyncReadExt::read_to_string(&mut stream, &mut answers)
        .await
        .unwrap();
    assert_eq!(answers.matches("HTTP/1.1 403").count(), 3, "{answers}");
}

//! The proxy subresources of pods and services.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;

use rustls_pki_types::PrivateKeyDer;
use sha2::{Digest, Sha256};

use super::{Kubectl, connect, noise};
use crate::harness::wait;

const NAMESPACE: &str = "/api/v1/namespaces/default";

/// The whole answer to an HTTP/1.0 request.
pub fn exchange(port: u16, request: &str, body: &[u8]) -> String {
    let mut stream = connect(port);
    let length = body.len();
    let head = format!("{request} HTTP/1.0\r\nHost: localhost\r\nContent-Length: {length}\r\n\r\n");
    stream.write_all(&[head.as_bytes(), body].concat()).unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).unwrap();
    answer
}

fn read_head(stream: &mut impl Read) -> String {
    let (mut head, mut byte) = (String::new(), [0]);
    while !head.ends_with("\r\n\r\n") {
        stream.read_exact(&mut byte).unwrap();
        head.push(byte[0].into());
    }
    head
}

/// The connection, if the pod has agreed to echo; else the answer's head.
fn upgrade(port: u16) -> Result<TcpStream, String> {
    let mut stream = connect(port);
    let headers = "Host: localhost\r\nConnection: Upgrade\r\nUpgrade: echo";
    let request =
        format!("GET {NAMESPACE}/services/web:mirror/proxy/ HTTP/1.1\r\n{headers}\r\n\r\n");
    stream.write_all(request.as_bytes()).unwrap();
    let head = read_head(&mut stream);
    head.starts_with("HTTP/1.1 101")
        .then_some(stream)
        .ok_or(head)
}

/// `port` is that of a `kubectl proxy` to the same server.
pub fn check(kubectl: &Kubectl, port: u16) {
    let get = |path: &str| exchange(port, &format!("GET {NAMESPACE}/{path}"), &[]);
    for target in [
        "pods/web",
        "pods/web:8080",
        "pods/http:web:http",
        "services/web:80",
        "services/http:web:ui",
    ] {
        let answer = get(&format!("{target}/proxy/version"));
        assert!(
            answer.trim_end().ends_with("\r\n\r\nv1"),
            "{target}: {answer}"
        );
    }
    let location = |path: &str| format!("Location: {NAMESPACE}/pods/web/proxy/{path}\r\n");
    for (path, code, line) in [
        (
            "pods/web/proxy/missing",
            "404",
            "Content-Type: text/html".to_owned(),
        ),
        ("pods/web/proxy?a=1", "301", location("?a=1")),
        ("pods/web/proxy/folder", "302", location("folder/")),
    ] {
        let answer = get(path);
        assert!(
            answer[9..].starts_with(code) && answer.contains(&line),
            "{answer}"
        );
    }

    let path = format!("{NAMESPACE}/pods/web:mirror/proxy/a%2Fb/?x=1&y=%20&timeout=soon");
    let credentials = ["--token=secret", "--as=jane", "--as-group=system:masters"];
    let seen = kubectl.succeed(&[&credentials[..], &["get", "--raw", &path]].concat());
    assert!(seen.starts_with("GET /a"), "{seen}");
    assert!(seen.contains("x-forwarded-proto: https"), "{seen}");
    assert!(
        !seen.contains("secret") && !seen.contains("impersonate"),
        "{seen}"
    );

    // Larger than the API's limit for a body.
    let body = noise(4 << 20);
    let seen = exchange(port, &format!("PUT {path}"), &body);
    assert!(
        seen.contains("\r\n\r\nPUT /a%2Fb/?x=1&y=%20&timeout=soon HTTP/1.1\n"),
        "{seen}"
    );
    assert!(seen.contains(&hex::encode(Sha256::digest(&body))), "{seen}");

    let (mut echo, mut echoed) = (upgrade(port).unwrap(), [0; 4]);
    echo.write_all(b"ping").unwrap();
    echo.read_exact(&mut echoed).unwrap();
    assert_eq!(&echoed, b"ping");

    check_https(kubectl);
}

/// The image has no TLS server, so this process listens at the address of a pod on the host's network.
fn check_https(kubectl: &Kubectl) {
    let address = kubectl.succeed(&["get", "pod", "host", "-o", "jsonpath={.status.podIP}"]);
    let listener = TcpListener::bind((address.as_str(), 0)).unwrap();
    let port = listener.local_addr().unwrap().port();
    let identity = rcgen::generate_simple_self_signed(["pod.test".to_owned()]).unwrap();
    let key = PrivateKeyDer::Pkcs8(identity.signing_key.serialize_der().into());
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = rustls::ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![identity.cert.der().clone()], key)
        .unwrap();
    let serving = std::thread::spawn(move || {
        let connection = rustls::ServerConnection::new(Arc::new(config)).unwrap();
        let mut stream = rustls::StreamOwned::new(connection, listener.accept().unwrap().0);
        let head = read_head(&mut stream);
        let answer = b"HTTP/1.1 200 OK\r\nContent-Length: 8\r\n\r\nover TLS";
        stream.write_all(answer).unwrap();
        head
    });
    let path = format!("{NAMESPACE}/pods/https:host:{port}/proxy/secure");
    assert_eq!(kubectl.succeed(&["get", "--raw", &path]), "over TLS");
    assert!(serving.join().unwrap().starts_with("GET /secure HTTP/1.1"));
}

/// A node takes 256 streams, and takes them again once they were closed.
pub fn check_node_limit(ports: &[u16]) {
    let admitted = |port: &u16| wait::until("room for a stream", 30, || upgrade(*port));
    let open: Vec<TcpStream> = ports.iter().cycle().take(256).map(admitted).collect();
    let refusal = upgrade(ports[0]).unwrap_err();
    assert!(refusal.starts_with("HTTP/1.1 429"), "{refusal}");
    drop(open);
    let reopened: Vec<TcpStream> = ports.iter().cycle().take(256).map(admitted).collect();
    drop(reopened);
    admitted(&ports[0]);
}

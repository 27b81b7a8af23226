//! Servers reach outside services through `HTTPS_PROXY`, and each other, Services and `NO_PROXY`'s hosts without it.

use std::collections::BTreeSet;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::{fs, thread};

use base64::{Engine, engine::general_purpose::STANDARD};
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use serde_json::json;

use crate::harness::cluster::{Cluster, Options, said_by};
use crate::harness::wait;

/// The address of the test's network namespace.
const OWN_ADDRESS: &str = "192.0.2.1";

type Targets = Arc<Mutex<BTreeSet<String>>>;

fn read_head(stream: impl Read) -> String {
    let lines = BufReader::new(stream).lines().map_while(Result::ok);
    Vec::from_iter(lines.take_while(|line| !line.is_empty())).join("\n")
}

/// Plays both the proxy and the service, which refuses each request with a text that says how it arrived.
fn serve(mut stream: TcpStream, tls: Arc<ServerConfig>, proxied: &Targets) -> io::Result<()> {
    let (mut first, mut way) = ([0], "came directly");
    stream.peek(&mut first)?;
    if first == *b"C" {
        let head = read_head(&stream);
        assert!(head.contains(&STANDARD.encode("me:secret")), "{head}");
        proxied
            .lock()
            .unwrap()
            .extend(head.split(' ').nth(1).map(str::to_owned));
        stream.write_all(b"HTTP/1.1 200 OK\r\n\r\n")?;
        way = "came by proxy";
    }
    let mut stream = StreamOwned::new(ServerConnection::new(tls).unwrap(), stream);
    read_head(&mut stream);
    let length = way.len();
    write!(
        stream,
        "HTTP/1.1 403 Forbidden\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{way}"
    )?;
    io::copy(&mut stream, &mut io::sink()).map(drop)
}

/// Returns the port and the certificate.
fn start_peer(proxied: Targets) -> (u16, String) {
    let names = [
        "hook.test",
        "issuer.test",
        "hook.default.svc",
        OWN_ADDRESS,
        "127.0.0.1",
    ];
    let identity = rcgen::generate_simple_self_signed(names.map(str::to_owned)).unwrap();
    let tls =
        ServerConfig::builder_with_provider(rustls::crypto::aws_lc_rs::default_provider().into())
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(
                vec![identity.cert.der().clone()],
                identity.signing_key.serialize_der().try_into().unwrap(),
            );
    let (tls, listener) = (
        Arc::new(tls.unwrap()),
        TcpListener::bind("0.0.0.0:0").unwrap(),
    );
    let port = listener.local_addr().unwrap().port();
    thread::spawn(move || {
        for stream in listener.incoming().flatten() {
            let (tls, proxied) = (tls.clone(), proxied.clone());
            thread::spawn(move || serve(stream, tls, &proxied));
        }
    });
    (port, identity.cert.pem())
}

#[test]
#[ignore = "system"]
fn only_calls_that_leave_the_cluster_use_the_proxy() {
    let proxied = Targets::default();
    let (port, certificate) = start_peer(proxied.clone());
    let oidc = tempfile::NamedTempFile::new().unwrap();
    let issuer = json!({"url": "https://issuer.test", "audiences": ["a"], "certificateAuthority": certificate});
    let jwt =
        json!({"issuer": issuer, "claimMappings": {"username": {"claim": "sub", "prefix": ""}}});
    let file = json!({"apiVersion": "apiserver.config.k8s.io/v1", "kind": "AuthenticationConfiguration", "jwt": [jwt]});
    fs::write(&oidc, file.to_string()).unwrap();
    let mut cluster = Cluster::prepare(Options {
        agents: 0,
        simulated_nodes: 1,
        flags: &[
            "--servers=1",
            "--authentication-config",
            oidc.path().to_str().unwrap(),
        ],
    });
    let proxy = format!("http://me:secret@127.0.0.1:{port}");
    cluster.environment(&[("HTTPS_PROXY", &proxy), ("NO_PROXY", "other.test")]);
    cluster.up();
    let slice = json!({
        "apiVersion": "discovery.k8s.io/v1", "kind": "EndpointSlice", "addressType": "IPv4",
        "metadata": {"name": "hook", "labels": {"kubernetes.io/service-name": "hook"}},
        "ports": [{"name": "", "port": port}], "endpoints": [{"addresses": [OWN_ADDRESS]}],
    });
    cluster.apply(&slice.to_string());
    cluster.apply(
        "apiVersion: v1\nkind: Service\nmetadata: {name: hook}\nspec: {ports: [{port: 443}]}",
    );

    let check = |cluster: &Cluster, mut address: serde_json::Value, expected| {
        address["caBundle"] = STANDARD.encode(&certificate).into();
        let configuration = json!({
            "apiVersion": "admissionregistration.k8s.io/v1", "kind": "ValidatingWebhookConfiguration", "metadata": {"name": "hook"},
            "webhooks": [{
                "name": "hook.example.com", "sideEffects": "None", "admissionReviewVersions": ["v1"], "clientConfig": address,
                "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["namespaces"]}],
            }],
        });
        cluster.apply(&configuration.to_string());
        let refusal = said_by(&cluster.kubectl_with(&["create", "namespace", "a"], ""));
        assert!(refusal.contains(expected), "{address}: {refusal}");
    };
    let url = |host: &str| json!({"url": format!("https://{host}:{port}/check")});
    check(&cluster, url("hook.test"), "came by proxy");
    check(&cluster, url(OWN_ADDRESS), "came by proxy");
    check(&cluster, url("127.0.0.1"), "came directly");
    check(
        &cluster,
        json!({"service": {"namespace": "default", "name": "hook"}}),
        "came directly",
    );
    let expected = BTreeSet::from([
        format!("hook.test:{port}"),
        format!("{OWN_ADDRESS}:{port}"),
        "issuer.test:443".to_owned(),
    ]);
    wait::until("exactly the outside hosts to be proxied", 10, || {
        let found = proxied.lock().unwrap().clone();
        (found == expected).then_some(()).ok_or(found)
    });

    cluster.stop();
    cluster.environment(&[("NO_PROXY", "192.0.2.0/24")]);
    cluster.up();
    check(&cluster, url(OWN_ADDRESS), "came directly");
    cluster.stop();
}

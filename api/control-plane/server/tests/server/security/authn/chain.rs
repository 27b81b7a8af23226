//! Client certificates, anonymous requests and the front proxy.

use super::fixture::{
    CREDENTIAL_ID, await_answer, ca, configuration, file, flag, get, grant, send, start, whoami,
};
use crate::wiring::listener::fixture::{ADMIN, Client, Server, issue, limits};
use aws_lc_rs::digest::{SHA256, digest};
use http::Request;
use rcgen::{CertificateParams, DnType, KeyPair};
use serde_json::{Value, json};
use server::config::{Config, SettingsSource};

const INFO: &str = "/api/v1/namespaces/kube-public/configmaps/cluster-info";

#[tokio::test(flavor = "multi_thread")]
async fn no_binding_opens_more_paths_to_anonymous_requests() {
    let anonymous = json!({"enabled": true, "conditions": [{"path": INFO}]});
    let config = file(configuration(json!({"anonymous": anonymous})));
    let server = start(vec![flag("authentication-config", &config)]);
    let server = server.await.unwrap();
    let mut client = server.http2(None).await;
    assert_eq!(get(&mut client, INFO, &[]).await.0, 403);
    let everything = json!([
        {"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"]},
        {"verbs": ["*"], "nonResourceURLs": ["*"]},
    ]);
    grant(&server, "system:anonymous", everything).await;
    for (path, header, expected) in [
        ("/version", None, 200),
        ("/readyz/ping", None, 200),
        ("/reckon/v1/ca", None, 200),
        (INFO, None, 404),
        (&format!("/at/1{INFO}"), None, 403),
        ("/apis", None, 403),
        ("/metrics", None, 403),
        ("/versions", None, 403),
        ("/api/v1/secrets", None, 403),
        ("/reckon/v1/events", None, 403),
        ("/api/v1/secrets", Some(("x-remote-user", "admin")), 403),
        ("/version", Some(("impersonate-user", "admin")), 403),
        ("/version", Some(("authorization", "Bearer nonsense")), 401),
    ] {
        let (code, answer) = get(&mut client, path, header.as_slice()).await;
        assert_eq!(code, expected, "{path} {header:?}: {answer}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn without_anonymous_access_only_joining_needs_no_credentials() {
    let config = file(configuration(json!({"anonymous": {"enabled": false}})));
    let server = start(vec![flag("authentication-config", &config)]);
    let server = server.await.unwrap();
    let mut client = server.http2(None).await;
    for (path, expected) in [("/livez", 401), ("/apis", 401), ("/reckon/v1/ca", 200)] {
        assert_eq!(get(&mut client, path, &[]).await.0, expected, "{path}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn certificates_name_a_user_or_a_front_proxy_and_never_both() {
    let proxy_ca = ca("proxy");
    let ca_file = file(proxy_ca.pem());
    let server = start(vec![
        flag("requestheader-client-ca-file", &ca_file),
        "--requestheader-allowed-names=proxy".into(),
        "--requestheader-username-headers=X-User".into(),
        "--requestheader-uid-headers=X-Uid".into(),
        "--requestheader-group-headers=X-Group".into(),
        "--requestheader-extra-headers-prefix=X-Extra-".into(),
    ]);
    let server = server.await.unwrap();
    let connect = async |pair| Client::on(server.tls_showing(Some(&pair)).await.unwrap()).await;
    let headers = [
        ("x-user", "bob"),
        ("x-uid", "7"),
        ("x-group", "a"),
        ("x-group", "b"),
        ("x-extra-a.io%2fscope", "all"),
    ];

    let (mut params, key) = (
        CertificateParams::default(),
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
    );
    params.distinguished_name.push(DnType::CommonName, "proxy");
    let uid = DnType::CustomDnType(vec![1, 3, 6, 1, 4, 1, 57683, 2]);
    params.distinguished_name.push(uid, "u-1");
    let certificate = params.signed_by(&key, &server.authority).unwrap();
    let hash = digest(&SHA256, certificate.der());
    let hex: String = hash
        .as_ref()
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect();
    let extra = json!({CREDENTIAL_ID: [format!("X509SHA256={hex}")]});
    assert_eq!(
        whoami(&mut connect((certificate, key)).await, &headers).await,
        Ok(
            json!({"username": "proxy", "uid": "u-1", "groups": ["system:authenticated"], "extra": extra})
        )
    );

    let mut proxy = connect(issue(&proxy_ca, "proxy", "system:masters")).await;
    assert_eq!(
        whoami(&mut proxy, &headers).await,
        Ok(
            json!({"username": "bob", "uid": "7", "groups": ["a", "b", "system:authenticated"], "extra": {"a.io/scope": ["all"]}})
        )
    );
    assert_eq!(whoami(&mut proxy, &[]).await, Err(401));
    // Larger than what an anonymous client may send.
    let large = json!({"metadata": {"name": "large"}, "data": {"k": "x".repeat(100_000)}});
    let as_admin = [("x-user", "root"), ("x-group", "system:masters")];
    let line = "POST /api/v1/namespaces/default/configmaps";
    assert_eq!(send(&mut proxy, line, &as_admin, large).await.0, 201);

    for (name, organization, path) in [
        ("admin", "system:masters", "/reckon.log.v1.Log/Get"),
        (
            "system:node:a",
            "system:nodes",
            "/reckon.agent.v1.Agents/WatchCluster",
        ),
        (
            "server-1",
            "system:reckon:servers",
            "/reckon.peer.v1.Peer/level",
        ),
    ] {
        let mut client = connect(issue(&proxy_ca, name, organization)).await;
        assert_eq!(whoami(&mut client, &headers).await, Err(401), "{name}");
        let mut statuses = Vec::new();
        for mut client in [client, server.http2(None).await] {
            let answer = client.open(Request::post(path), "\0\0\0\0\0").await;
            statuses.push(answer.headers()["grpc-status"].clone());
        }
        assert!(
            statuses[0] == statuses[1] && statuses[0] != "0",
            "{name}: {statuses:?}"
        );
    }

    let path = "/api/v1/namespaces/kube-system/configmaps/extension-apiserver-authentication";
    let found = |code, _: &Value| code == 200;
    let data = await_answer(&mut server.http2(ADMIN).await, path, &found).await["data"].take();
    assert_eq!(data["client-ca-file"], server.authority.pem());
    assert_eq!(
        data["requestheader-allowed-names"],
        r#"["front-proxy-client","proxy"]"#
    );
    let proxy_cas = data["requestheader-client-ca-file"].as_str().unwrap();
    assert!(proxy_cas.contains(&proxy_ca.pem()), "{proxy_cas}");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unsafe_or_invalid_configuration_stops_the_start() {
    let same_ca = |config: &mut Config| {
        let flag = format!("--requestheader-client-ca-file={}", config.ca.display());
        config.settings = SettingsSource::of_arguments([flag]);
    };
    let error = Server::start_with(limits(), &same_ca).await.err().unwrap();
    assert!(
        error.ends_with("ca.crt: the front proxy's CA must not be the cluster's CA"),
        "{error}"
    );

    let config = file(configuration(
        json!({"jwt": [{"issuer": {"url": "id.example"}}]}),
    ));
    let server = start(vec![flag("authentication-config", &config)]);
    let expected = format!(
        "--authentication-config {}: jwt[0].issuer.url: must be an https URL",
        config.path().display()
    );
    assert_eq!(server.await.err(), Some(expected));
}

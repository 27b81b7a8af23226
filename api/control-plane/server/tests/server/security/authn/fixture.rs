//! CAs, mock HTTPS services, and requests with chosen headers.

use crate::wiring::listener::fixture::{ADMIN, Client, Server, limits};
use apiserver::response::Body;
use bytes::Bytes;
use futures::future::BoxFuture;
use http::{Request, Response};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustls::server::WebPkiClientVerifier;
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::{Value, json};
use server::config::{Config, SettingsSource};
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tempfile::NamedTempFile;
use tokio::net::TcpListener;

pub type Ca = CertifiedIssuer<'static, KeyPair>;
pub type Headers<'a> = &'a [(&'a str, &'a str)];
pub type Handler =
    Arc<dyn Fn(Request<Incoming>) -> BoxFuture<'static, Response<Body>> + Send + Sync>;

pub const CREDENTIAL_ID: &str = "authentication.kubernetes.io/credential-id";
const RBAC: &str = "/apis/rbac.authorization.k8s.io/v1";

pub fn ca(name: &str) -> Ca {
    let mut params = CertificateParams::default();
    params.distinguished_name.push(DnType::CommonName, name);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    CertifiedIssuer::self_signed(
        params,
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
    )
    .unwrap()
}

pub fn file(content: impl AsRef<[u8]>) -> NamedTempFile {
    let file = NamedTempFile::new().unwrap();
    std::fs::write(&file, content).unwrap();
    file
}

/// An AuthenticationConfiguration with `fields`.
pub fn configuration(mut fields: Value) -> String {
    fields["apiVersion"] = json!("apiserver.config.k8s.io/v1");
    fields["kind"] = json!("AuthenticationConfiguration");
    fields.to_string()
}

/// `--NAME=PATH`
pub fn flag(name: &str, file: &NamedTempFile) -> String {
    format!("--{name}={}", file.path().display())
}

pub async fn start(flags: Vec<String>) -> Result<Server, String> {
    let configure = |config: &mut Config| config.settings = SettingsSource::of_arguments(&flags);
    Server::start_with(limits(), &configure).await
}

/// Serves HTTPS as `name` on a loopback port. With `client_cas`, which is PEM, a client needs a certificate of one of them.
pub async fn mock(ca: &Ca, name: &str, client_cas: Option<&str>, handler: Handler) -> u16 {
    let (params, key) = (
        CertificateParams::new([name.to_owned()]),
        KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
    );
    let certificate = params.unwrap().signed_by(&key, ca).unwrap();
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let verifier = client_cas.map_or_else(WebPkiClientVerifier::no_client_auth, |pem| {
        let mut roots = rustls::RootCertStore::empty();
        roots.add_parsable_certificates(CertificateDer::pem_slice_iter(pem.as_bytes()).flatten());
        let builder = WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone());
        builder.build().unwrap()
    });
    let config = rustls::ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_client_cert_verifier(verifier)
        .with_single_cert(
            vec![certificate.der().clone()],
            PrivateKeyDer::Pkcs8(key.serialize_der().into()),
        );
    let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config.unwrap()));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let (accepting, handler) = (acceptor.accept(stream), handler.clone());
            tokio::spawn(async move {
                let Ok(stream) = accepting.await else { return };
                let service = service_fn(|request| {
                    let answering = handler(request);
                    async { Ok::<_, Infallible>(answering.await) }
                });
                let http = hyper::server::conn::http1::Builder::new();
                let serving = http.serve_connection(TokioIo::new(stream), service);
                drop(serving.with_upgrades().await);
            });
        }
    });
    port
}

pub fn answer(code: u16, body: &Value) -> Response<Body> {
    let body = Full::new(Bytes::from(body.to_string()));
    let body = body.map_err(|never| match never {}).boxed_unsync();
    Response::builder().status(code).body(body).unwrap()
}

pub async fn body_of(request: Request<Incoming>) -> Value {
    let body = request.into_body().collect().await.unwrap().to_bytes();
    serde_json::from_slice(&body).unwrap_or_default()
}

/// `line` is the method and the path.
pub fn send<'a>(
    client: &'a mut Client,
    line: &'a str,
    headers: Headers<'a>,
    body: Value,
) -> BoxFuture<'a, (u16, Value)> {
    Box::pin(async move {
        let (method, path) = line.split_once(' ').unwrap();
        let content_type = match method {
            "PATCH" => "application/merge-patch+json",
            _ => "application/json",
        };
        let mut request = Request::builder().method(method).uri(path);
        for (name, value) in [("content-type", content_type)].iter().chain(headers) {
            request = request.header(*name, *value);
        }
        let body = if body.is_null() {
            String::new()
        } else {
            body.to_string()
        };
        client.send(request, &body).await
    })
}

pub async fn get(client: &mut Client, path: &str, headers: Headers<'_>) -> (u16, Value) {
    send(client, &format!("GET {path}"), headers, Value::Null).await
}

/// The user that the server sees, or the status of its refusal.
pub async fn whoami(client: &mut Client, headers: Headers<'_>) -> Result<Value, u16> {
    let review = json!({"apiVersion": "authentication.k8s.io/v1", "kind": "SelfSubjectReview"});
    let line = "POST /apis/authentication.k8s.io/v1/selfsubjectreviews";
    match send(client, line, headers, review).await {
        (201, mut review) => Ok(review["status"]["userInfo"].take()),
        (code, _) => Err(code),
    }
}

pub async fn whoami_with(client: &mut Client, token: &str) -> Result<Value, u16> {
    whoami(client, &[("authorization", &format!("Bearer {token}"))]).await
}

pub async fn create(server: &Server, path: &str, object: Value) {
    let (code, answer) = server.post(ADMIN, path, object).await;
    assert_eq!(code, 201, "{answer}");
}

/// Gives a user `rules` in all namespaces.
pub async fn grant(server: &Server, user: &str, rules: Value) {
    let metadata = json!({"name": format!("test:{user}")});
    let role = json!({"metadata": metadata, "rules": rules});
    create(server, &format!("{RBAC}/clusterroles"), role).await;
    let binding = json!({
        "metadata": metadata,
        "roleRef": {"apiGroup": "rbac.authorization.k8s.io", "kind": "ClusterRole", "name": metadata["name"]},
        "subjects": [{"kind": "User", "name": user}],
    });
    create(server, &format!("{RBAC}/clusterrolebindings"), binding).await;
}

/// The first answer to a GET for which `holds` is true.
pub async fn await_answer(
    client: &mut Client,
    path: &str,
    holds: &(dyn Fn(u16, &Value) -> bool + Sync),
) -> Value {
    let mut last = (0, Value::Null);
    for _ in 0..300 {
        last = get(client, path, &[]).await;
        if holds(last.0, &last.1) {
            return last.1;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    panic!("{path}: {last:?}");
}

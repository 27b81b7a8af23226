//! The outside services that settings name, as one HTTPS server on the workstation: an OIDC issuer, and a webhook without an opinion.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::thread;
use std::time::UNIX_EPOCH;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use rcgen::{
    BasicConstraints, Certificate, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair,
    SigningKey,
};
use rustls::{ServerConfig, ServerConnection, StreamOwned};
use rustls_pki_types::PrivateKeyDer;
use serde_json::{Value, json};
use x509_parser::prelude::FromDer;
use x509_parser::public_key::RSAPublicKey;

use crate::harness::hosts::WORKSTATION;

/// The audience of the issuer's tokens.
pub const CLIENT_ID: &str = "console";
/// The name of the file for [`Services::kubeconfig`].
pub const WEBHOOK_FILE: &str = "webhook.kubeconfig";

type Authority = CertifiedIssuer<'static, KeyPair>;

pub struct Services {
    /// The issuer's.
    pub url: String,
    authority: Authority,
    token_key: KeyPair,
}

impl Services {
    /// The hosts' link must exist.
    pub fn start() -> Self {
        let listener = TcpListener::bind((WORKSTATION, 0)).unwrap();
        let url = format!("https://{}", listener.local_addr().unwrap());

        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, "ca");
        let authority = Authority::self_signed(params, new_key()).unwrap();
        let tls = Arc::new(tls_config(&authority));

        let token_key = KeyPair::generate_for(&rcgen::PKCS_RSA_SHA256).unwrap();
        let answers = json!({
            "/.well-known/openid-configuration": {"issuer": url, "jwks_uri": format!("{url}/keys")},
            "/keys": {"keys": [web_key(&token_key)]},
            "/webhook": {"status": {"authenticated": false, "allowed": false}},
        });
        thread::spawn(move || {
            for stream in listener.incoming().map_while(Result::ok) {
                let (tls, answers) = (tls.clone(), answers.clone());
                thread::spawn(move || serve(stream, tls, &answers));
            }
        });

        Self {
            url,
            authority,
            token_key,
        }
    }

    pub fn ca_pem(&self) -> String {
        self.authority.pem()
    }

    /// A certificate of that CA and its key, in PEM.
    pub fn client_certificate(&self, name: &str) -> (String, String) {
        let (certificate, key) = issue(&self.authority, name);
        (certificate.pem(), key.serialize_pem())
    }

    /// For any kind of webhook.
    pub fn kubeconfig(&self) -> String {
        let cluster = json!({
            "server": format!("{}/webhook", self.url), "certificate-authority-data": STANDARD.encode(self.ca_pem()),
        });
        let config = json!({
            "apiVersion": "v1", "kind": "Config", "current-context": "webhook",
            "clusters": [{"name": "webhook", "cluster": cluster}],
            "users": [{"name": "server", "user": {"token": "sample"}}],
            "contexts": [{"name": "webhook", "context": {"cluster": "webhook", "user": "server"}}],
        });
        config.to_string()
    }

    /// It is valid for an hour.
    pub fn id_token(&self, subject: &str) -> String {
        let expires = UNIX_EPOCH.elapsed().unwrap().as_secs() + 3_600;
        let claims = json!({"iss": self.url, "aud": CLIENT_ID, "sub": subject, "exp": expires});
        let parts = [json!({"alg": "RS256"}), claims];
        let signed = parts
            .map(|it| URL_SAFE_NO_PAD.encode(it.to_string()))
            .join(".");

        let signature = self.token_key.sign(signed.as_bytes()).unwrap();
        format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature))
    }
}

fn new_key() -> KeyPair {
    KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap()
}

fn issue(authority: &Authority, name: &str) -> (Certificate, KeyPair) {
    let mut params = CertificateParams::new([name.to_owned()]).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    let key = new_key();
    (params.signed_by(&key, authority).unwrap(), key)
}

fn tls_config(authority: &Authority) -> ServerConfig {
    let (certificate, key) = issue(authority, &WORKSTATION.to_string());
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(
            vec![certificate.der().clone()],
            PrivateKeyDer::Pkcs8(key.serialize_der().into()),
        )
        .unwrap()
}

/// RFC 7518, section 6.3.1, whose numbers have no leading zero.
fn web_key(key: &KeyPair) -> Value {
    let (_, public) = RSAPublicKey::from_der(key.public_key_raw()).unwrap();
    let modulus = public.modulus.strip_prefix(&[0]).unwrap_or(public.modulus);
    json!({"kty": "RSA", "n": URL_SAFE_NO_PAD.encode(modulus), "e": URL_SAFE_NO_PAD.encode(public.exponent)})
}

/// Answers one request. `answers` has the bodies by path.
fn serve(stream: TcpStream, tls: Arc<ServerConfig>, answers: &Value) -> io::Result<()> {
    let connection = ServerConnection::new(tls).unwrap();
    let mut stream = BufReader::new(StreamOwned::new(connection, stream));
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") && stream.read_line(&mut head)? > 0 {}

    let mut lines = head.lines();
    let length = lines.find_map(|line| line.strip_prefix("content-length: "));
    let mut request = vec![0; length.map_or(0, |it| it.parse().unwrap())];
    stream.read_exact(&mut request)?;

    let path = head.split([' ', '?']).nth(1).unwrap_or_default();
    let body = answers[path].to_string();
    let answer = format!(
        "HTTP/1.1 200 OK\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );
    stream.get_mut().write_all(answer.as_bytes())?;
    stream.get_mut().flush()
}

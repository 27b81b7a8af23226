//! A conversion webhook in the test's own process. v1's `spec.hostPort` is `spec.host` and `spec.port` in v2.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rcgen::{BasicConstraints, CertificateParams, IsCa, Issuer, KeyPair};
use rustls_pki_types::PrivateKeyDer;
use serde_json::{Value, json};

#[derive(Clone, Copy, Default, PartialEq)]
pub enum Behaviour {
    #[default]
    Convert,
    Refuse,
    Rename,
    Flood,
    /// Answers once the behaviour is another.
    Hang,
}

#[derive(Default)]
struct State {
    behaviour: Behaviour,
    reviews: Vec<Value>,
}

pub struct WebhookServer {
    pub port: u16,
    /// Base64, as a definition has it.
    pub ca_bundle: String,
    state: Arc<Mutex<State>>,
}

impl WebhookServer {
    /// Listens on `address` with a certificate for `name`. `is_self_signed`: it serves its CA's own certificate.
    pub fn start(address: &str, name: &str, is_self_signed: bool) -> Self {
        let listener = TcpListener::bind((address, 0)).unwrap();
        let port = listener.local_addr().unwrap().port();
        let leaf = CertificateParams::new([name.to_owned()]).unwrap();
        let (mut ca, ca_key) = (
            leaf.clone(),
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap(),
        );
        ca.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        ca.distinguished_name
            .push(rcgen::DnType::CommonName, "webhook CA");
        let root = ca.self_signed(&ca_key).unwrap();
        let ca_bundle = STANDARD.encode(root.pem());
        let (certificate, key) = if is_self_signed {
            (root, ca_key)
        } else {
            let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
            (leaf.signed_by(&key, &Issuer::new(ca, ca_key)).unwrap(), key)
        };
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let config = rustls::ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(
                vec![certificate.der().clone()],
                PrivateKeyDer::Pkcs8(key.serialize_der().into()),
            );
        let (config, state) = (Arc::new(config.unwrap()), Arc::<Mutex<State>>::default());
        let shared = state.clone();
        std::thread::spawn(move || {
            for stream in listener.incoming().map_while(Result::ok) {
                let (config, state) = (config.clone(), shared.clone());
                std::thread::spawn(move || serve(stream, config, &state));
            }
        });
        Self {
            port,
            ca_bundle,
            state,
        }
    }

    pub fn behave(&self, behaviour: Behaviour) {
        self.state.lock().unwrap().behaviour = behaviour;
    }

    /// The requests since the last call.
    pub fn take_reviews(&self) -> Vec<Value> {
        std::mem::take(&mut self.state.lock().unwrap().reviews)
    }
}

fn serve(
    stream: TcpStream,
    config: Arc<rustls::ServerConfig>,
    state: &Mutex<State>,
) -> std::io::Result<()> {
    let connection = rustls::ServerConnection::new(config).unwrap();
    let mut stream = BufReader::new(rustls::StreamOwned::new(connection, stream));
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") && stream.read_line(&mut head)? > 0 {}
    assert!(head.starts_with("POST /convert "), "{head}");
    let length = head
        .lines()
        .find_map(|line| line.strip_prefix("content-length: "));
    let mut body = vec![0; length.unwrap().parse().unwrap()];
    stream.read_exact(&mut body)?;
    let review: Value = serde_json::from_slice(&body)?;
    state.lock().unwrap().reviews.push(review.clone());
    let behaviour = || state.lock().unwrap().behaviour;
    while behaviour() == Behaviour::Hang {
        std::thread::sleep(std::time::Duration::from_millis(20));
    }
    let mut answer = convert(&review);
    let mut padding = String::new();
    match behaviour() {
        Behaviour::Convert | Behaviour::Hang => {}
        Behaviour::Refuse => {
            answer["response"]["result"] = json!({"status": "Failure", "message": "not today"})
        }
        Behaviour::Rename => {
            answer["response"]["convertedObjects"][0]["metadata"]["name"] = json!("other")
        }
        Behaviour::Flood => padding = " ".repeat(33 << 20),
    }
    let answer = format!("{answer}{padding}");
    let head = format!(
        "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n",
        answer.len()
    );
    stream.get_mut().write_all((head + &answer).as_bytes())?;
    stream.get_mut().flush()
}

fn convert(review: &Value) -> Value {
    let request = &review["request"];
    let mut objects = request["objects"].clone();
    for object in objects.as_array_mut().unwrap() {
        object["apiVersion"] = request["desiredAPIVersion"].clone();
        // The source's fields are left in, for the server to prune.
        let spec = object["spec"].clone();
        if let Some((host, port)) = spec["hostPort"]
            .as_str()
            .and_then(|both| both.split_once(':'))
        {
            object["spec"]["host"] = json!(host);
            object["spec"]["port"] = json!(port);
        } else if let (Some(host), Some(port)) = (spec["host"].as_str(), spec["port"].as_str()) {
            object["spec"]["hostPort"] = json!(format!("{host}:{port}"));
        }
    }
    let response = json!({"uid": request["uid"], "result": {"status": "Success"}, "convertedObjects": objects});
    json!({"apiVersion": review["apiVersion"], "kind": "ConversionReview", "response": response})
}

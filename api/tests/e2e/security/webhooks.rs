//! An admission webhook that runs in a pod, behind a Service. The pod runs this test's own program, with the host's libraries.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use rustls_pki_types::pem::PemObject;
use rustls_pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::{Value, json};

use crate::harness::cluster::{Cluster, Options, said_by};
use crate::harness::image;

const TEST: &str = "security::webhooks::a_webhook_in_a_pod_injects_a_sidecar";
/// Set in the pod: the webhook's certificate and key.
const PEM_VARIABLE: &str = "WEBHOOK_PEM";
pub const PORT: u16 = 8443;
const MUTATED: &str =
    "mutated by webhook inject.example.com (configuration sidecars): spec.containers[1]";

#[test]
#[ignore = "system"]
fn a_webhook_in_a_pod_injects_a_sidecar() {
    if let Ok(pem) = std::env::var(PEM_VARIABLE) {
        return serve(pem.as_bytes());
    }
    let mut cluster = Cluster::prepare(Options {
        agents: 1,
        simulated_nodes: 0,
        flags: &[],
    });
    image::provide(&cluster, "v1");
    cluster.up();
    let kubectl = |line: &str| cluster.kubectl(&Vec::from_iter(line.split(' ')));
    install(&cluster);
    cluster.apply(&image::deployment(2, "v1", ""));
    kubectl("rollout status deployment/web --timeout=90s");

    let pods = cluster.kubectl_json(&["get", "pods", "-l", "app=web"]);
    let names = [0, 1].map(|index| pods["items"][index]["metadata"]["name"].as_str().unwrap());
    for name in names {
        let user = kubectl(&format!("exec {name} -c sidecar -- sh -c set"));
        assert!(
            user.contains("system:serviceaccount:kube-system:replicaset-controller"),
            "{user}"
        );
    }
    let pod = format!("pod/{}", names[0]);
    for command in ["why", "history"] {
        let text = said_by(&cluster.reckon(&[command, &pod]));
        assert!(text.contains(MUTATED), "{text}");
    }
    assert_eq!(
        cluster.reckon_json(&["why", &pod])["chain"][0]["mutations"][0]["name"],
        "inject.example.com"
    );

    // Every server reaches it, also those that do not hold the node's session, and keeps its connection.
    for server in 1..=3 {
        let connections = [(); 2].map(|()| {
            let pod = json!({"metadata": {"name": "p"}, "spec": {"containers": [{"name": "c", "image": "i"}]}});
            let path = "/api/v1/namespaces/default/pods?dryRun=All";
            let answer = cluster.api(server).send(http::Method::POST, path, "application/json", pod.to_string().into_bytes(), 30);
            let answer = answer.unwrap();
            assert_eq!(answer.code, 201, "{answer:?}");
            answer.body["spec"]["containers"][1]["env"][1]["value"].as_str().unwrap().to_owned()
        });
        assert_eq!(connections[0], connections[1], "server {server}");
    }
    cluster.stop();
}

/// The webhook denies a pod named `denied`, and gives every other pod of the namespace `default` a sidecar.
pub fn install(cluster: &Cluster) {
    let identity = rcgen::generate_simple_self_signed(["inject.hooks.svc".to_owned()]).unwrap();
    let (certificate, key) = (identity.cert.pem(), identity.signing_key.serialize_pem());
    let program = std::env::current_exe().unwrap();
    let host = [program.to_str().unwrap(), "/lib", "/lib64", "/usr/lib"];
    let host = Vec::from_iter(
        host.into_iter()
            .filter(|path| std::path::Path::new(path).exists())
            .enumerate(),
    );
    let volumes = host
        .iter()
        .map(|(index, path)| json!({"name": format!("v{index}"), "hostPath": {"path": path}}));
    let mounts = host.iter().map(
        |(index, path)| json!({"name": format!("v{index}"), "mountPath": path, "readOnly": true}),
    );
    let container = json!({
        "name": "webhook", "image": image::reference("v1"), "command": [program, "--exact", TEST, "--ignored", "--nocapture"],
        "env": [{"name": PEM_VARIABLE, "value": format!("{certificate}{key}")}], "volumeMounts": Vec::from_iter(mounts),
        "readinessProbe": {"tcpSocket": {"port": PORT}, "periodSeconds": 1},
    });
    let metadata = json!({"name": "inject", "namespace": "hooks", "labels": {"app": "inject"}});
    let pod = json!({"terminationGracePeriodSeconds": 0, "containers": [container], "volumes": Vec::from_iter(volumes)});
    let service =
        json!({"selector": metadata["labels"], "ports": [{"port": 443, "targetPort": PORT}]});
    cluster.kubectl(&["create", "namespace", "hooks"]);
    for (kind, spec) in [("Pod", pod), ("Service", service)] {
        cluster.apply(
            &json!({"apiVersion": "v1", "kind": kind, "metadata": metadata, "spec": spec})
                .to_string(),
        );
    }
    cluster.kubectl(&[
        "wait",
        "-n",
        "hooks",
        "pod/inject",
        "--for=condition=Ready",
        "--timeout=90s",
    ]);
    let webhook = json!({
        "name": "inject.example.com", "sideEffects": "None", "admissionReviewVersions": ["v1"],
        "clientConfig": {"service": {"namespace": "hooks", "name": "inject", "path": "/inject"}, "caBundle": STANDARD.encode(certificate)},
        "namespaceSelector": {"matchLabels": {"kubernetes.io/metadata.name": "default"}},
        "rules": [{"apiGroups": [""], "apiVersions": ["v1"], "operations": ["CREATE"], "resources": ["pods"]}],
    });
    let configuration = json!({
        "apiVersion": "admissionregistration.k8s.io/v1", "kind": "MutatingWebhookConfiguration", "metadata": {"name": "sidecars"},
        "webhooks": [webhook],
    });
    cluster.apply(&configuration.to_string());
}

/// Never returns.
pub fn serve(pem: &[u8]) {
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let config = rustls::ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(
            vec![CertificateDer::from_pem_slice(pem).unwrap()],
            PrivateKeyDer::from_pem_slice(pem).unwrap(),
        );
    let (config, listener) = (
        Arc::new(config.unwrap()),
        TcpListener::bind(("0.0.0.0", PORT)).unwrap(),
    );
    for (number, stream) in listener.incoming().map_while(Result::ok).enumerate() {
        let config = config.clone();
        std::thread::spawn(move || serve_connection(stream, config, number));
    }
}

/// The sidecar's environment has the user who asked, and the number of the connection.
fn serve_connection(
    stream: TcpStream,
    config: Arc<rustls::ServerConfig>,
    number: usize,
) -> std::io::Result<()> {
    let connection = rustls::ServerConnection::new(config).unwrap();
    let mut stream = BufReader::new(rustls::StreamOwned::new(connection, stream));
    loop {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            if stream.read_line(&mut head)? == 0 {
                return Ok(());
            }
        }
        assert!(head.starts_with("POST /inject?timeout=10s "), "{head}");
        let length = head
            .lines()
            .find_map(|line| line.strip_prefix("content-length: "));
        let mut body = vec![0; length.unwrap().parse().unwrap()];
        stream.read_exact(&mut body)?;
        let request = serde_json::from_slice::<Value>(&body)?["request"].take();
        let env = json!([{"name": "ASKED_BY", "value": request["userInfo"]["username"]}, {"name": "CONNECTION", "value": number.to_string()}]);
        let sidecar = json!({"name": "sidecar", "image": image::reference("v1"), "command": ["sleep", "1000"], "env": env});
        let patch =
            json!([{"op": "add", "path": "/spec/containers/-", "value": sidecar}]).to_string();
        let response = json!({"uid": request["uid"], "allowed": request["name"] != "denied", "patchType": "JSONPatch", "patch": STANDARD.encode(patch)});
        let answer = json!({"apiVersion": "admission.k8s.io/v1", "kind": "AdmissionReview", "response": response}).to_string();
        write!(
            stream.get_mut(),
            "HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{answer}",
            answer.len()
        )?;
        stream.get_mut().flush()?;
    }
}

//! What the team sends, and the answers that it must get.

use std::net::{Ipv4Addr, TcpStream};
use std::path::PathBuf;

use http::Method;
use serde_json::{Value, json};
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::tungstenite::{self, HandshakeError, WebSocket};

use super::kubectl;
use crate::harness::api::Api;
use crate::harness::cluster::{Cluster, free_ports, said_by};
use crate::harness::process::Process;
use crate::harness::{image, wait};
use crate::limits::field;

const JSON: &str = "application/json";
const PODS: &str = "/api/v1/namespaces/team/pods";
/// Copies of each costly request that are in flight together.
const PARALLEL: usize = 4;

pub struct Team<'a> {
    cluster: &'a Cluster,
    kubeconfig: PathBuf,
}

/// Idle port-forwards, and the `kubectl proxy` through which they go.
pub type Forwards = (Vec<WebSocket<TcpStream>>, Process);

/// Allows two ports in two protocols from `blocks` addresses that are not adjacent.
pub fn policy(blocks: u32) -> Value {
    let from = (0..blocks).map(
        |n| json!({"ipBlock": {"cidr": format!("{}/32", Ipv4Addr::from(0xc612_0000 + 2 * n))}}),
    );
    let ports = [80, 443]
        .map(|port| ["TCP", "UDP"].map(|protocol| json!({"port": port, "protocol": protocol})))
        .concat();
    let spec =
        json!({"podSelector": {}, "ingress": [{"from": Vec::from_iter(from), "ports": ports}]});
    object("networking.k8s.io/v1", "NetworkPolicy", "blocks", spec)
}

fn object(api_version: &str, kind: &str, name: &str, spec: Value) -> Value {
    json!({"apiVersion": api_version, "kind": kind, "metadata": {"name": name}, "spec": spec})
}

fn pod(name: &str, env_from: Value) -> Value {
    let container = json!({"name": "c", "image": image::reference("v1"), "command": ["httpd", "-f", "-p", "8080"], "envFrom": env_from});
    object(
        "v1",
        "Pod",
        name,
        json!({"terminationGracePeriodSeconds": 0, "containers": [container]}),
    )
}

/// A workload that wants 500 pods of 400 kB.
fn workload(api_version: &str, kind: &str) -> Value {
    let labels = json!({"kind": kind});
    let container = json!({"name": "c", "image": "none.invalid/a", "imagePullPolicy": "Never", "args": vec!["a"; 100_000]});
    let restart = if kind.ends_with("Job") {
        "Never"
    } else {
        "Always"
    };
    let template = json!({"metadata": {"labels": labels}, "spec": {"containers": [container], "restartPolicy": restart}});
    let selector = json!({"matchLabels": labels});
    let spec = match kind {
        "Job" => json!({"parallelism": 500, "template": template}),
        "CronJob" => {
            json!({"schedule": "* * * * *", "concurrencyPolicy": "Forbid", "jobTemplate": {"spec": {"parallelism": 500, "template": template}}})
        }
        "DaemonSet" => json!({"selector": selector, "template": template}),
        "ReplicationController" => json!({"replicas": 500, "template": template}),
        "StatefulSet" => {
            json!({"replicas": 500, "podManagementPolicy": "Parallel", "selector": selector, "template": template})
        }
        _ => json!({"replicas": 500, "selector": selector, "template": template}),
    };
    object(api_version, kind, &kind.to_lowercase(), spec)
}

impl<'a> Team<'a> {
    pub fn new(cluster: &'a Cluster) -> Self {
        kubectl(cluster, "create namespace team");
        kubectl(
            cluster,
            "-n team create rolebinding edit --clusterrole=edit --user=team",
        );
        // Four pods of the team's own, and five of its workloads.
        kubectl(cluster, "-n team create quota small --hard=pods=9");
        kubectl(cluster, "-n team wait --for=create serviceaccount/default");
        let team = Self {
            cluster,
            kubeconfig: cluster.path("team.kubeconfig"),
        };
        std::fs::write(
            &team.kubeconfig,
            cluster
                .reckon(&["kubeconfig", "--user=team", "--ttl=1h"])
                .stdout,
        )
        .unwrap();
        team.write("create", &policy(1));
        team.write("create", &pod("own", json!([])));
        kubectl(
            cluster,
            "-n team wait pod/own --for=condition=Ready --timeout=90s",
        );
        team
    }

    pub fn do_everything(&self) -> Forwards {
        self.set_policy(19_999);
        self.start_pods_that_multiply_data();
        self.create_large_workloads();
        self.send_costly_requests();
        self.hold_port_forwards()
    }

    pub fn set_policy(&self, blocks: u32) {
        self.write("replace", &policy(blocks));
    }

    fn write(&self, verb: &str, object: &Value) {
        let arguments = [
            "--kubeconfig",
            self.kubeconfig.to_str().unwrap(),
            "-n=team",
            verb,
            "-f=-",
        ];
        let output = self.cluster.kubectl_with(&arguments, &object.to_string());
        assert!(
            output.status.success(),
            "{}: {}",
            object["kind"],
            said_by(&output)
        );
    }

    fn wait_for(&self, query: &str, expected: &str) -> String {
        wait::until(&format!("{query} to show {expected:?}"), 240, || {
            let text = kubectl(self.cluster, &format!("-n team get {query}"));
            std::thread::sleep(std::time::Duration::from_millis(500));
            if text.contains(expected) {
                Ok(text)
            } else {
                Err(text)
            }
        })
    }

    fn start_pods_that_multiply_data(&self) {
        self.write("create", &json!({"apiVersion": "v1", "kind": "ConfigMap", "metadata": {"name": "large"}, "data": {"A": "x".repeat(1_000_000)}}));
        let copies = (0..2_500)
            .map(|n| json!({"prefix": format!("P{n}"), "configMapRef": {"name": "large"}}));
        self.write("create", &pod("copies", copies.collect()));
        self.wait_for("pod/copies -o=jsonpath={.status}", "exceeds the 2 MiB");

        let mut files = pod("files", json!([]));
        let items =
            Value::from_iter((0..2_500).map(|n| json!({"key": "A", "path": n.to_string()})));
        files["spec"]["volumes"] =
            json!([{"name": "v", "configMap": {"name": "large", "items": items}}]);
        files["spec"]["containers"][0]["volumeMounts"] = json!([{"name": "v", "mountPath": "/v"}]);
        self.write("create", &files);
        self.wait_for("events", "exceed 64 MiB");

        self.write("create", &json!({"apiVersion": "v1", "kind": "Secret", "metadata": {"name": "nul"}, "stringData": {"KEY": "hidden\0"}}));
        self.write(
            "create",
            &pod("nul", json!([{"secretRef": {"name": "nul"}}])),
        );
        assert!(
            !self
                .wait_for("pod/nul -o=jsonpath={.status}", "has a NUL byte")
                .contains("hidden")
        );
    }

    fn create_large_workloads(&self) {
        self.write("create", &workload("apps/v1", "Deployment"));
        self.wait_for("deployment/deployment -o=jsonpath={.status.replicas}", "5");
        let others = [
            ("batch/v1", "CronJob"),
            ("batch/v1", "Job"),
            ("apps/v1", "ReplicaSet"),
            ("apps/v1", "StatefulSet"),
            ("apps/v1", "DaemonSet"),
            ("v1", "ReplicationController"),
        ];
        for (api_version, kind) in others {
            self.write("create", &workload(api_version, kind));
        }
        // Each controller has built pods, which the quota refused.
        for (_, kind) in others {
            let query = "events --field-selector=reason=FailedCreate -o=custom-columns=NAME:.involvedObject.name";
            self.wait_for(query, &format!("\n{}", kind.to_lowercase()));
        }
    }

    fn send_costly_requests(&self) {
        let files = |name: &str, text: String| {
            json!({"files": [{"name": name, "text": text}]})
                .to_string()
                .into_bytes()
        };
        let aliases = format!(
            "---\na: &a {}\nb: &b [{}]\nc: [{}]\n",
            "x".repeat(1_000),
            "*a,".repeat(60),
            "*b,".repeat(100)
        );
        let containers = |count| {
            let kind = [field(1, b"v1"), field(2, b"Pod")].concat();
            let pod = [
                field(1, &field(1, b"a")),
                field(2, &field(2, b"").repeat(count)),
            ]
            .concat();
            [b"k8s\0".to_vec(), field(1, &kind), field(2, &pod)].concat()
        };
        let labels: Value = (0..50_000).map(|n| (format!("!{n}"), "!")).collect();
        let protobuf = "application/vnd.kubernetes.protobuf";
        let leader: u16 = self
            .cluster
            .leader()
            .trim_start_matches("server-")
            .parse()
            .unwrap();
        let url = format!("https://127.0.0.1:{}", self.cluster.port + leader - 1);
        for (path, content_type, body, code) in [
            (
                "/reckon/v1/apply",
                JSON,
                files("a", aliases.repeat(400)),
                413,
            ),
            (
                "/reckon/v1/apply",
                JSON,
                files(&"n".repeat(400_000), "---\na: 1\n".repeat(1_900)),
                422,
            ),
            (PODS, protobuf, containers(100_000), 400),
            (PODS, protobuf, containers(1_000_000), 400),
            (
                PODS,
                JSON,
                json!({"metadata": {"name": "a", "labels": labels}})
                    .to_string()
                    .into_bytes(),
                422,
            ),
        ] {
            let send = || {
                let answer = Api::new(&self.kubeconfig, &url)
                    .send(Method::POST, path, content_type, body.clone(), 90)
                    .unwrap();
                assert!(answer.body.to_string().len() < 3 << 20);
                assert!(
                    [code, 429].contains(&answer.code),
                    "{path}, {} bytes: {:.500}",
                    body.len(),
                    answer.body.to_string()
                );
                answer.code
            };
            let codes = std::thread::scope(|scope| {
                [(); PARALLEL]
                    .map(|()| scope.spawn(send))
                    .map(|thread| thread.join().unwrap())
            });
            assert!(codes.contains(&code), "{path}: {codes:?}");
        }
    }

    /// Opens port-forwards until one is refused.
    fn hold_port_forwards(&self) -> Forwards {
        let port = free_ports();
        let arguments = [
            "--kubeconfig",
            self.kubeconfig.to_str().unwrap(),
            "proxy",
            &format!("--port={port}"),
        ];
        let proxy = Process::spawn(
            self.cluster.kubectl_command(&arguments),
            self.cluster.path("proxy.log"),
        );
        let mut open = Vec::new();
        loop {
            let stream = wait::until("kubectl proxy", 30, || {
                TcpStream::connect(("127.0.0.1", port))
            });
            let mut request = format!("ws://127.0.0.1:{port}{PODS}/own/portforward?ports=8080")
                .into_client_request()
                .unwrap();
            request.headers_mut().insert(
                "sec-websocket-protocol",
                "v4.channel.k8s.io".parse().unwrap(),
            );
            match tungstenite::client(request, stream) {
                Ok((socket, _)) => open.push(socket),
                Err(HandshakeError::Failure(tungstenite::Error::Http(answer)))
                    if answer.status() == 429 =>
                {
                    break;
                }
                Err(error) => panic!("port-forward {}: {error:?}", open.len()),
            }
            assert!(open.len() <= 256, "a user has half of a node's streams");
        }
        assert_eq!(open.len(), 256);
        (open, proxy)
    }
}

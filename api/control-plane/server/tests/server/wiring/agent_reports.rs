//! What a session may write, and for which nodes a certificate may open one. The tests play the agents.

mod deleted_node;
mod handover;
mod kept_volumes;
mod liveness;
mod mirror_pods;
mod pod_cidrs;
mod resume;
mod snapshot_slots;
mod unreadable_secrets;
mod unsupported;
mod volume_count;

use crate::harness::webhook::{MUTATING, Mock, VALIDATING, add, deny, on, unreachable, when};
use crate::harness::{Server, deep_managed_fields, server};
use agent_protocol::proto::{
    AgentMessage, Hello, NodeStatus, PodEvent, PodGone, PodStatus, ServerMessage,
    agent_message::Kind as Up, server_message::Kind as Down,
};
use nodes::{AgentIdentity, outbound};
use serde_json::{Value, json};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::{sleep, timeout};
use tokio_stream::wrappers::UnboundedReceiverStream;

const PODS: &str = "/api/v1/namespaces/default/pods";
const PATIENCE: Duration = Duration::from_secs(20);

struct Agent {
    up: mpsc::UnboundedSender<AgentMessage>,
    down: mpsc::Receiver<ServerMessage>,
}

impl Agent {
    /// The error is the reason that the session was fenced with.
    async fn open(
        server: &Server,
        node: &str,
        simulated: bool,
        labels: Value,
    ) -> Result<Self, String> {
        let object = json!({
            "metadata": {"labels": labels}, "spec": {"podCIDR": "10.44.1.0/24"},
            "status": {"conditions": [{"type": "Ready", "status": "True"}]},
        });
        let hello = Hello {
            node_name: node.to_owned(),
            node: object.to_string().into_bytes(),
            simulated,
            reports_unassigned_pods: node != "released",
            ..Hello::default()
        };
        Self::greet(server, hello).await
    }

    async fn greet(server: &Server, hello: Hello) -> Result<Self, String> {
        let node = &hello.node_name;
        let (common_name, group) = if hello.simulated {
            ("simulator".to_owned(), "system:simulated-nodes")
        } else {
            (format!("system:node:{node}"), "system:nodes")
        };
        let identity = AgentIdentity {
            common_name,
            organizations: vec![group.to_owned()],
        };
        let ((up, inbound), (sender, down)) = (mpsc::unbounded_channel(), outbound());
        let (hub, inbound) = (server.hub().clone(), UnboundedReceiverStream::new(inbound));
        tokio::spawn(async move { hub.serve(identity, inbound, sender).await });
        let mut agent = Self { up, down };
        agent.send(Up::Hello(hello));
        let opened = agent.receive(|message| match message {
            Down::Welcome(_) => Some(Ok(())),
            Down::Fenced(fenced) => Some(Err(fenced.reason)),
            _ => None,
        });
        opened.await.map(|()| agent)
    }

    fn send(&self, kind: Up) {
        self.up.send(AgentMessage { kind: Some(kind) }).unwrap();
    }

    async fn receive<T>(&mut self, pick: impl Fn(Down) -> Option<T>) -> T {
        loop {
            let message = timeout(PATIENCE, self.down.recv()).await.unwrap();
            if let Some(picked) = message.expect("the session ended").kind.and_then(&pick) {
                return picked;
            }
        }
    }

    fn send_status(&self, pod: &Value, status: &Value) {
        let (namespace, name, uid) = identity(pod);
        self.send(Up::PodStatus(PodStatus {
            namespace,
            name,
            uid,
            status: status.to_string().into_bytes(),
            ..PodStatus::default()
        }));
    }

    fn send_gone(&self, pod: &Value) {
        let (namespace, name, uid) = identity(pod);
        self.send(Up::PodGone(PodGone {
            namespace,
            name,
            uid,
            ..PodGone::default()
        }));
    }

    fn send_event(&self, pod: &Value) {
        let (namespace, name, uid) = identity(pod);
        self.send(Up::PodEvent(PodEvent {
            namespace,
            name,
            uid,
            r#type: "Normal".to_owned(),
            reason: "Reported".to_owned(),
            ..PodEvent::default()
        }));
    }
}

fn identity(pod: &Value) -> (String, String, String) {
    let text = |field: &str| pod["metadata"][field].as_str().unwrap().to_owned();
    (text("namespace"), text("name"), text("uid"))
}

fn pod(name: &str, node: &str) -> Value {
    json!({"metadata": {"name": name}, "spec": {"nodeName": node, "containers": [{"name": "c", "image": "i"}]}})
}

async fn create_pod(server: &Server, name: &str, node: &str) -> Value {
    let (code, pod) = server.json("POST", PODS, pod(name, node)).await;
    assert_eq!(code, 201, "{pod}");
    pod
}

async fn wait_for(server: &Server, path: &str, done: impl Fn(&Value) -> bool) -> Value {
    let waiting = async {
        loop {
            match server.get(path).await {
                (_, object) if done(&object) => return object,
                _ => sleep(Duration::from_millis(20)).await,
            }
        }
    };
    timeout(PATIENCE, waiting).await.expect(path)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_agent_writes_only_its_own_pods() {
    let server = server().await;
    let agent = Agent::open(&server, "a", false, json!({})).await.unwrap();
    let _other = Agent::open(&server, "b", false, json!({})).await.unwrap();
    let own = create_pod(&server, "own", "a").await;
    let foreign = create_pod(&server, "foreign", "b").await;
    let leaving = create_pod(&server, "leaving", "b").await;
    let path = |name: &str| format!("{PODS}/{name}");
    server.json("DELETE", &path("leaving"), json!({})).await;
    let mut elsewhere = own.clone();
    elsewhere["metadata"]["namespace"] = json!("kube-system");

    agent.send_status(&foreign, &json!({"phase": "Failed"}));
    agent.send_gone(&leaving);
    agent.send_event(&foreign);
    agent.send_event(&elsewhere);
    // An external CNI plugin gives addresses outside the node's pod CIDR.
    agent.send_status(&own, &json!({"phase": "Running", "podIP": "172.20.0.5"}));
    agent.send_event(&own);

    // Reports are written in order, and events last.
    let reported = "/api/v1/events?fieldSelector=reason=Reported";
    let events = wait_for(&server, reported, |list| list["items"] != json!([])).await;
    let events = events["items"].as_array().unwrap().iter();
    let involved: Vec<_> = events.map(|event| &event["involvedObject"]).collect();
    let expected = json!({"kind": "Pod", "namespace": "default", "name": "own", "uid": own["metadata"]["uid"], "apiVersion": "v1"});
    assert_eq!(involved, [&expected]);
    let status = async |name| server.get(&path(name)).await.1["status"].clone();
    assert_eq!(status("own").await["podIP"], "172.20.0.5");
    assert_eq!(status("foreign").await["phase"], "Pending");
    assert_eq!(server.get(&path("leaving")).await.0, 200);

    server.json("DELETE", &path("own"), json!({})).await;
    agent.send_gone(&own);
    wait_for(&server, &path("own"), |answer| answer["code"] == 404).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pod_gets_its_final_phase_before_it_goes() {
    let server = server().await;
    let agent = Agent::open(&server, "a", false, json!({})).await.unwrap();
    let ((namespace, name, uid), path) = (
        identity(&create_pod(&server, "own", "a").await),
        format!("{PODS}/own"),
    );
    let (_, deleted) = server.json("DELETE", &path, json!({})).await;
    agent.send(Up::PodGone(PodGone {
        namespace,
        name,
        uid,
        status: br#"{"phase": "Failed"}"#.to_vec(),
    }));
    wait_for(&server, &path, |answer| answer["code"] == 404).await;

    let from = deleted["metadata"]["resourceVersion"].as_str().unwrap();
    let (_, events) = server
        .get(&format!(
            "{PODS}?watch=1&timeoutSeconds=1&resourceVersion={from}"
        ))
        .await;
    let last: Value =
        serde_json::from_str(events.as_str().unwrap().lines().last().unwrap()).unwrap();
    assert_eq!(
        [&last["type"], &last["object"]["status"]["phase"]],
        ["DELETED", "Failed"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn an_agents_writes_are_admitted() {
    let server = server().await;
    let by_agent = when(
        on("*", "*/*"),
        "request.userInfo.username == 'system:node:a'",
    );
    let annotate = |_: &Value| add("/metadata/annotations", json!({"admitted": "yes"}));
    let mock = Mock::install(&server, MUTATING, "mock", by_agent, annotate).await;
    let agent = Agent::open(&server, "a", false, json!({})).await.unwrap();
    agent.send_status(
        &create_pod(&server, "own", "a").await,
        &json!({"phase": "Running"}),
    );
    for path in ["/api/v1/nodes/a", &format!("{PODS}/own")] {
        wait_for(&server, path, |object| {
            object["metadata"]["annotations"]["admitted"] == "yes"
        })
        .await;
    }
    mock.called(2).await;
}

#[tokio::test(start_paused = true)]
async fn a_broken_webhook_keeps_no_agent_out_and_loses_no_report() {
    let server = server().await;
    drop(Agent::open(&server, "a", false, json!({})).await.unwrap());
    let (serving, denied) = (
        create_pod(&server, "serving", "a").await,
        create_pod(&server, "denied", "a").await,
    );
    Mock::install(
        &server,
        VALIDATING,
        "nodes",
        on("*", "nodes nodes/status"),
        unreachable,
    )
    .await;
    let one_pod = when(on("UPDATE", "pods/status"), "request.name == 'denied'");
    let denying = Mock::install(&server, VALIDATING, "pods", one_pod, deny).await;

    let labels = json!({"topology.kubernetes.io/zone": "z"});
    let agent = Agent::open(&server, "a", false, labels).await.unwrap();
    let is_running = |pod: &Value| pod["status"]["phase"] == "Running";
    agent.send_status(&denied, &json!({"phase": "Running"}));
    agent.send_status(&serving, &json!({"phase": "Running"}));
    wait_for(&server, &format!("{PODS}/serving"), is_running).await;
    denying.called(1).await;

    assert_eq!(server.json("DELETE", VALIDATING, json!({})).await.0, 200);
    wait_for(&server, &format!("{PODS}/denied"), is_running).await;
    wait_for(&server, "/api/v1/nodes/a", |node| {
        node["metadata"]["labels"]["topology.kubernetes.io/zone"] == "z"
    })
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_status_is_validated() {
    let server = server().await;
    let mut agent = Agent::open(&server, "a", false, json!({})).await.unwrap();
    let pod = create_pod(&server, "p", "a").await;
    let too_deep = json!({"x": deep_managed_fields(502)});
    for (status, expected) in [
        (json!([]), "not a JSON object"),
        (json!({"phase": 1}), "cannot unmarshal number"),
        (json!({"phase": "Fine"}), "status.phase: Unsupported value"),
        (json!({"podIP": "x"}), "status.podIP: Invalid value"),
        (json!({"podIPs": [{"ip": "x"}]}), "status.podIPs[0]"),
        (json!({"hostIPs": [{"ip": "x"}]}), "status.hostIPs"),
        (json!({"startTime": "now"}), "parsing time"),
        (too_deep, "exceeded max depth"),
    ] {
        agent.send_status(&pod, &status);
        let reason = agent.receive(|message| match message {
            Down::PodStatusRejected(rejected) => Some(rejected.reason),
            _ => None,
        });
        let reason = reason.await;
        assert!(reason.contains(expected), "{expected}: {reason}");
    }
    let status = json!({"capacity": {"cpu": "many"}})
        .to_string()
        .into_bytes();
    agent.send(Up::NodeStatus(NodeStatus { status }));
    let status =
        json!({"phase": "Running", "qosClass": "Guaranteed", "x": deep_managed_fields(500)});
    agent.send_status(&pod, &status);
    let is_running = |pod: &Value| pod["status"]["phase"] == "Running";
    let status = &wait_for(&server, &format!("{PODS}/p"), is_running).await["status"];
    assert_eq!(status["qosClass"], "BestEffort");
    assert!(status.get("x").is_none());
    let (_, node) = server.get("/api/v1/nodes/a").await;
    assert!(node["status"].get("capacity").is_none(), "{node}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_has_annotations_after_each_hello() {
    let (server, path) = (server().await, "/api/v1/nodes/a");
    for _ in 0..2 {
        let _agent = Agent::open(&server, "a", false, json!({})).await.unwrap();
        let (_, mut node) = server.get(path).await;
        assert_eq!(
            node["metadata"]["annotations"],
            json!({"node.alpha.kubernetes.io/ttl": "0"})
        );
        // As release 0.3 registered it.
        node["metadata"] = json!({"name": "a"});
        assert_eq!(server.json("PUT", path, node).await.0, 200);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_refused_label_is_left_out_and_reported() {
    let server = server().await;
    let mut labels = json!({"disk": "ssd", "node-restriction.kubernetes.io/pci": "true"});
    // At creation, and at a later Hello.
    for (count, zone) in [(1, "x"), (2, "y")] {
        labels["topology.kubernetes.io/zone"] = json!(zone);
        let opened = Agent::open(&server, "a", false, labels.clone()).await;
        opened.unwrap();
        let (_, node) = server.get("/api/v1/nodes/a").await;
        let expected = json!({"disk": "ssd", "topology.kubernetes.io/zone": zone});
        assert_eq!(node["metadata"]["labels"], expected);
        let refusals = "/api/v1/events?fieldSelector=reason=LabelRefused";
        let event = &server.get(refusals).await.1["items"][0];
        assert_eq!(event["count"], count);
        assert_eq!(
            event["message"],
            "The agent's label \"node-restriction.kubernetes.io/pci\" was not set: a node may not give itself this label under \
             kubernetes.io or k8s.io; set it with 'kubectl label node'"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_certificate_of_simulated_nodes_cannot_take_over_a_real_node() {
    let server = server().await;
    let open = async |node, simulated| Agent::open(&server, node, simulated, json!({})).await;
    let epoch = |node| server.replica().view().session(node).unwrap().epoch;
    let _real = open("w-1", false).await.unwrap();
    let before = epoch("w-1");
    let refusal = open("w-1", true).await.err().unwrap();
    assert!(refusal.contains("is not a simulated node"), "{refusal}");
    assert_eq!(epoch("w-1"), before);

    // A simulated node may reconnect, until a real node takes its name.
    for simulated in [true, true, false] {
        open("w-2", simulated).await.unwrap();
    }
    assert!(open("w-2", true).await.is_err());

    let mut held = pod("p", "w-1");
    held["metadata"]["finalizers"] = json!(["example.com/hold"]);
    assert_eq!(server.json("POST", PODS, held).await.0, 201);
    server.json("DELETE", "/api/v1/nodes/w-1", json!({})).await;
    let refusal = open("w-1", true).await.err().unwrap();
    assert!(refusal.contains("pods are still bound"), "{refusal}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deep_pod_reaches_its_agent_in_a_form_that_serde_json_reads() {
    let server = server().await;
    let mut agent = Agent::open(&server, "a", false, json!({})).await.unwrap();
    let mut deep = pod("deep", "a");
    deep["metadata"]["managedFields"] = deep_managed_fields(200);
    assert_eq!(server.json("POST", PODS, deep).await.0, 201);
    let assigned = agent.receive(|message| match message {
        Down::PodAssigned(assigned) => Some(assigned.pod),
        _ => None,
    });
    let pod: Value = serde_json::from_slice(&assigned.await).unwrap();
    assert_eq!(pod["spec"]["containers"][0]["image"], "i");
}

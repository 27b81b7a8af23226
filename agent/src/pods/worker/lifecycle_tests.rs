//! Tests hooks, probes, termination, deadlines, ephemeral containers and resizes through a worker, on a paused clock.

use serde_json::json;
use types::conditions::find;

use super::*;
use crate::proto::agent_message::Kind;
use crate::runtime::fake::FakeRuntime;
use crate::runtime::{ContainerStats, RuntimeError};

/// One pod and its worker.
struct Node {
    runtime: Arc<FakeRuntime>,
    context: Arc<NodeContext>,
    object: Value,
    handle: Handle,
    task: tokio::task::JoinHandle<()>,
    _dir: tempfile::TempDir,
}

async fn seconds(seconds: u64) {
    sleep(Duration::from_millis(seconds * 1000 + 10)).await;
}

impl Node {
    fn new(spec: Value) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let runtime = Arc::new(FakeRuntime::default());
        let context = Arc::new(NodeContext::for_tests(runtime.clone(), dir.path()));
        let metadata = json!({"name": "p", "namespace": "d", "uid": "u", "generation": 1});
        let object = json!({"metadata": metadata, "spec": spec});
        let (handle, task) = spawn(context.clone(), Pod::parse(&object).unwrap(), 1);
        Node {
            runtime,
            context,
            object,
            handle,
            task,
            _dir: dir,
        }
    }

    async fn running(spec: Value) -> Self {
        let node = Node::new(spec);
        seconds(0).await;
        assert_eq!(node.status()["phase"], "Running", "{}", node.status());
        node
    }

    fn status(&self) -> Value {
        self.context.views.lock().unwrap()["u"].status.clone()
    }

    fn container(&self) -> Value {
        self.status()["containerStatuses"][0].clone()
    }

    fn condition(&self, name: &str) -> Value {
        find(&self.status(), name).cloned().unwrap_or_default()
    }

    fn calls(&self, verbs: &[&str]) -> Vec<String> {
        let mut calls = self.runtime.calls();
        calls.retain(|call| verbs.iter().any(|verb| call.starts_with(verb)));
        calls
    }

    /// The messages of the Events with this reason since the last call.
    fn events(&self, reason: &str) -> Vec<String> {
        let sent = std::iter::from_fn(|| self.context.outbox.take());
        sent.filter_map(|message| match message.kind? {
            Kind::PodEvent(event) if event.reason == reason => Some(event.message),
            _ => None,
        })
        .collect()
    }

    async fn change(&mut self, edit: impl FnOnce(&mut Value)) {
        edit(&mut self.object);
        let generation = &mut self.object["metadata"]["generation"];
        *generation = json!(generation.as_i64().unwrap() + 1);
        self.handle.changed(Pod::parse(&self.object).unwrap(), 2);
        seconds(0).await;
    }

    async fn delete(&mut self) {
        self.change(|pod| pod["metadata"]["deletionTimestamp"] = json!("1970-01-01T00:00:00Z"))
            .await;
    }

    async fn exit(&self, name: &str, exit_code: i32) {
        self.runtime.exit(name, exit_code, self.context.now());
        self.handle.wake();
        seconds(0).await;
    }

    /// Replaces the worker, as a restart of the agent does. `edit` happens while the agent is away.
    async fn restart_agent(&mut self, edit: impl FnOnce(&mut Value)) {
        self.task.abort();
        self.object["status"] = self.status();
        edit(&mut self.object);
        (self.handle, self.task) =
            spawn(self.context.clone(), Pod::parse(&self.object).unwrap(), 3);
        seconds(0).await;
    }
}

fn exec(command: &str) -> Value {
    json!({"exec": {"command": [command]}, "periodSeconds": 1, "failureThreshold": 1})
}

/// One container `a` with these fields.
fn spec(mut container: Value) -> Value {
    container["name"] = json!("a");
    container["image"] = json!("i:1");
    json!({"containers": [container]})
}

#[tokio::test(start_paused = true)]
async fn sidecars_run_their_hooks_at_once_and_stop_last_within_one_grace_period() {
    let sidecar = |name: &str| json!({"name": name, "image": "i:1", "restartPolicy": "Always", "lifecycle": {"preStop": exec("bye")}});
    let mut spec = spec(json!({"lifecycle": {"preStop": {"sleep": {"seconds": 5}}}}));
    spec["initContainers"] = json!([sidecar("x"), sidecar("y")]);
    let mut node = Node::running(spec).await;
    node.runtime.obeys_after(12);
    node.delete().await;
    assert_eq!(
        node.calls(&["exec", "stop"]),
        ["exec y-0 bye", "exec x-0 bye"]
    );
    seconds(60).await;
    assert_eq!(
        node.calls(&["create", "stop"]),
        [
            "create x-0",
            "create y-0",
            "create a-0",
            "stop a-0 25",
            "stop y-0 13",
            "stop x-0 2"
        ]
    );
}

#[tokio::test(start_paused = true)]
async fn readiness_goes_on_while_a_pod_terminates_and_liveness_stops() {
    let probes = json!({"readinessProbe": exec("ready"), "livenessProbe": exec("live")});
    let mut node = Node::running(spec(probes)).await;
    node.runtime.obeys_after(20);
    node.delete().await;
    let liveness_probes = node.calls(&["exec a-0 live"]).len();
    seconds(3).await;
    assert_eq!(node.condition("Ready")["status"], "True");
    node.runtime.answer_exec("ready", Ok(1));
    seconds(2).await;
    assert_eq!(node.condition("Ready")["status"], "False");
    assert!(node.container()["state"]["running"].is_object());
    assert_eq!(node.calls(&["exec a-0 live"]).len(), liveness_probes);
}

#[tokio::test(start_paused = true)]
async fn only_a_failed_liveness_probe_restarts_a_container() {
    let node = Node::running(spec(json!({"livenessProbe": exec("live")}))).await;
    node.runtime
        .answer_exec("live", Err(RuntimeError::Unavailable("away".into())));
    seconds(10).await;
    assert_eq!(node.container()["restartCount"], 0);
    node.runtime.answer_exec("live", Ok(1));
    seconds(2).await;
    assert_eq!(node.calls(&["create"])[..2], ["create a-0", "create a-1"]);
}

#[tokio::test(start_paused = true)]
async fn a_failed_post_start_hook_stops_its_container() {
    let node = Node::new(spec(
        json!({"lifecycle": {"postStart": exec("hi"), "preStop": exec("bye")}}),
    ));
    node.runtime.answer_exec("hi", Ok(1));
    seconds(1).await;
    assert_eq!(
        node.calls(&["exec", "stop"]),
        ["exec a-0 hi", "exec a-0 bye", "stop a-0 30"]
    );
    assert_eq!(
        node.container()["state"]["waiting"]["reason"],
        "PostStartHookError"
    );
}

#[tokio::test(start_paused = true)]
async fn a_new_deadline_interrupts_a_hook() {
    let mut node = Node::new(spec(
        json!({"lifecycle": {"postStart": {"sleep": {"seconds": 30}}}}),
    ));
    seconds(1).await;
    node.change(|pod| pod["spec"]["activeDeadlineSeconds"] = json!(5))
        .await;
    seconds(3).await;
    assert_eq!(node.status()["phase"], "Pending");
    seconds(1).await;
    assert_eq!(node.status()["phase"], "Failed");
    assert_eq!(node.status()["reason"], "DeadlineExceeded");
    assert!(node.handle.is_terminated());
}

#[tokio::test(start_paused = true)]
async fn a_second_failure_only_shortens_the_grace_period() {
    let node = Node::running(spec(json!({}))).await;
    node.runtime.obeys_after(1_000);
    for (reason, max_grace_s) in [("First", 20), ("Second", 1)] {
        assert!(!node.handle.is_terminated());
        node.handle.fail(Failure {
            reason: reason.into(),
            max_grace_s: Some(max_grace_s),
            disruption: true,
            ..Failure::default()
        });
        seconds(2).await;
    }
    assert_eq!(node.calls(&["stop"]), ["stop a-0 20", "stop a-0 1"]);
    assert_eq!(
        node.condition("DisruptionTarget")["reason"],
        "TerminationByKubelet"
    );
    let last = node.status();
    assert_eq!(last["reason"], "First");
    node.handle.free_disk();
    seconds(1).await;
    assert_eq!(node.calls(&["remove"]), ["remove a-0", "remove sandbox-0"]);
    assert_eq!(node.status(), last);
}

#[tokio::test(start_paused = true)]
async fn a_new_agent_finishes_a_restart_of_all_containers() {
    let rule =
        json!({"action": "RestartAllContainers", "exitCodes": {"operator": "In", "values": [88]}});
    let mut spec = spec(json!({}));
    spec["restartPolicy"] = json!("Never");
    spec["initContainers"] = json!([{"name": "x", "image": "i:1", "restartPolicy": "Always", "restartPolicyRules": [rule]}]);
    let mut node = Node::running(spec).await;
    node.exit("x", 88).await;
    assert_eq!(
        node.container()["state"]["waiting"]["reason"],
        "RestartingAllContainers"
    );
    node.restart_agent(|_| {}).await;
    seconds(2).await;
    assert_eq!(
        node.calls(&["run", "create", "stop"])[3..],
        ["stop a-0 0", "create x-1", "create a-1"]
    );
    assert_eq!(node.condition("AllContainersRestarting")["status"], "False");
}

#[tokio::test(start_paused = true)]
async fn an_ephemeral_container_joins_its_target() {
    let mut node = Node::running(spec(json!({}))).await;
    let debug = json!([{"name": "e", "image": "i:1", "targetContainerName": "a"}]);
    node.change(|pod| pod["spec"]["ephemeralContainers"] = debug)
        .await;
    node.exit("e", 1).await;
    assert_eq!(
        node.calls(&["create", "pid"]),
        ["create a-0", "create e-0", "pid Target a-0"]
    );
    let status = &node.status()["ephemeralContainerStatuses"][0];
    assert_eq!(status["state"]["terminated"]["exitCode"], 1);
}

#[tokio::test(start_paused = true)]
async fn a_stop_signal_is_reported_once_the_server_takes_it() {
    let mut node = Node::running(spec(json!({"lifecycle": {"stopSignal": "SIGUSR1"}}))).await;
    assert_eq!(node.container()["stopSignal"], Value::Null);

    node.context.outbox.set_takes_stop_signals(true);
    node.change(|_| {}).await;
    assert_eq!(node.container()["stopSignal"], "SIGUSR1");

    node.context.outbox.set_takes_stop_signals(false);
    node.restart_agent(|_| {}).await;
    assert_eq!(node.container()["stopSignal"], "SIGUSR1");

    node.delete().await;
    assert_eq!(node.events("StopSignalIgnored"), [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_stop_signal_that_the_runtime_ignores_is_told_at_the_start_and_at_the_stop() {
    let mut spec = spec(json!({"lifecycle": {"stopSignal": "SIGUSR1"}}));
    spec["initContainers"] = json!([{"name": "x", "image": "i:1", "restartPolicy": "Always"}]);
    let mut node = Node::new(spec);
    node.runtime.ignore_stop_signals();
    node.context.outbox.set_takes_stop_signals(true);
    seconds(0).await;
    node.change(|_| {}).await;

    let expected = [
        "stopSignal SIGUSR1 is not applied: the container runtime does not support it, and sends the image's STOPSIGNAL, or else SIGTERM",
    ];
    assert_eq!(node.status()["phase"], "Running");
    assert_eq!(node.container()["stopSignal"], Value::Null);
    assert_eq!(node.events("StopSignalIgnored"), expected);

    node.delete().await;
    assert_eq!(node.events("StopSignalIgnored"), expected);
}

#[tokio::test(start_paused = true)]
async fn a_pod_of_an_earlier_release_keeps_running_without_its_new_fields() {
    let probe = json!({"httpGet": {"port": 80}, "initialDelaySeconds": 1000});
    let container = json!({"lifecycle": {"stopSignal": "SIGUSR1"}, "livenessProbe": probe});
    let mut node = Node::running(spec(container)).await;
    let signal = |node: &Node| {
        let pod = node.context.pod_views()[0].pod.clone();
        pod.spec.containers[0].lifecycle.stop_signal.clone()
    };

    node.restart_agent(|pod| {
        pod["spec"]["containers"][0]["livenessProbe"]["httpGet"]["protocol"] = json!("HTTP1");
    })
    .await;
    assert_eq!(signal(&node), "SIGUSR1");
    assert_eq!(node.events("FieldsIgnored"), [""; 0]);

    std::fs::remove_file(node.context.pods_dir.join("u/fields-1.38")).unwrap();
    for _ in 0..2 {
        node.restart_agent(|_| {}).await;
        node.change(|_| {}).await;
        assert_eq!(signal(&node), "");
        assert_eq!(
            node.events("FieldsIgnored"),
            [
                "An earlier release set up the pod without its fields for ContainerStopSignals; create the pod again to apply them"
            ]
        );
    }
    assert_eq!(node.calls(&["create", "stop", "update"]), ["create a-0"]);
}

fn limits(cpu: &str, memory: &str) -> Value {
    let both = json!({"cpu": cpu, "memory": memory});
    json!({"limits": both, "requests": both})
}

fn resize(cpu: &str, memory: &str) -> impl FnOnce(&mut Value) + use<> {
    let resources = limits(cpu, memory);
    move |pod: &mut Value| pod["spec"]["containers"][0]["resources"] = resources
}

#[tokio::test(start_paused = true)]
async fn a_resize_waits_for_memory_usage_to_fall_and_survives_the_agent() {
    let mut node = Node::running(spec(json!({"resources": limits("100m", "8Mi")}))).await;
    node.runtime.set_stats(vec![ContainerStats {
        id: "a-0".into(),
        pod_uid: "u".into(),
        working_set_bytes: 5 << 20,
        ..ContainerStats::default()
    }]);
    node.change(resize("200m", "4Mi")).await;
    node.restart_agent(|_| {}).await;
    let condition = node.condition("PodResizeInProgress");
    assert_eq!(condition["reason"], "Error");
    assert_eq!(condition["observedGeneration"], 2);
    assert_eq!(node.container()["resources"], limits("100m", "8Mi"));
    assert_eq!(node.container()["allocatedResources"]["cpu"], "200m");

    node.runtime.set_stats(Vec::new());
    seconds(10).await;
    assert_eq!(node.condition("PodResizeInProgress"), Value::Null);
    assert_eq!(node.container()["resources"], limits("200m", "4Mi"));
    node.restart_agent(|_| {}).await;
    node.restart_agent(resize("300m", "4Mi")).await;
    assert_eq!(
        node.calls(&["update", "stop"]),
        ["update a-0 20000 4194304", "update a-0 30000 4194304"]
    );
}

#[tokio::test(start_paused = true)]
async fn the_termination_message_is_the_end_of_its_file() {
    let mut spec = spec(json!({}));
    spec["restartPolicy"] = json!("Never");
    let node = Node::running(spec).await;
    let file = PodDirs::new(&node.context.pods_dir, "u").termination("a", 0);
    std::fs::write(file, format!("{}end", "x".repeat(100_000))).unwrap();
    node.exit("a", 1).await;
    let expected = format!("{}end", "x".repeat(4093));
    assert_eq!(node.container()["state"]["terminated"]["message"], expected);
}

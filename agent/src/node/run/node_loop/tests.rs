//! Admission, static pods and shutdown through the node loop, with the fake runtime on a paused clock.

mod continuity;
mod removed_pods;
mod saved_view;

use serde_json::json;
use tokio::sync::oneshot;
use tokio::time::sleep;

use super::*;
use crate::node::shutdown::RunningPod;
use crate::pods::static_pods::StaticPod;
use crate::proto::agent_message::Kind;
use crate::proto::mirror_pod_request::Action;
use crate::runtime::fake::FakeRuntime;

const OLD: &str = "0000000000000000000000000000000a";
const NEW: &str = "0000000000000000000000000000000b";

struct Bench {
    node: NodeLoop,
    runtime: Arc<FakeRuntime>,
    /// The last reported, by uid.
    statuses: BTreeMap<String, Value>,
    /// The names in the last report.
    unassigned: Option<Vec<String>>,
    cluster_id: &'static str,
    dir: tempfile::TempDir,
}

impl Bench {
    /// A node for so many pods.
    fn new(pods: u32) -> Self {
        Self::on(tempfile::tempdir().unwrap(), Arc::default(), pods)
    }

    fn on(dir: tempfile::TempDir, runtime: Arc<FakeRuntime>, pods: u32) -> Self {
        let context = Arc::new(NodeContext::for_tests(runtime.clone(), dir.path()));
        let machine = Machine::look("n1", Default::default(), "127.0.0.1".parse().ok(), pods);
        let (health, streams) = (Arc::new(Mutex::new(Ok(()))), mpsc::channel(1).0);
        let monitor = Monitor::new(context.clone(), "n1", Value::Null, Default::default());
        let saved = SavedPods::open(dir.path().join("view"), &context.objects);
        let mut node = NodeLoop::new(
            context,
            machine,
            health,
            Arc::default(),
            streams,
            monitor,
            saved,
        );
        node.report();
        Self {
            node,
            runtime,
            statuses: BTreeMap::new(),
            unassigned: None,
            cluster_id: "first",
            dir,
        }
    }

    fn snapshot(&mut self, pods: &[Value]) {
        let cluster_id = self.cluster_id.to_owned();
        self.node.handle(Command::Welcomed {
            is_resumed: false,
            epoch: 1,
            cluster_id,
        });
        pods.iter().for_each(|pod| self.node.assign(pod, 1));
        let uids = pods
            .iter()
            .map(|pod| text(&pod["metadata"]["uid"]).to_owned());
        self.node.handle(Command::Complete {
            uids: uids.collect(),
        });
    }

    /// Lets so many seconds pass, with a look at the runtime in each.
    async fn run(&mut self, seconds: u32) {
        for _ in 0..seconds {
            let held = self.node.context.runtime.list().await.unwrap();
            self.node.looked(Ok((held, Ok(()))));
            sleep(Duration::from_secs(1)).await;
        }
        while let Some(message) = self.node.context.outbox.take() {
            if let Some(Kind::UnassignedPods(report)) = &message.kind {
                self.unassigned = Some(report.pods.iter().map(|it| it.name.clone()).collect());
            }
            if let Some(Kind::PodStatus(report)) = message.kind {
                let status = serde_json::from_slice(&report.status).unwrap();
                self.statuses.insert(report.uid, status);
            }
        }
    }

    /// The phase and the reason.
    fn state(&self, uid: &str) -> String {
        let status = self.statuses.get(uid).unwrap_or(&Value::Null);
        let state = format!("{} {}", text(&status["phase"]), text(&status["reason"]));
        state.trim().to_owned()
    }

    fn creates(&self) -> Vec<String> {
        let calls = self.runtime.calls().into_iter();
        calls.filter(|call| call.starts_with("create")).collect()
    }

    fn manifests(&mut self, uids: &[&str]) {
        let pods = uids.iter().map(|uid| {
            let mut object = pod(uid, "");
            object["metadata"]["name"] = json!("web");
            StaticPod {
                namespace: "d".into(),
                name: "web".into(),
                uid: (*uid).into(),
                object,
            }
        });
        self.node
            .handle_local(LocalEvent::StaticPods(pods.collect()));
    }

    fn mirror_writes(&self) -> Vec<String> {
        let writes = self.node.statics.writes.borrow().clone().into_iter();
        let words = writes.map(|write| match write.action.unwrap() {
            Action::Create(_) => format!("create {}", write.name),
            Action::DeleteUid(uid) => format!("delete {uid}"),
        });
        words.collect()
    }
}

/// Its container has the pod's uid as its name.
fn pod(uid: &str, created: &str) -> Value {
    json!({
        "metadata": {"name": uid, "namespace": "d", "uid": uid, "creationTimestamp": created},
        "spec": {"containers": [{"name": uid, "image": "i:1"}]},
        "status": {"phase": "Pending"},
    })
}

#[tokio::test(start_paused = true)]
async fn earlier_pods_are_adopted_and_the_oldest_new_ones_admitted() {
    let mut bench = Bench::new(2);
    let mut adopted = pod("c", "3");
    adopted["status"]["startTime"] = json!("1970-01-01T00:00:00Z");
    adopted["spec"]["os"] = json!({"name": "windows"});
    bench.snapshot(&[pod("a", "2"), pod("b", "1"), adopted]);
    bench.run(2).await;
    let states = ["a", "b", "c"].map(|uid| bench.state(uid));
    assert_eq!(states, ["Failed OutOfpods", "Running", "Running"]);
    let message = text(&bench.statuses["a"]["message"]);
    assert!(message.starts_with("Pod was rejected: Node didn't have enough resource: pods"));
    assert!(!bench.creates().contains(&"create a-0".to_owned()));

    // The scheduler counts a pod no longer once its object is gone.
    bench.node.remove("b");
    bench.node.assign(&pod("d", "4"), 2);
    bench.run(2).await;
    assert_eq!(bench.state("d"), "Running");
}

#[tokio::test(start_paused = true)]
async fn a_critical_pod_starts_once_its_victim_has_stopped() {
    let mut bench = Bench::new(1);
    bench.runtime.obeys_after(5);
    bench.snapshot(&[pod("victim", "1")]);
    bench.run(2).await;
    let mut critical = pod("critical", "2");
    critical["spec"]["priority"] = json!(crate::resources::admission::CRITICAL_PRIORITY);
    bench.node.assign(&critical, 2);
    bench.node.assign(&pod("late", "3"), 3);
    bench.run(4).await;
    assert_eq!(bench.creates(), ["create victim-0"]);
    bench.run(4).await;
    let states = ["victim", "critical", "late"].map(|uid| bench.state(uid));
    assert_eq!(states, ["Failed Preempting", "Running", "Failed OutOfpods"]);
    let disruption = types::conditions::find(&bench.statuses["victim"], "DisruptionTarget");
    assert_eq!(disruption.unwrap()["reason"], "TerminationByKubelet");
}

#[tokio::test(start_paused = true)]
async fn a_static_pod_needs_no_server_and_its_mirror_never_runs() {
    let mut bench = Bench::new(10);
    bench.runtime.obeys_after(5);
    bench.manifests(&[OLD]);
    bench.run(2).await;
    assert_eq!(bench.state(OLD), "Running");
    assert!(bench.mirror_writes().is_empty());

    bench.snapshot(&[]);
    assert_eq!(bench.mirror_writes(), ["create web"]);
    let mut mirror = pod("mirror", "1");
    mirror["metadata"]["name"] = json!("web");
    mirror["metadata"]["annotations"] = json!({"kubernetes.io/config.mirror": OLD});
    bench.statuses.clear();
    bench.node.assign(&mirror, 2);
    bench.run(2).await;
    assert_eq!(bench.state(OLD), "Running");
    assert!(bench.mirror_writes().is_empty());

    bench.manifests(&[NEW]);
    bench.run(4).await;
    assert_eq!(bench.creates(), [format!("create {OLD}-0")]);
    assert!(bench.mirror_writes().is_empty());
    bench.run(6).await;
    assert_eq!(bench.state(NEW), "Running");
    assert_eq!(bench.mirror_writes(), ["delete mirror"]);
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_fails_the_pods_and_its_cancellation_restarts_the_static_ones() {
    let mut bench = Bench::new(10);
    bench.manifests(&[OLD]);
    bench.snapshot(&[pod("a", "1")]);
    bench.run(2).await;
    let (answer, answered) = oneshot::channel();
    bench.node.handle_local(LocalEvent::Shutdown(answer));
    let pods = answered.await.unwrap();
    pods.iter().for_each(|pod| pod.terminate(7));
    bench.node.assign(&pod("late", "2"), 2);
    bench.run(2).await;
    let ready = |bench: &Bench| {
        let status = bench.node.status.lock().unwrap();
        types::conditions::find(&status, "Ready").unwrap().clone()
    };
    assert_eq!(ready(&bench)["message"], "node is shutting down");
    assert!(pods.iter().all(RunningPod::has_stopped));
    assert!(bench.runtime.calls().contains(&"stop a-0 7".to_owned()));
    let states = ["a", OLD, "late"].map(|uid| bench.state(uid));
    assert_eq!(
        states,
        [
            "Failed Terminated",
            "Failed Terminated",
            "Failed NodeShutdown"
        ]
    );

    bench.node.handle_local(LocalEvent::ShutdownCancelled);
    bench.run(5).await;
    assert_eq!(ready(&bench)["status"], "True");
    assert_eq!(
        ["a", OLD].map(|uid| bench.state(uid)),
        ["Failed Terminated", "Running"]
    );
}

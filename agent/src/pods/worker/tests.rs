//! Tests workers against the fake runtime on a paused clock: their calls and their reports.

use serde_json::json;
use tokio::time::{Instant, timeout};

use super::*;
use crate::proto::agent_message::Kind;
use crate::runtime::fake::FakeRuntime;

struct Bench {
    runtime: Arc<FakeRuntime>,
    context: Arc<NodeContext>,
    _dir: tempfile::TempDir,
}

fn bench() -> Bench {
    let dir = tempfile::tempdir().unwrap();
    let runtime = Arc::new(FakeRuntime::default());
    let context = Arc::new(NodeContext::for_tests(runtime.clone(), dir.path()));
    Bench {
        runtime,
        context,
        _dir: dir,
    }
}

fn pod(deleted: Option<u32>) -> Pod {
    let mut object = json!({
        "metadata": {"name": "p", "namespace": "d", "uid": "u"},
        "spec": {
            "terminationGracePeriodSeconds": 30,
            "containers": [{"name": "web", "image": "i:1", "lifecycle": {"preStop": {"exec": {"command": ["bye"]}}}}],
        },
        "status": {"phase": "Pending"},
    });
    if let Some(grace) = deleted {
        object["metadata"]["deletionTimestamp"] = json!("1970-01-01T00:00:00Z");
        object["metadata"]["deletionGracePeriodSeconds"] = json!(grace);
    }
    Pod::parse(&object).unwrap()
}

/// Waits for the next report that passes; events count as none.
async fn until(bench: &Bench, what: &str, passes: impl Fn(&Kind) -> bool) {
    let waiting = async {
        loop {
            while let Some(message) = bench.context.outbox.take() {
                if passes(&message.kind.unwrap()) {
                    return;
                }
            }
            sleep(Duration::from_millis(10)).await;
        }
    };
    timeout(Duration::from_secs(1_000), waiting)
        .await
        .unwrap_or_else(|_| panic!("never {what}: {:?}", bench.runtime.calls()));
}

fn shows(kind: &Kind, text: &str) -> bool {
    matches!(kind, Kind::PodStatus(report) if String::from_utf8_lossy(&report.status).contains(text))
}

fn is_gone(kind: &Kind) -> bool {
    matches!(kind, Kind::PodGone(_))
}

#[tokio::test(start_paused = true)]
async fn a_life() {
    let bench = bench();
    let (handle, task) = spawn(bench.context.clone(), pod(None), 1);
    until(&bench, "running", |kind| {
        shows(kind, r#""phase":"Running""#)
    })
    .await;
    handle.changed(pod(Some(30)), 2);
    until(&bench, "gone", is_gone).await;
    task.await.unwrap();
    assert_eq!(
        bench.runtime.calls(),
        [
            "run sandbox-0",
            "create web-0",
            "exec web-0 bye",
            "stop web-0 30",
            "remove web-0",
            "remove sandbox-0",
        ]
    );
    assert!(!bench.context.pods_dir.join("u").exists());
}

#[tokio::test(start_paused = true)]
async fn a_restart_backs_off() {
    let bench = bench();
    let (handle, _task) = spawn(bench.context.clone(), pod(None), 1);
    until(&bench, "running", |kind| {
        shows(kind, r#""phase":"Running""#)
    })
    .await;
    bench.runtime.exit("web", 1, bench.context.now());
    handle.wake();
    until(&bench, "restarted at once", |kind| {
        shows(kind, r#""restartCount":1"#)
    })
    .await;
    let begin = Instant::now();
    bench.runtime.exit("web", 1, bench.context.now());
    handle.wake();
    until(&bench, "backing off", |kind| {
        shows(kind, "CrashLoopBackOff")
    })
    .await;
    until(&bench, "restarted", |kind| {
        shows(kind, r#""restartCount":2"#)
    })
    .await;
    assert!(
        (9..=11).contains(&begin.elapsed().as_secs()),
        "{:?}",
        begin.elapsed()
    );
}

#[tokio::test(start_paused = true)]
async fn a_missing_image_is_asked_for_again() {
    let bench = bench();
    bench.runtime.take_image("i:1");
    let (_handle, _task) = spawn(bench.context.clone(), pod(None), 1);
    until(&bench, "refused", |kind| shows(kind, "ErrImagePull")).await;
    until(&bench, "backing off", |kind| {
        shows(kind, "ImagePullBackOff")
    })
    .await;
    let begin = Instant::now();
    bench.runtime.give_images();
    until(&bench, "running", |kind| {
        shows(kind, r#""phase":"Running""#)
    })
    .await;
    assert!(
        (6..=11).contains(&begin.elapsed().as_secs()),
        "{:?}",
        begin.elapsed()
    );
}

#[tokio::test(start_paused = true)]
async fn force_cuts_a_grace_short() {
    let bench = bench();
    bench.runtime.obeys_after(1_000);
    let (handle, task) = spawn(bench.context.clone(), pod(None), 1);
    until(&bench, "running", |kind| {
        shows(kind, r#""phase":"Running""#)
    })
    .await;
    let begin = Instant::now();
    handle.changed(pod(Some(600)), 2);
    sleep(Duration::from_secs(5)).await;
    handle.changed(pod(Some(0)), 3);
    until(&bench, "gone", is_gone).await;
    task.await.unwrap();
    assert!(
        begin.elapsed() < Duration::from_secs(8),
        "{:?}",
        begin.elapsed()
    );
    assert_eq!(
        bench
            .runtime
            .calls()
            .iter()
            .filter(|call| call.starts_with("exec"))
            .count(),
        1,
        "the hook ran once"
    );
}

#[tokio::test(start_paused = true)]
async fn a_node_that_stops_says_nothing() {
    let bench = bench();
    let (handle, task) = spawn(bench.context.clone(), pod(None), 1);
    until(&bench, "running", |kind| {
        shows(kind, r#""phase":"Running""#)
    })
    .await;
    while bench.context.outbox.take().is_some() {}
    handle.halt(1);
    task.await.unwrap();
    assert!(bench.context.outbox.take().is_none());
    assert_eq!(bench.runtime.calls().last().unwrap(), "remove sandbox-0");
}

#[tokio::test(start_paused = true)]
async fn what_fails_is_tried_again_in_a_while() {
    let bench = bench();
    bench.runtime.take_image("i:1");
    bench.runtime.keep_sandboxes(true);
    let (handle, task) = spawn(bench.context.clone(), pod(None), 1);
    until(&bench, "refused", |kind| shows(kind, "ErrImagePull")).await;
    handle.changed(pod(Some(0)), 2);
    sleep(Duration::from_secs(20)).await;
    let tries = bench
        .runtime
        .calls()
        .iter()
        .filter(|call| *call == "remove sandbox-0")
        .count();
    assert!((15..=21).contains(&tries), "{tries} tries in 20 s");
    bench.runtime.keep_sandboxes(false);
    until(&bench, "gone", is_gone).await;
    task.await.unwrap();
}

fn pod_over_its_limit(bench: &Bench, host_users: bool) -> Pod {
    let volume = PodDirs::new(&bench.context.pods_dir, "u").volume("v");
    std::fs::create_dir_all(&volume).unwrap();
    std::fs::write(volume.join("file"), [1; 8192]).unwrap();
    let mut pod = pod(None);
    let volumes = json!([{"name": "v", "emptyDir": {"sizeLimit": "1Ki"}}]);
    pod.spec.volumes = serde_json::from_value(volumes).unwrap();
    pod.spec.host_users = Some(host_users);
    pod
}

#[tokio::test(start_paused = true)]
async fn a_pod_adopted_from_an_earlier_release_is_neither_blocked_nor_evicted() {
    let bench = bench();
    let (_, task) = spawn(bench.context.clone(), pod(None), 1);
    until(&bench, "running", |kind| {
        shows(kind, r#""phase":"Running""#)
    })
    .await;
    task.abort();
    std::fs::remove_file(PodDirs::new(&bench.context.pods_dir, "u").limits_marker()).unwrap();
    let (handle, _task) = spawn(bench.context.clone(), pod_over_its_limit(&bench, false), 2);
    until(&bench, "warned", |kind| {
        matches!(kind, Kind::PodEvent(event) if event.message.contains("started without these restrictions"))
    })
    .await;
    sleep(Duration::from_secs(60)).await;
    assert_eq!(bench.runtime.calls(), ["run sandbox-0", "create web-0"]);
    bench.runtime.exit("web", 1, bench.context.now());
    handle.wake();
    until(&bench, "restarted", |kind| {
        shows(kind, r#""restartCount":1"#)
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn an_eviction_frees_the_disk_and_outlasts_the_agent() {
    let bench = bench();
    let mut pod = pod_over_its_limit(&bench, true);
    let (_, task) = spawn(bench.context.clone(), pod.clone(), 1);
    until(&bench, "evicted", |kind| {
        shows(kind, r#""reason":"Evicted""#)
    })
    .await;
    sleep(Duration::from_secs(5)).await;
    task.abort();
    let status = || bench.context.views.lock().unwrap()["u"].status.clone();
    pod.raw_status = status();
    assert_eq!(pod.raw_status["phase"], "Failed");
    assert_eq!(
        pod.raw_status["containerStatuses"][0]["state"]["terminated"]["exitCode"],
        0
    );
    let (handle, _task) = spawn(bench.context.clone(), pod.clone(), 2);
    handle.refresh();
    sleep(Duration::from_secs(60)).await;
    assert_eq!(status(), pod.raw_status);
    assert_eq!(
        bench.runtime.calls()[3..],
        ["stop web-0 1", "remove web-0", "remove sandbox-0"]
    );
    assert!(!bench.context.pods_dir.join("u").exists());
}

#[tokio::test(start_paused = true)]
async fn nothing_is_created_until_the_network_is_ready() {
    use crate::network::pod_network::{Attachment, PodNetwork};
    use tokio::sync::watch;

    let mut bench = bench();
    let waiting = Attachment::Waiting("no pod CIDR".into());
    let (attachment, attached) = watch::channel(waiting.clone());
    let services = watch::channel(Some(Default::default())).1;
    Arc::get_mut(&mut bench.context).unwrap().facts.network =
        PodNetwork::connected(Default::default(), services, attached);
    let (handle, _task) = spawn(bench.context.clone(), pod(None), 1);
    until(&bench, "told", |kind| {
        matches!(kind, Kind::PodEvent(event) if event.reason == "NetworkNotReady" && event.message.ends_with("no pod CIDR"))
    })
    .await;
    assert_eq!(bench.runtime.calls(), Vec::<String>::new());

    let dns = [127, 0, 0, 1].into();
    attachment.send_replace(Attachment::Ready { dns });
    let begin = Instant::now();
    until(&bench, "running", |kind| {
        shows(kind, r#""phase":"Running""#)
    })
    .await;
    assert!(begin.elapsed() <= Duration::from_millis(500));

    attachment.send_replace(waiting);
    handle.wake();
    sleep(Duration::from_secs(10)).await;
    assert_eq!(bench.runtime.calls(), ["run sandbox-0", "create web-0"]);
}

//! The endpoints over HTTP, and their figures, for a pod that a worker runs on the fake runtime.

use std::time::Duration;

use bytes::Bytes;
use http::Request;
use http_body_util::{BodyExt, Empty};
use hyper_util::rt::TokioIo;
use serde_json::json;
use tokio::time::sleep;
use types::pod::Pod;

use super::host::Host;
use super::stats::NodeStats;
use super::*;
use crate::pods::worker;
use crate::proto::{ContainerUsage, PodUsage};
use crate::runtime::ContainerStats;
use crate::runtime::fake::FakeRuntime;
use crate::storage::volumes::PodDirs;

async fn node_with_a_pod() -> (Arc<Monitor>, tempfile::TempDir) {
    let dir = tempfile::tempdir().unwrap();
    let context = NodeContext::for_tests(Arc::new(FakeRuntime::default()), dir.path());
    let context = Arc::new(context);
    let monitor = Monitor::new(
        context.clone(),
        "n1",
        json!({"kubeletconfig": {}}),
        Arc::default(),
    );
    let object = json!({
        "metadata": {"name": "web", "namespace": "shop", "uid": "u1", "managedFields": [{}]},
        "spec": {
            "restartPolicy": "Always",
            "priorityClassName": "high",
            "containers": [
                {"name": "a", "image": "i", "resources": {"limits": {"memory": "1000"}}},
                {"name": "b", "image": "i", "readinessProbe": {"exec": {"command": ["true"]}}},
            ],
            "volumes": [{"name": "scratch", "emptyDir": {}}],
        },
        "status": {"phase": "Pending"},
    });
    monitor.record_pod(&object);
    worker::spawn(context, Pod::parse(&object).unwrap(), 1);
    sleep(Duration::from_secs(5)).await;
    monitor.record_pod(&object);
    (monitor, dir)
}

async fn ask(monitor: &Arc<Monitor>, method: &str, path: &str) -> (u16, String) {
    let (client, server) = tokio::io::duplex(4096);
    tokio::spawn(serve(monitor.clone(), server));
    let handshake = hyper::client::conn::http1::handshake(TokioIo::new(client));
    let (mut sender, connection) = handshake.await.unwrap();
    tokio::spawn(connection);
    let request = Request::builder().method(method).uri(path);
    let request = request.body(Empty::<Bytes>::new()).unwrap();
    let response = sender.send_request(request).await.unwrap();
    let code = response.status().as_u16();
    let body = response.into_body().collect().await.unwrap().to_bytes();
    (code, String::from_utf8(body.to_vec()).unwrap())
}

#[tokio::test(start_paused = true)]
async fn each_path_answers_and_nothing_can_be_changed() {
    let (monitor, _dir) = node_with_a_pod().await;
    for (request, code, part) in [
        ("GET /healthz", 200, "ok"),
        ("GET /configz", 200, r#"{"kubeletconfig":{}}"#),
        ("GET /metrics", 200, "\nreckon_build_info{version=\""),
        ("GET /metrics", 200, "\nkubelet_node_name{node=\"n1\"} 1\n"),
        ("GET /metrics", 200, "\nkubelet_running_pods 1\n"),
        ("GET /metrics", 200, "{container_state=\"running\"} 2\n"),
        ("GET /metrics", 200, "\nprocess_resident_memory_bytes "),
        ("GET /metrics/resource", 200, "\nresource_scrape_error 0\n"),
        ("GET /stats/summary", 200, r#""fs":{"time":"#),
        (
            "GET /metrics",
            200,
            "worker_duration_seconds_count{operation_type=\"create\"} 1\n",
        ),
        (
            "GET /metrics/probes",
            200,
            r#"pod="web",probe_type="Readiness",pod_uid="u1",result="successful"} 1"#,
        ),
        (
            "GET /metrics/slis",
            200,
            r#"kubernetes_healthcheck{name="runtime",type="healthz"} 1"#,
        ),
        ("GET /pods/", 200, r#""priorityClassName":"high""#),
        ("GET /pods", 200, r#""phase":"Running""#),
        ("GET /exec/shop/web/a", 404, "the node serves /configz"),
        ("POST /pods", 405, "read-only"),
    ] {
        let (method, path) = request.split_once(' ').unwrap();
        let answer = ask(&monitor, method, path).await;
        assert!(
            answer.0 == code && answer.1.contains(part),
            "{request}: {answer:?}"
        );
    }
    let (_, pods) = ask(&monitor, "GET", "/pods").await;
    assert!(!pods.contains("managedFields"), "{pods}");
    let (_, brief) = ask(&monitor, "GET", "/stats/summary?only_cpu_and_memory=true").await;
    assert!(brief.contains("workingSetBytes") && !brief.contains("capacityBytes"));
}

#[tokio::test(start_paused = true)]
async fn a_pods_figures_are_the_sums_of_its_containers() {
    let (monitor, _dir) = node_with_a_pod().await;
    let scratch = PodDirs::new(&monitor.context.pods_dir, "u1").volume("scratch");
    std::fs::write(scratch.join("file"), vec![1; 1 << 20]).unwrap();
    let views = monitor.views();
    let counters = views[0].observed.containers.iter();
    let counters = Vec::from_iter(counters.map(|container| ContainerStats {
        id: container.id.clone(),
        time_ns: 7_000_000_000,
        cpu_ns: 1_500_000_000,
        working_set_bytes: 300,
        rootfs_bytes: 1 << 20,
        ..ContainerStats::default()
    }));
    let rate = |name: &str| ContainerUsage {
        name: name.to_owned(),
        cpu_nanocores: 20,
        ..ContainerUsage::default()
    };
    let usage = Usage {
        pods: vec![PodUsage {
            uid: "u1".to_owned(),
            containers: vec![rate("a"), rate("b")],
            ..PodUsage::default()
        }],
        ..Usage::default()
    };
    let stats = NodeStats {
        time: Timestamp::UNIX_EPOCH,
        host: Host::default(),
        nanocores: None,
        pods: stats::pods(views, &counters, Some(&usage)),
        runtime_error: None,
    };

    let disks = disks::current(&monitor).await;
    let summary = summary::render("n1", &stats, Some(&*disks));
    for (pointer, expected) in [
        ("/pods/0/podRef/namespace", Some(json!("shop"))),
        ("/pods/0/cpu/usageNanoCores", Some(json!(40))),
        ("/pods/0/memory/workingSetBytes", Some(json!(600))),
        ("/pods/0/memory/availableBytes", None),
        (
            "/pods/0/containers/0/memory/availableBytes",
            Some(json!(700)),
        ),
        ("/pods/0/containers/1/memory/availableBytes", None),
        ("/pods/0/volume/0/name", Some(json!("scratch"))),
        ("/node/cpu/usageNanoCores", None),
    ] {
        assert_eq!(summary.pointer(pointer), expected.as_ref(), "{pointer}");
    }
    let ephemeral = summary["pods"][0]["ephemeral-storage"]["usedBytes"].as_u64();
    assert_eq!(ephemeral.map(|bytes| bytes >> 20), Some(3));

    let page = resource_metrics::render(&stats);
    for line in [
        r#"container_cpu_usage_seconds_total{container="a",namespace="shop",pod="web"} 1.5 7000"#,
        r#"container_memory_working_set_bytes{container="b",namespace="shop",pod="web"} 300 7000"#,
        r#"pod_cpu_usage_seconds_total{namespace="shop",pod="web"} 3 7000"#,
        r#"pod_memory_working_set_bytes{namespace="shop",pod="web"} 600 7000"#,
    ] {
        assert!(page.lines().any(|found| found == line), "{line}\n{page}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_claim_that_two_pods_share_has_one_series() {
    let (monitor, _dir) = node_with_a_pod().await;
    let volume = disks::VolumeUsage {
        name: "data".to_owned(),
        claim: Some("orders".to_owned()),
        is_ephemeral: false,
        usage: disks::FileSystem::default().share(42, None),
    };
    let mut disks = disks::Disks::default();
    let own = disks.pods.entry("u1".to_owned()).or_default();
    own.volumes.push(volume);
    let (mut page, views) = (exposition::Page::default(), monitor.views());
    agent_metrics::storage(&mut page, &[views[0].clone(), views[0].clone()], &disks);
    let line =
        r#"kubelet_volume_stats_used_bytes{namespace="shop",persistentvolumeclaim="orders"} 42"#;
    assert_eq!(page.finish().matches(line).count(), 1);
}

#[tokio::test(start_paused = true)]
async fn the_pod_resources_api_lists_and_finds_pods() {
    use agent_protocol::plugins::pod_resources::{
        self as api, pod_resources_lister_client::PodResourcesListerClient,
    };
    let (monitor, dir) = node_with_a_pod().await;
    tokio::time::resume();
    let socket = dir.path().join("kubelet.sock");
    tokio::spawn(pod_resources::serve(monitor, socket.clone()));
    tokio::task::yield_now().await;
    let mut client = PodResourcesListerClient::new(crate::unix_grpc::channel(&socket));
    let pods = client.list(api::Empty {}).await.unwrap().into_inner().pods;
    assert_eq!((&*pods[0].name, &*pods[0].containers[1].name), ("web", "b"));
    let mut alpha = agent_protocol::plugins::pod_resources_alpha::pod_resources_lister_client::PodResourcesListerClient::new(crate::unix_grpc::channel(&socket));
    assert_eq!(
        alpha.list(api::Empty {}).await.unwrap().into_inner().pods,
        pods
    );
    for (name, expected) in [
        ("web", Ok(Some(pods[0].clone()))),
        ("other", Err(tonic::Code::NotFound)),
    ] {
        let found = client
            .get(api::PodName {
                name: name.into(),
                namespace: "shop".into(),
            })
            .await;
        assert_eq!(
            found.map(|it| it.into_inner().pod).map_err(|it| it.code()),
            expected
        );
    }
}

//! `kubectl top` and a HorizontalPodAutoscaler on the CPU load of real containers, and the metrics API on simulated nodes.

use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use serde_json::{Value, json};
use types::quantity::Quantity;

use crate::audit::run;
use crate::harness::cluster::{Cluster, Options, said_by};
use crate::harness::{image, wait};
use crate::why::shows;

const API: &str = "/apis/metrics.k8s.io/v1beta1";
const PERIOD: &str = "RECKON_METRICS_PERIOD_MS";

/// Each pod spins, throttled to 200m, until it finds the file /idle.
const WORKLOAD: &str = r#"
apiVersion: apps/v1
kind: Deployment
metadata: {name: web}
spec:
  selector: {matchLabels: {app: web}}
  template:
    metadata: {labels: {app: web}, annotations: {reckon.dev/simulated-cpu: 150m, reckon.dev/simulated-memory: 3Mi}}
    spec:
      terminationGracePeriodSeconds: 0
      containers:
      - name: loop
        image: reckon.test/web:1
        command: ["/bin/sh", "-c", "until [ -e /idle ]; do :; done; exec sleep 3600"]
        resources: {requests: {cpu: 50m}, limits: {cpu: 200m}}
"#;

const AUTOSCALER: &str = r#"
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata: {name: web}
spec:
  scaleTargetRef: {apiVersion: apps/v1, kind: Deployment, name: web}
  maxReplicas: 2
  metrics: [{type: Resource, resource: {name: cpu, target: {type: Utilization, averageUtilization: 50}}}]
  behavior: {scaleDown: {stabilizationWindowSeconds: 2}}
"#;

#[test]
#[ignore = "system"]
fn an_autoscaler_follows_the_cpu_load_of_real_containers() {
    let mut cluster = Cluster::prepare(Options {
        agents: 1,
        simulated_nodes: 0,
        flags: &["--servers=1"],
    });
    cluster.environment(&[(PERIOD, "1000")]);
    image::provide(&cluster, "1");
    cluster.up();
    cluster.apply(WORKLOAD);
    let top = |line: &str, column: usize| {
        let output = cluster.kubectl_with(&words(line), "");
        let text = String::from_utf8_lossy(&output.stdout);
        let cell = text.split_whitespace().nth(column);
        let cpu = cell.and_then(|cell| Quantity::from_json(&json!(cell)));
        cpu.map(|cpu| cpu.milli_value()).ok_or(said_by(&output))
    };
    wait::until("kubectl top to show the loop near its limit", 60, || {
        let pod = top("top pods --containers --no-headers", 2)?;
        let node = top("top nodes --no-headers", 1)?;
        let is_plausible = (100..=260).contains(&pod) && node >= pod;
        is_plausible
            .then_some(())
            .ok_or(format!("pod {pod}m, node {node}m"))
    });
    let pods = cluster.api(1).get(&format!("{API}/pods")).body;
    let memory = Quantity::from_json(&pods["items"][0]["containers"][0]["usage"]["memory"]);
    assert!(
        (4 << 10..32 << 20).contains(&memory.unwrap().value()),
        "{pods}"
    );

    cluster.apply(AUTOSCALER);
    wait_for_ready(&cluster, 2);
    let rows = [
        "Last scaled by its autoscaler",
        "scale from 1 to 2: cpu|% of requests on 1 pod, target 50%",
        "reading for autoscaler default/web: cpu",
    ];
    shows(&cluster, "why deployment/web", &rows);
    wait_for_silence(&cluster);

    for pod in kubectl(&cluster, "get pods -o name").lines() {
        cluster.kubectl(&["exec", pod, "--", "/bin/sh", "-c", ": > /idle"]);
    }
    wait_for_ready(&cluster, 1);
    let described = kubectl(&cluster, "describe hpa web");
    assert!(
        described.contains("New size: 1; reason: All metrics below target"),
        "{described}"
    );
    // The command fails if a round is decided otherwise.
    run(&cluster, "replay");
    cluster.stop();
}

#[test]
#[ignore = "system"]
fn every_server_answers_for_every_node() {
    let mut cluster = Cluster::prepare(Options {
        agents: 0,
        simulated_nodes: 6,
        flags: &[],
    });
    cluster.environment(&[(PERIOD, "300")]);
    cluster.up();
    cluster.apply(WORKLOAD);
    cluster.apply(AUTOSCALER);
    wait_for_ready(&cluster, 2);
    for server in 1..=3 {
        wait::until("all nodes and pods to have metrics", 30, || {
            let found = ["nodes", "pods"].map(|resource| items(&cluster, server, resource).len());
            (found == [6, 2]).then_some(()).ok_or(found)
        });
    }
    check_reads(&cluster);
    check_errors(&cluster);
    let row = kubectl(&cluster, "get hpa.v1.autoscaling web --no-headers");
    assert!(row.contains("cpu: 300%/50%"), "{row}");

    // A server that stands still costs its own nodes, and only until they have moved to another.
    let leader = cluster.leader();
    let mut followers = (1..=3).filter(|number| format!("server-{number}") != leader);
    let (stopped, asked) = (followers.next().unwrap(), followers.next().unwrap());
    let pid = cluster.pid(&format!("server-{stopped}")).unwrap();
    cluster.signal(pid, Signal::SIGSTOP);
    let asked_at = Instant::now();
    let answer = cluster.api(asked).get(&format!("{API}/nodes")).body;
    let took = asked_at.elapsed();
    cluster.signal(pid, Signal::SIGCONT);
    assert!(took < Duration::from_secs(6), "{took:?}");
    assert_eq!(answer["kind"], "NodeMetricsList", "{answer}");
    cluster.stop();
}

fn check_reads(cluster: &Cluster) {
    let pod = &items(
        cluster,
        1,
        "namespaces/default/pods?labelSelector=app%3Dweb",
    )[0];
    let usage = json!([{"name": "loop", "usage": {"cpu": "150m", "memory": "3Mi"}}]);
    assert_eq!(
        (&pod["containers"], &pod["window"]),
        (&usage, &json!("0.3s"))
    );
    let name = pod["metadata"]["name"].as_str().unwrap();
    for (path, count) in [
        ("pods?labelSelector=app%3Dother".to_owned(), 0),
        ("namespaces/kube-system/pods".to_owned(), 0),
        (format!("pods?fieldSelector=metadata.name%3D{name}"), 1),
        (
            "nodes?labelSelector=kubernetes.io/hostname%3Dsimulated-2".to_owned(),
            1,
        ),
    ] {
        assert_eq!(items(cluster, 2, &path).len(), count, "{path}");
    }
    for (line, expected) in [
        (
            format!("top pod {name} --no-headers"),
            format!("{name} 150m 3Mi"),
        ),
        (
            format!("get podmetrics {name}"),
            format!("NAME CPU MEMORY WINDOW {name} 150m 3Mi 0.3s"),
        ),
        (
            "api-resources --api-group=metrics.k8s.io -o name".to_owned(),
            "nodes.metrics.k8s.io pods.metrics.k8s.io".to_owned(),
        ),
    ] {
        assert_eq!(words(&kubectl(cluster, &line)).join(" "), expected);
    }
    let api = cluster.api(3);
    let groups = api.get("/apis").body;
    assert!(
        groups["groups"]
            .as_array()
            .unwrap()
            .iter()
            .any(|group| group["name"] == "metrics.k8s.io")
    );
    for version in ["metrics.k8s.io/v1beta1", "metrics.k8s.io/v1"] {
        let get = |path: &str| api.get(&format!("/apis/{version}{path}")).body;
        assert_eq!(get("")["resources"][1]["kind"], "PodMetrics");
        assert_eq!(get("/nodes")["apiVersion"], version);
        let pod = get(&format!("/namespaces/default/pods/{name}"));
        assert_eq!(
            [&pod["apiVersion"], &pod["containers"][0]["usage"]["memory"]],
            [version, "3Mi"]
        );
    }
}

fn check_errors(cluster: &Cluster) {
    cluster.apply("apiVersion: v1\nkind: Node\nmetadata: {name: silent}");
    for (path, message) in [
        (format!("{API}/nodes/absent"), r#"nodes "absent" not found"#),
        (
            format!("{API}/nodes/silent"),
            r#"nodemetrics.metrics.k8s.io "silent" not found"#,
        ),
        (format!("{API}/pods?watch=true"), "watch is not supported"),
        (
            format!("{API}/pods?fieldSelector=spec.nodeName%3Da"),
            "is not a known field selector",
        ),
        (format!("/at/5{API}/nodes"), "metrics are not stored"),
    ] {
        let status = cluster.api(1).get(&path).body;
        assert!(
            status["message"].as_str().unwrap().contains(message),
            "{path}: {status}"
        );
    }
    let anonymous = cluster.kubectl_with(
        &[
            "get",
            "--raw",
            &format!("{API}/nodes"),
            "--as=system:anonymous",
        ],
        "",
    );
    assert!(
        said_by(&anonymous).contains("Forbidden"),
        "{}",
        said_by(&anonymous)
    );
}

fn words(line: &str) -> Vec<&str> {
    line.split_whitespace().collect()
}

fn kubectl(cluster: &Cluster, line: &str) -> String {
    cluster.kubectl(&words(line))
}

fn items(cluster: &Cluster, server: u16, path: &str) -> Vec<Value> {
    let list = cluster.api(server).get(&format!("{API}/{path}")).body;
    list["items"]
        .as_array()
        .unwrap_or_else(|| panic!("{list}"))
        .clone()
}

fn wait_for_ready(cluster: &Cluster, replicas: i64) {
    wait::until(&format!("{replicas} ready replicas"), 60, || {
        let deployment = cluster
            .api(1)
            .get("/apis/apps/v1/namespaces/default/deployments/web")
            .body;
        let is_reached = deployment["spec"]["replicas"] == replicas
            && deployment["status"]["readyReplicas"] == replicas;
        is_reached
            .then_some(())
            .ok_or_else(|| kubectl(cluster, "describe hpa web"))
    });
}

/// Waits for three periods of readings that add nothing to the log.
fn wait_for_silence(cluster: &Cluster) {
    let revision = || cluster.api(1).get("/api/v1/pods").body["metadata"]["resourceVersion"].take();
    wait::until("a steady load to add no events", 30, || {
        let before = revision();
        std::thread::sleep(Duration::from_millis(3_200));
        let after = revision();
        (before == after)
            .then_some(())
            .ok_or_else(|| format!("{before} became {after}"))
    });
}

//! A pod's life with real kubectl and containers: `kubectl debug`, in-place resizes across a killed agent, the restart of all
//! containers, readiness while terminating, and the log files that collectors read.

use std::process::Command;

use serde_json::{Value, json};
use types::conditions::find;

use crate::harness::cluster::{Cluster, Options, run, said_by};
use crate::harness::{image, wait};

const PODS: &str = r#"
apiVersion: v1
kind: Pod
metadata: {name: app}
spec:
  containers:
  - name: c
    image: "reckon.test/web:v1"
    command: ["/bin/sh", "-c", "echo first-process; touch /ready; trap 'rm /ready' TERM; while [ ! -e /done ]; do sleep 0.2; done"]
    readinessProbe: {exec: {command: [/bin/sh, -c, "test -e /ready"]}, periodSeconds: 1, timeoutSeconds: 10, failureThreshold: 1}
    resources: {limits: {cpu: 200m, memory: 64Mi}}
  terminationGracePeriodSeconds: 120
---
apiVersion: v1
kind: Pod
metadata: {name: retried}
spec:
  restartPolicy: Never
  volumes: [{name: state, emptyDir: {}}]
  initContainers:
  - name: count
    image: "reckon.test/web:v1"
    volumeMounts: [{name: state, mountPath: /state}]
    command: ["/bin/sh", "-c", "echo x >> /state/runs"]
  containers:
  - name: c
    image: "reckon.test/web:v1"
    volumeMounts: [{name: state, mountPath: /state}]
    command: ["/bin/sh", "-c", "[ $(wc -l < /state/runs) = 2 ] || exit 88; printf twice > /dev/termination-log"]
    restartPolicy: Never
    restartPolicyRules: [{action: RestartAllContainers, exitCodes: {operator: In, values: [88]}}]
"#;

#[test]
#[ignore = "long"]
fn full_debug_resize_restart_and_drain() {
    let mut cluster = Cluster::prepare(Options {
        agents: 1,
        simulated_nodes: 0,
        flags: &[],
    });
    image::provide(&cluster, "v1");
    cluster.up();
    cluster.apply(PODS);
    until(&cluster, "app", "readiness", |status| {
        is(status, "Ready", "status", "True")
    });
    check_debug(&cluster);
    check_resize(&cluster);
    let status = until(&cluster, "retried", "success", |status| {
        status["phase"] == "Succeeded"
    });
    assert_eq!(status["initContainerStatuses"][0]["restartCount"], 1);
    assert_eq!(
        status["containerStatuses"][0]["state"]["terminated"]["message"],
        "twice"
    );

    let files = "grep -l first-process /var/log/pods/default_app_*/c/0.log /var/log/containers/app_default_c-*.log";
    let found = run(Command::new("sh").args(["-c", files]), "");
    assert!(found.status.success(), "{}", said_by(&found));

    cluster.kubectl(&["delete", "pod", "app", "--wait=false"]);
    let status = until(&cluster, "app", "a drain", |status| {
        is(status, "Ready", "status", "False")
    });
    assert!(
        status["containerStatuses"][0]["state"]["running"].is_object(),
        "{status}"
    );
    // The container may end before the command does.
    cluster.kubectl_with(
        &[
            "exec",
            "app",
            "-c",
            "c",
            "--",
            "/bin/sh",
            "-c",
            "touch /done",
        ],
        "",
    );
    cluster.kubectl(&[
        "delete",
        "pod",
        "app",
        "--ignore-not-found",
        "--timeout=60s",
    ]);
    let left = "ls /var/log/pods /var/log/containers";
    let left = said_by(&run(Command::new("sh").args(["-c", left]), ""));
    assert!(
        left.contains("retried_") && !left.contains("app_"),
        "{left}"
    );
    cluster.stop();
}

fn until(cluster: &Cluster, pod: &str, what: &str, passes: impl Fn(&Value) -> bool) -> Value {
    wait::until(what, 90, || {
        let status = cluster.kubectl_json(&["get", "pod", pod])["status"].take();
        if passes(&status) {
            Ok(status)
        } else {
            Err(status)
        }
    })
}

fn is(status: &Value, condition: &str, field: &str, value: &str) -> bool {
    find(status, condition).is_some_and(|condition| condition[field] == value)
}

fn check_debug(cluster: &Cluster) {
    let debug = "debug app --image=reckon.test/web:v1 --target=c --container=look --profile=baseline -- /bin/sh -c";
    let arguments: Vec<&str> = debug.split(' ').chain(["cat /proc/1/cmdline"]).collect();
    cluster.kubectl(&arguments);
    until(cluster, "app", "the debug container's end", |status| {
        status["ephemeralContainerStatuses"][0]["state"]["terminated"]["exitCode"] == 0
    });
    let seen = cluster.kubectl(&["logs", "app", "-c", "look"]);
    assert!(seen.contains("echo first-process"), "{seen}");
}

fn check_resize(cluster: &Cluster) {
    let resize = |cpu: &str| {
        let resources = json!({"limits": {"cpu": cpu}, "requests": {"cpu": cpu}});
        let patch = json!({"spec": {"containers": [{"name": "c", "resources": resources}]}});
        cluster.kubectl(&[
            "patch",
            "pod",
            "app",
            "--subresource=resize",
            "-p",
            &patch.to_string(),
        ]);
    };
    let applied = |cpu: &str, quota: &str| {
        let status = until(cluster, "app", "a resize", |status| {
            status["containerStatuses"][0]["resources"]["limits"]["cpu"] == cpu
                && find(status, "PodResizePending")
                    .or(find(status, "PodResizeInProgress"))
                    .is_none()
        });
        assert_eq!(status["containerStatuses"][0]["restartCount"], 0);
        let read = "cd /sys/fs/cgroup; cat cpu.max 2>/dev/null || cat cpu/cpu.cfs_quota_us";
        let found = cluster.kubectl(&["exec", "app", "-c", "c", "--", "/bin/sh", "-c", read]);
        assert_eq!(found.split_whitespace().next(), Some(quota));
    };
    resize("300m");
    applied("300m", "30000");

    // The whole node fits only once the other pod has gone.
    let resources = r#"{"spec": {"terminationGracePeriodSeconds": 0, "containers": [{"name": "other", "image": "reckon.test/web:v1", "command": ["/bin/sh", "-c", "exec sleep 1000"], "resources": {"requests": {"cpu": "100m"}}}]}}"#;
    cluster.kubectl(&[
        "run",
        "other",
        "--image=reckon.test/web:v1",
        "--overrides",
        resources,
    ]);
    until(cluster, "other", "a start", |status| {
        status["phase"] == "Running"
    });
    let node = cluster.kubectl_json(&["get", "node", "agent-1"]);
    let all = node["status"]["allocatable"]["cpu"].as_str().unwrap();
    resize(all);
    until(cluster, "app", "a deferral", |status| {
        is(status, "PodResizePending", "reason", "Deferred")
    });
    cluster.kill_9(&["agent-1"]);
    cluster.kubectl(&["delete", "pod", "other"]);
    let milli = types::quantity::Quantity::from_json(&json!(all))
        .unwrap()
        .milli_value();
    applied(all, &(milli * 100).to_string());
    resize("100m");
    applied("100m", "10000");
}

//! Static pods with and without a server, their mirror pods, and admission on the node.

use std::fs;

use serde_json::{Value, json};

use crate::harness::cluster::{reckon, run};
use crate::harness::networked::{Networked, becomes};
use crate::harness::{image, wait};

const NODE: &str = "node-1";
const MIRROR: &str = "web-node-1";
const DONGLE: &str = "example.com/dongle";

/// Serves and logs `text` at port 8080 of the host, with a number that tells one start from the next.
fn manifest(text: &str) -> String {
    let script = format!(
        "echo {text}; echo {text} > /www/text; echo $RANDOM$RANDOM > /www/start; exec httpd -f -p 8080 -h /www"
    );
    let container = json!({
        "name": "web", "image": image::reference("1"), "command": ["/bin/sh", "-c", script], "ports": [{"containerPort": 8080}],
    });
    let spec =
        json!({"hostNetwork": true, "terminationGracePeriodSeconds": 1, "containers": [container]});
    json!({"apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web"}, "spec": spec})
        .to_string()
}

/// Bound without the scheduler.
fn bound(name: &str, change: impl FnOnce(&mut Value)) -> String {
    let mut pod = crate::harness::networked::pod(name, NODE);
    change(&mut pod["spec"]);
    pod.to_string()
}

#[test]
#[ignore = "long"]
fn full_static_pods_run_without_a_server_and_the_node_admits_pods() {
    let cluster = Networked::new(&["server-1", NODE]);
    let (hosts, node) = (&cluster.hosts, cluster.hosts.host(NODE));
    let served = |file: &str| cluster.get("server-1", &format!("{}:8080/{file}", node.address));
    let field = |pod: &str, template: &str| {
        let output = format!("--output=jsonpath={template}");
        cluster.eventually(&["get", "pod", pod, "--ignore-not-found", &output])
    };

    cluster.write(NODE, "manifests/web.json", &manifest("one"));
    let typo = manifest("typo").replace("hostNetwork", "hostNetwrk");
    cluster.write(NODE, "manifests/typo.json", &typo);
    let flag = format!("--pod-manifest-path={}", node.path("manifests"));
    cluster.start_agent(NODE, reckon(), &[&flag]);
    becomes("the static pod's answer", "one", || served("text"));
    let first_start = wait::until("its start number", 30, || {
        Some(served("start"))
            .filter(|text| !text.is_empty())
            .ok_or(())
    });
    assert!(node.log("reckon").contains("spec.hostNetwrk"));

    cluster.start_server("server-1", reckon());
    becomes("the mirror's phase", "Running", || {
        field(MIRROR, "{.status.phase}")
    });
    assert_eq!(hosts.kubectl(&["logs", MIRROR]), "one\n");
    assert_eq!(
        hosts.kubectl(&["exec", MIRROR, "--", "cat", "/www/text"]),
        "one\n"
    );

    // Neither a killed agent nor a deleted mirror pod disturbs it.
    node.stop("reckon", "KILL");
    node.start_again("reckon");
    let deleted = field(MIRROR, "{.metadata.uid}");
    hosts.kubectl(&["delete", "pod", MIRROR, "--wait=false"]);
    wait::until("a new mirror pod", 60, || {
        let seen = field(MIRROR, "{.status.phase} {.metadata.uid}");
        (seen.starts_with("Running") && !seen.ends_with(&deleted))
            .then_some(())
            .ok_or(seen)
    });
    assert_eq!(served("start"), first_start);

    let patch = json!({"status": {"capacity": {DONGLE: "1"}}}).to_string();
    hosts.kubectl(&[
        "patch",
        "node",
        NODE,
        "--subresource=status",
        "--type=merge",
        "-p",
        &patch,
    ]);
    becomes("the allocatable dongles", "1", || {
        let node = hosts.kubectl_json(&["get", "node", NODE]);
        node["status"]["allocatable"][DONGLE]
            .as_str()
            .unwrap_or_default()
            .to_owned()
    });
    let dongle =
        |spec: &mut Value| spec["containers"][0]["resources"] = json!({"limits": {DONGLE: "1"}});
    hosts.apply(&bound("holder", dongle));
    becomes("the holder's phase", "Running", || {
        field("holder", "{.status.phase}")
    });
    hosts.apply(&bound("second", dongle));
    hosts.apply(&bound("large", |spec| {
        spec["containers"][0]["resources"] = json!({"requests": {"cpu": "9999"}})
    }));
    hosts.apply(&bound("port", |spec| {
        spec["containers"][0]["ports"] = json!([{"containerPort": 1, "hostPort": 8080}])
    }));
    hosts.apply(&bound("elsewhere", |spec| {
        spec["nodeSelector"] = json!({"disk": "ssd"})
    }));
    hosts.apply(&bound("windows", |spec| {
        spec["os"] = json!({"name": "windows"})
    }));
    let failed = |pod: &str, reason: &str| {
        becomes(pod, &format!("Failed {reason}"), || {
            field(pod, "{.status.phase} {.status.reason}")
        });
    };
    failed("second", &format!("OutOf{DONGLE}"));
    failed("large", "OutOfcpu");
    failed("port", "NodePorts");
    failed("elsewhere", "NodeAffinity");
    failed("windows", "PodOSNotSupported");

    hosts.kubectl(&["label", "node", NODE, "disk=ssd"]);
    hosts.apply(&bound("critical", |spec| {
        dongle(spec);
        spec["nodeSelector"] = json!({"disk": "ssd"});
        spec["priorityClassName"] = json!("system-node-critical");
    }));
    failed("holder", "Preempting");
    becomes("the critical pod's phase", "Running", || {
        field("critical", "{.status.phase}")
    });

    cluster.write(NODE, "manifests/web.json", &manifest("two"));
    becomes("the edited pod's answer", "two", || served("text"));
    becomes("its log", "two\n", || {
        let output = run(&mut hosts.kubectl_command(&["logs", MIRROR]), "");
        String::from_utf8_lossy(&output.stdout).into_owned()
    });
    fs::remove_file(node.path("manifests/web.json")).unwrap();
    becomes("the removed pod's mirror", "", || {
        field(MIRROR, "{.metadata.name}")
    });
    assert_eq!(served("text"), "");
}

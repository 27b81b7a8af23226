//! Rows: pods read whole and in part.

use super::*;
use serde_json::json;

fn decode(pod: &Value, fields: Fields) -> Result<Pod, serde_json::Error> {
    Pod::decode(pod.to_string().as_bytes(), fields)
}

#[test]
fn nulls_and_unknown_fields_are_ignored() {
    let object = json!({
        "metadata": {"name": "p", "creationTimestamp": null, "labels": null},
        "spec": {
            "containers": [{"name": "c", "resources": null, "hatch": 1, "ports": [{"containerPort": 80, "name": null}]}],
            "restartPolicy": "Never", "initContainers": null, "affinity": {"nodeAffinity": null}, "nodeName": "n",
        },
        "status": {"phase": null, "hatch": 1},
    });
    let pod = Pod::parse(&object).unwrap();
    assert_eq!(pod.spec.restart_policy, RestartPolicy::Never);
    assert_eq!(pod.spec.containers[0].name, "c");
    assert_eq!(pod.raw_status, json!({"hatch": 1}));
    let part = decode(&object, Fields::CONTROLLERS).unwrap();
    assert_eq!(part.spec.containers[0].ports, pod.spec.containers[0].ports);
    assert_eq!(
        (part.spec.node_name.as_str(), part.status.phase),
        ("n", PodPhase::Pending)
    );
}

#[test]
fn a_malformed_field_stops_only_its_readers() {
    let container = |field: &str, value: Value| json!({"containers": [{field: value}]});
    // Whether the agent, the controllers and the reader of references can read the spec.
    for (spec, expected) in [
        (json!({}), [true, true, true]),
        (
            container("livenessProbe", json!({"periodSeconds": -1})),
            [false, true, true],
        ),
        (
            container(
                "lifecycle",
                json!({"preStop": {"httpGet": {"port": 70000}}}),
            ),
            [false, true, true],
        ),
        (container("env", json!("none")), [false, true, false]),
        (json!({"restartPolicy": "Sometimes"}), [false, true, true]),
        (
            json!({"securityContext": {"runAsUser": "root"}}),
            [false, true, true],
        ),
        (
            json!({"volumes": [{"secret": {"secretName": "s", "defaultMode": -1}}]}),
            [false, true, true],
        ),
        (
            container("restartPolicy", json!("Sometimes")),
            [true, true, true],
        ),
        (
            container("resources", json!({"limits": {"cpu": "lots"}})),
            [false, false, true],
        ),
        (
            json!({"topologySpreadConstraints": [{"minDomains": -1}]}),
            [true, false, true],
        ),
        (json!({"containers": "none"}), [false, false, false]),
    ] {
        let pod = json!({"spec": spec});
        let found = [
            Pod::parse(&pod).is_ok(),
            decode(&pod, Fields::CONTROLLERS).is_ok(),
            decode(&pod, Fields::REFERENCES).is_ok(),
        ];
        assert_eq!(found, expected, "{spec}");
    }
}

#[test]
fn the_controllers_read_their_fields_as_the_agent_does() {
    let container = json!({
        "resources": {"requests": {"cpu": "1"}, "limits": {"memory": "1Gi"}}, "restartPolicy": "Always",
        "ports": [{"name": "web", "containerPort": 80, "hostPort": 81, "hostIP": "192.0.2.1", "protocol": "UDP"}],
    });
    let selector = json!({"matchLabels": {"a": "b"}});
    let object = json!({
        "spec": {
            "containers": [container], "initContainers": [container], "nodeName": "n", "hostNetwork": true,
            "overhead": {"cpu": "1m"}, "resources": {"requests": {"cpu": "3"}}, "priority": 5, "schedulerName": "s",
            "schedulingGates": [{"name": "g"}], "nodeSelector": {"a": "b"}, "tolerations": [{"operator": "Exists"}],
            "affinity": {"podAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": [{"labelSelector": selector}]}},
            "topologySpreadConstraints": [{"maxSkew": 1, "labelSelector": selector}],
            "terminationGracePeriodSeconds": 3, "hostname": "h", "subdomain": "d",
        },
        "status": {
            "phase": "Running", "podIP": "192.0.2.2", "podIPs": [{"ip": "192.0.2.2"}], "containerStatuses": [{"restartCount": 2}],
            "conditions": [{"type": "Ready", "status": "True", "lastProbeTime": null, "lastTransitionTime": "then"}],
        },
    });
    let (whole, part) = (
        Pod::parse(&object).unwrap(),
        decode(&object, Fields::CONTROLLERS).unwrap(),
    );
    assert_eq!((&part.spec, &part.status), (&whole.spec, &whole.status));
    assert_eq!(part.status.condition("Ready").unwrap().status, "True");
}

#[test]
fn an_unknown_phase_is_readable() {
    let pod = Pod::parse(&json!({"status": {"phase": "Hatching"}})).unwrap();
    assert_eq!(pod.status.phase, PodPhase::Unknown);
}

#[test]
fn pull_policy_follows_the_tag() {
    for (image, set, expected) in [
        ("busybox", None, "Always"),
        ("busybox:latest", None, "Always"),
        ("busybox:1.36", None, "IfNotPresent"),
        ("registry:5000/busybox", None, "Always"),
        ("registry:5000/busybox:1", None, "IfNotPresent"),
        ("busybox@sha256:00", None, "IfNotPresent"),
        ("busybox", Some("Never"), "Never"),
    ] {
        let container = Container {
            image: image.into(),
            image_pull_policy: set.map(str::to_owned),
            ..Default::default()
        };
        assert_eq!(container.pull_policy(), expected, "{image}");
    }
}

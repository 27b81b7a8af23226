//! Environments and the downward API.

use super::*;
use crate::session::ObjectKey;
use serde_json::json;

fn pod() -> Pod {
    Pod::parse(&json!({
        "metadata": {"name": "p", "namespace": "d", "uid": "u", "labels": {"app": "web", "tier": "a\"b"},
            "annotations": {"x/y": "z"}},
        "spec": {"nodeName": "n1", "containers": [{
            "name": "c",
            "resources": {"limits": {"cpu": "1500m"}, "requests": {"memory": "64Mi"}},
            "envFrom": [{"prefix": "M_", "configMapRef": {"name": "m"}}, {"secretRef": {"name": "nope", "optional": true}}],
            "env": [
                {"name": "A", "value": "1"},
                {"name": "B", "value": "$(A)-$(M_k)-$(NOPE)-$$(A)-$"},
                {"name": "M_k", "value": "own"},
                {"name": "C", "value": "$(M_k)"},
                {"name": "IP", "valueFrom": {"fieldRef": {"fieldPath": "status.podIP"}}},
                {"name": "APP", "valueFrom": {"fieldRef": {"fieldPath": "metadata.labels['app']"}}},
                {"name": "CPU", "valueFrom": {"resourceFieldRef": {"resource": "limits.cpu"}}},
                {"name": "CPU_M", "valueFrom": {"resourceFieldRef": {"resource": "limits.cpu", "divisor": "1m"}}},
                {"name": "MEM", "valueFrom": {"resourceFieldRef": {"resource": "requests.memory", "divisor": "1Mi"}}},
                {"name": "LIMIT", "valueFrom": {"resourceFieldRef": {"resource": "limits.memory"}}},
                {"name": "GONE", "valueFrom": {"configMapKeyRef": {"name": "m", "key": "none", "optional": true}}},
                {"name": "F", "valueFrom": {"fileKeyRef": {"key": "K"}}},
                {"name": "A", "valueFrom": {"fileKeyRef": {"key": "none", "optional": true}}},
                {"name": "S", "valueFrom": {"secretKeyRef": {"name": "s", "key": "k"}}},
            ],
        }]},
    }))
    .unwrap()
}

fn read_file(wanted: &FileKeyRef) -> Result<Option<String>, String> {
    Ok((wanted.key == "K").then(|| "file".to_owned()))
}

fn objects() -> Objects {
    let objects = Objects::default();
    let key = |resource: &str, name: &str| ObjectKey {
        resource: resource.into(),
        namespace: "d".into(),
        name: name.into(),
    };
    objects.set(key("configmaps", "m"), Some(&json!({"data": {"k": "v"}})));
    objects.set(
        key("secrets", "s"),
        Some(&json!({"data": {"k": "c2VjcmV0"}})),
    );
    objects.set(key("secrets", "nope"), None);
    objects
}

#[test]
fn the_environment_in_order() {
    let pod = pod();
    let ips = ["10.1.2.3".to_owned()];
    let downward = Downward {
        pod_ips: &ips,
        allocatable_memory: 1024,
        ..Downward::for_tests(&pod)
    };
    let found = environment(
        &pod.spec.containers[0],
        vec![],
        &downward,
        &objects(),
        &read_file,
    )
    .unwrap();
    let found: Vec<String> = found
        .into_iter()
        .map(|(name, value)| format!("{name}={value}"))
        .collect();
    assert_eq!(
        found,
        [
            "M_k=own",
            "A=1",
            "B=1-v-$(NOPE)-$(A)-$",
            "C=own",
            "IP=10.1.2.3",
            "APP=web",
            "CPU=2",
            "CPU_M=1500",
            "MEM=64",
            "LIMIT=1024",
            "F=file",
            "S=secret",
        ]
    );
    assert_eq!(
        field_value("metadata.labels", &downward).unwrap(),
        "app=\"web\"\ntier=\"a\\\"b\""
    );
    assert_eq!(
        field_value("spec.hatch", &downward),
        Err(EnvError::Field("spec.hatch".into()))
    );
}

#[test]
fn service_variables_can_be_referred_to_and_overridden() {
    let pod = pod();
    let downward = Downward::for_tests(&pod);
    let container: Container = serde_json::from_value(json!({"name": "c", "env": [
        {"name": "URL", "value": "redis://$(DB_SERVICE_HOST):$(DB_SERVICE_PORT)"},
        {"name": "DB_SERVICE_PORT", "value": "1"},
    ]}))
    .unwrap();
    let pair = |(name, value): (&str, &str)| (name.to_owned(), value.to_owned());
    let services = [
        ("DB_SERVICE_HOST", "10.96.0.7"),
        ("DB_SERVICE_PORT", "6379"),
    ];
    assert_eq!(
        environment(
            &container,
            services.map(pair).to_vec(),
            &downward,
            &objects(),
            &read_file
        )
        .unwrap(),
        [
            ("DB_SERVICE_HOST", "10.96.0.7"),
            ("DB_SERVICE_PORT", "1"),
            ("URL", "redis://10.96.0.7:6379"),
        ]
        .map(pair)
    );
}

#[test]
fn what_is_missing_has_kubernetes_words() {
    let pod = pod();
    let downward = Downward::for_tests(&pod);
    let error = |source: serde_json::Value| {
        let container: Container = serde_json::from_value(
            json!({"name": "c", "env": [{"name": "X", "valueFrom": source}]}),
        )
        .unwrap();
        environment(&container, vec![], &downward, &objects(), &read_file)
            .unwrap_err()
            .to_string()
    };
    for (source, expected) in [
        (
            json!({"secretKeyRef": {"name": "s", "key": "none"}}),
            "couldn't find key none in secret d/s",
        ),
        (
            json!({"secretKeyRef": {"name": "nope", "key": "k"}}),
            "secret \"nope\" not found",
        ),
        (
            json!({"configMapKeyRef": {"name": "later", "key": "k"}}),
            "configmap \"later\" has not arrived yet",
        ),
    ] {
        assert_eq!(error(source), expected);
    }
}

#[test]
fn a_missing_limit_is_the_pods_and_then_the_nodes() {
    let pod = Pod::parse(&json!({"spec": {
        "resources": {"limits": {"memory": "2Gi"}},
        "containers": [{"name": "c", "resources": {"limits": {"cpu": "0"}}}],
    }}))
    .unwrap();
    for (resource, expected) in [
        ("limits.cpu", "4"),
        ("limits.memory", "2147483648"),
        ("limits.ephemeral-storage", "5368709120"),
        ("requests.memory", "0"),
    ] {
        let reference = ResourceFieldRef {
            container_name: "c".to_owned(),
            resource: resource.to_owned(),
            divisor: None,
        };
        let found = resource_value(&reference, None, &Downward::for_tests(&pod));
        assert_eq!(found.unwrap(), expected, "{resource}");
    }
}

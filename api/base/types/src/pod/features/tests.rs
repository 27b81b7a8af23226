//! Tests which pods need a feature, and which nodes have it.

use serde_json::json;

use super::*;
use crate::pod::{Fields, Pod};

fn spec(spec: &Value) -> PodSpec {
    Pod::parse(&json!({"spec": spec})).unwrap().spec
}

fn container(fields: Value) -> Value {
    json!({"initContainers": [fields]})
}

fn volume(fields: Value) -> Value {
    json!({"volumes": [fields]})
}

fn projected(source: Value) -> Value {
    volume(json!({"projected": {"sources": [{"serviceAccountToken": {}}, source]}}))
}

#[test]
fn the_table_is_sorted_by_name() {
    assert!(TABLE.is_sorted_by(|a, b| a.name < b.name));
}

#[test]
fn the_scheduler_sees_what_a_pod_needs_through_its_mask() {
    let rule = |action: &str| container(json!({"restartPolicyRules": [{"action": action}]}));
    let key = |kind: &str| projected(json!({"podCertificate": {"keyType": kind}}));
    for (spec, expected) in [
        (rule("Restart"), ""),
        (
            rule("RestartAllContainers"),
            "RestartAllContainersOnContainerExits",
        ),
        (key("ED25519"), ""),
        (key("MLDSA65"), "PodCertificateMLDSA"),
        (volume(json!({"emptyDir": {"mode": 0o700}})), ""),
    ] {
        let json = json!({"spec": spec}).to_string();
        let pod = Pod::decode(json.as_bytes(), Fields::CONTROLLERS).unwrap();
        let needed = FeatureSet::needed_to_schedule(&pod.spec);
        assert_eq!(needed.to_string(), expected, "{spec}");
    }
}

#[test]
fn a_field_with_its_default_needs_no_feature() {
    let probe = |handler: Value| container(json!({"startupProbe": handler}));
    let (items, owners) = (
        json!({"items": [{}, {"user": 0}]}),
        "AtomicWriteVolumeUserFields",
    );
    #[rustfmt::skip]
    let rows = [
        (probe(json!({"httpGet": {"protocol": "HTTP1"}})), ""),
        (probe(json!({"httpGet": {"protocol": "HTTP2"}})), "H2CContainerProbe"),
        (probe(json!({"grpc": {"mode": "Plaintext"}})), ""),
        (probe(json!({"grpc": {"mode": "TLS"}})), "GRPCContainerProbeTLS"),
        (container(json!({"lifecycle": {"stopSignal": "SIGINT"}})), "ContainerStopSignals"),
        (volume(json!({"emptyDir": {}})), ""),
        (volume(json!({"emptyDir": {"mode": 0}})), "EmptyDirVolumeMode"),
        (projected(json!({"configMap": {"items": [{"mode": 0o400}]}})), ""),
        (volume(json!({"configMap": {"defaultUser": 7}})), owners),
        (volume(json!({"secret": items})), owners),
        (volume(json!({"downwardAPI": {"defaultUser": 7}})), owners),
        (volume(json!({"projected": {"defaultUser": 7}})), owners),
        (projected(json!({"downwardAPI": items})), owners),
        (projected(json!({"clusterTrustBundle": {"user": 7}})), owners),
    ];
    for (fields, expected) in rows {
        let needed = FeatureSet::needed_to_apply(&spec(&fields));
        assert_eq!(needed.to_string(), expected, "{fields}");
    }
}

#[test]
fn a_resize_needs_the_feature_of_what_it_changes() {
    let cpu = |amount: &str| json!({"resources": {"requests": {"cpu": amount}}});
    let sidecar = |amount: &str| {
        let mut fields = cpu(amount);
        fields["restartPolicy"] = json!("Always");
        container(fields)
    };
    let size = |limit: Value| volume(json!({"emptyDir": {"medium": "Memory", "sizeLimit": limit}}));
    let volumes = "InPlacePodVerticalScalingMemoryBackedVolumes";
    #[rustfmt::skip]
    let rows = [
        (cpu("1"), cpu("2"), "InPlacePodLevelResourcesVerticalScaling"),
        (container(cpu("1")), container(cpu("2")), "InPlacePodVerticalScalingInitContainers"),
        (sidecar("1"), sidecar("2"), ""),
        (size(json!("1Ki")), size(json!("1024")), ""),
        (size(json!("1Ki")), size(json!("2Ki")), volumes),
        (size(json!("1Ki")), size(Value::Null), volumes),
    ];
    for (old, new, expected) in rows {
        let needed = FeatureSet::needed_to_resize(&spec(&old), &spec(&new));
        assert_eq!(needed.to_string(), expected, "{new}");
    }
}

#[test]
fn a_node_has_what_it_declares_and_what_its_version_implies() {
    use Feature::{H2cProbe, MlDsaCertificates, RestartAllContainers};

    let agent = FeatureSet::declared_by_agent().names();
    let restart = ["RestartAllContainersOnContainerExits", "Unknown"];
    #[rustfmt::skip]
    let rows: [(&[&str], _, _, &[Feature]); 6] = [
        (&agent, "v1.38.0-reckon-0.7.0", "containerd://2.1.9", &[H2cProbe, MlDsaCertificates, RestartAllContainers]),
        (&restart, "v1.37.0-reckon-0.6.0", "containerd://2.1.9", &[RestartAllContainers]),
        (&[], "v1.37.0-reckon-0.6.0", "simulated://1", &[H2cProbe, MlDsaCertificates, RestartAllContainers]),
        (&[], "v1.34.3", "containerd://1.6.20", &[RestartAllContainers]),
        (&[], "v1.38.0", "containerd://2.1.9", &[H2cProbe]),
        (&[], "", "", &[]),
    ];
    for (declared, version, runtime, expected) in rows {
        let info = json!({"kubeletVersion": version, "containerRuntimeVersion": runtime});
        let node = json!({"status": {"declaredFeatures": declared, "nodeInfo": info}});
        let features = NodeDescription::of(&node).features();

        let mut found = vec![H2cProbe, MlDsaCertificates, RestartAllContainers];
        found.retain(|it| features.contains(*it));
        assert_eq!(found, expected, "{node}");
    }
}

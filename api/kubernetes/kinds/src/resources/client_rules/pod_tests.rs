//! A client's pods against the rules for pod-level resources, label keys, and the fields that Kubernetes 1.38 has turned on.

use super::validate;
use crate::kind::Context;
use crate::resources::recorded::{context, decoded};
use crate::resources::strategy;
use crate::testing::example::builtin;
use crate::testing::{patched, yaml};
use serde_json::json;
use types::json::{items, text};

/// Each row has a pod's spec, the fields of its container, and the start of its one refusal, if it has one.
#[track_caller]
fn check(rows: &[(&str, &str, &str)]) {
    let kind = builtin("pods");
    let client = Context {
        client_rules: Some(validate),
        ..context()
    };
    for (spec, container, expected) in rows {
        let mut spec = yaml(spec);
        spec["containers"] = json!([patched(&json!({"name": "a", "image": "a"}), container)]);
        let metadata = json!({"name": "a", "namespace": "a", "labels": {"tenant": "a"}});
        let mut pod = decoded(&kind, json!({"metadata": metadata, "spec": spec}));

        let refusal = strategy::create(&kind, &mut pod, &client).err();
        let details = refusal.map_or_default(|refusal| refusal.details);
        let causes = items(&details["causes"]).iter();
        let causes = causes.map(|it| format!("{}: {}", text(&it["field"]), text(&it["message"])));
        let causes = Vec::from_iter(causes);
        assert!(
            causes.len() == usize::from(!expected.is_empty())
                && causes.iter().all(|cause| cause.starts_with(expected)),
            "{spec}\nfound {causes:#?}\nexpected {expected}"
        );
    }
}

#[test]
#[rustfmt::skip]
fn pod_level_resources_cover_the_containers() {
    let two = "{resources: {requests: {cpu: '2'}}}";
    let pages = "{resources: {limits: {cpu: '1', hugepages-2Mi: 4Mi}}}";
    check(&[
        ("{resources: {}}", two, ""),
        ("{resources: {requests: {cpu: '2'}}}", two, ""),
        ("{resources: {requests: {cpu: '1'}}}", two, r#"spec.resources.requests[cpu]: Invalid value: "1": must be greater than or equal to aggregate container requests of 2"#),
        ("{resources: {requests: {cpu: '2'}}, initContainers: [{name: i, image: i, resources: {requests: {cpu: '2'}}}]}", two, ""),
        ("{resources: {requests: {cpu: '2'}}, initContainers: [{name: i, image: i, restartPolicy: Always, resources: {requests: {cpu: 1m}}}]}", two, "spec.resources.requests[cpu]: Invalid"),
        ("{resources: {limits: {cpu: '1'}}}", two, r#"spec.resources.requests: Invalid value: "2": must be less than or equal to cpu limit of 1"#),
        ("{resources: {limits: {cpu: '2'}}}", "{resources: {requests: {cpu: '1'}, limits: {cpu: '3'}}}", r#"spec.resources.containers[0][cpu].limits: Invalid value: "3": must be less than or equal to pod limits of 2"#),
        ("{resources: {limits: {cpu: '2'}}, initContainers: [{name: i, image: i, resources: {requests: {cpu: '1'}, limits: {cpu: '3'}}}]}", "{}", "spec.initContainers[0].resources.limits[cpu]: Invalid"),
        ("{resources: {requests: {cpu: '1'}}}", pages, ""),
        ("{resources: {limits: {hugepages-2Mi: 2Mi}}}", "{}", "spec.resources: Forbidden: HugePages require cpu or memory"),
        ("{}", "{resources: {limits: {hugepages-2Mi: 2Mi}}}", "spec.containers[0].resources: Forbidden: HugePages require"),
        ("{resources: {limits: {ephemeral-storage: 1Gi}}}", "{}", r#"spec.resources.limits[ephemeral-storage]: Unsupported value: "ephemeral-storage": supported values: "cpu", "hugepages-", "memory""#),
        ("{resources: {limits: {example.com/a: '1'}}}", "{}", "spec.resources.limits[example.com/a]: Unsupported value"),
        ("{resources: {limits: {pods: '1'}}}", "{}", "spec.resources.limits[pods]: Unsupported value"),
        ("{resources: {limits: {speed: '1'}}}", "{}", r#"spec.resources.limits[speed]: Invalid value: "speed": must be a standard resource type or fully qualified"#),
        ("{resources: {limits: {pids: '100'}}}", "{}", "spec.resources.limits[pids]: Forbidden"),
        ("{resources: {claims: [{name: a}]}}", "{}", "spec.resources.claims: Forbidden"),
        ("{resources: {}, os: {name: windows}}", "{}", "spec.resources: Forbidden: may not be set for a windows pod"),
    ]);
}

#[test]
#[rustfmt::skip]
fn a_template_has_whole_huge_pages_for_all_its_containers() {
    let deployment = |own: &str| yaml(&format!("{{spec: {{template: {{spec: {{resources: {{limits: {{cpu: '1', hugepages-2Mi: {own}}}}}, \
        containers: [{{resources: {{limits: {{cpu: '1', hugepages-2Mi: 4Mi}}}}}}, {{resources: {{limits: {{cpu: '1', hugepages-2Mi: 4Mi}}}}}}]}}}}}}}}"));
    for (own, expected) in [
        ("8Mi", ""),
        ("6Mi", "must be greater than or equal to aggregate container limits of 8Mi"),
        ("9Mi", "9Mi is not positive integer multiple of hugepages-2Mi"),
    ] {
        let errors = validate(&builtin("deployments"), &deployment(own));
        assert_eq!(String::from_iter(errors.iter().map(|error| error.detail.as_str())), expected);
    }
}

#[test]
#[rustfmt::skip]
fn signals_protocols_modes_and_owners_are_validated() {
    let (linux, windows) = ("{os: {name: linux}}", "{os: {name: windows}}");
    check(&[
        (linux, "{lifecycle: {stopSignal: SIGRTMIN+3}}", ""),
        (linux, "{lifecycle: {stopSignal: TERM}}", "spec.containers[0].lifecycle.stopSignal: Unsupported value"),
        (windows, "{lifecycle: {stopSignal: SIGUSR1}}", "spec.containers[0].lifecycle.stopSignal: Unsupported value"),
        ("{}", "{lifecycle: {stopSignal: SIGTERM}}", "spec.containers[0].lifecycle.stopSignal: Forbidden"),
        ("{}", "{livenessProbe: {httpGet: {port: 1, protocol: HTTP2}}, startupProbe: {grpc: {port: 1, mode: TLS}}}", ""),
        ("{}", "{livenessProbe: {httpGet: {port: 1, protocol: HTTP2, scheme: HTTPS}}}", "spec.containers[0].livenessProbe.httpGet.protocol: Invalid"),
        ("{}", "{livenessProbe: {httpGet: {port: 1, protocol: HTTP2, host: a}}}", "spec.containers[0].livenessProbe.httpGet.host: Invalid"),
        ("{}", "{lifecycle: {preStop: {httpGet: {port: 1, protocol: h2c}}}}", "spec.containers[0].lifecycle.preStop.httpGet.protocol: Unsupported"),
        ("{}", "{readinessProbe: {grpc: {port: 1, mode: tls}}}", "spec.containers[0].readinessProbe.grpc.mode: Unsupported"),
        ("{volumes: [{name: a, emptyDir: {mode: 1023}}, {name: b, configMap: {name: a, defaultUser: 0}}]}", "{}", ""),
        ("{volumes: [{name: a, emptyDir: {mode: 1024}}]}", "{}", "spec.volumes[0].emptyDir.mode: Invalid"),
        ("{volumes: [{name: a, secret: {secretName: a, defaultUser: -1}}]}", "{}", "spec.volumes[0].secret.defaultUser: Invalid"),
        ("{volumes: [{name: a, configMap: {name: a, items: [{key: a, path: a, user: 2147483648}]}}]}", "{}", "spec.volumes[0].configMap.items[0].user: Invalid"),
        ("{volumes: [{name: a, downwardAPI: {items: [{path: a, user: -1, fieldRef: {fieldPath: metadata.name}}]}}]}", "{}", "spec.volumes[0].downwardAPI.user: Invalid"),
        ("{volumes: [{name: a, projected: {sources: [{serviceAccountToken: {path: a, user: -1}}]}}]}", "{}", "spec.volumes[0].projected.sources[0].serviceAccountToken.user: Invalid"),
        ("{volumes: [{name: a, projected: {sources: [{podCertificate: {signerName: a.io/a, keyPath: a, keyType: MLDSA65}}]}}]}", "{}", ""),
        ("{podNetwork: Default}", "{}", ""),
        ("{podNetwork: Isolated}", "{}", "spec.podNetwork: Forbidden"),
        ("{securityContext: {seccompProfile: {type: OCI, oci: {ref: a}}}}", "{}", "spec.securityContext.seccompProfile.type: Unsupported"),
        ("{securityContext: {seccompProfile: {type: RuntimeDefault, localhostProfile: a}}}", "{}", "spec.securityContext.seccompProfile.localhostProfile: Invalid"),
        ("{}", "{env: [{name: A, valueFrom: {}}]}", "spec.containers[0].env[0].valueFrom: Invalid"),
    ]);
}

#[test]
#[rustfmt::skip]
fn a_label_key_is_in_a_selector_only_by_the_merge() {
    let term = |fields: &str| format!("{{affinity: {{podAffinity: {{requiredDuringSchedulingIgnoredDuringExecution: [{{topologyKey: a, {fields}}}]}}}}}}");
    let path = "spec.affinity.podAffinity.requiredDuringSchedulingIgnoredDuringExecution[0]";
    check(&[
        (&term("labelSelector: {}, matchLabelKeys: [tenant]"), "{}", ""),
        (&term("labelSelector: {matchLabels: {tenant: a}}, mismatchLabelKeys: [tenant]"), "{}", ""),
        (&term("labelSelector: {matchLabels: {tenant: a}}, matchLabelKeys: [tenant]"), "{}", &format!("{path}[0]: Invalid value: \"tenant\": exists in both")),
        (&term("labelSelector: {}, matchLabelKeys: [b], mismatchLabelKeys: [b]"), "{}", &format!("{path}.matchLabelKeys[0]: Invalid")),
    ]);
}

//! Finds the objects and credentials of a source that Reckon cannot take over.

use super::report::Report;
use crate::source::Snapshot;
use admission::plugins::node_port_range::NodePortRange;
use apiserver::service_accounts::keys;
use eventstore::{LEASES, Object, Time};
use kinds::catalog::Catalog;
use kinds::resources::disabled_fields;
use security::https::certificates;
use serde_json::Value;
use std::collections::BTreeSet;
use types::json::{items, text};

pub(super) fn version(version: &Value, report: &mut Report) {
    let served = types::kubernetes_minor();
    if text(&version["minor"])
        .trim_end_matches('+')
        .parse()
        .is_ok_and(|minor: u32| minor > served)
    {
        report.refuse(
            "version",
            format!(
                "the source is {}, and Reckon drops the fields that Kubernetes 1.{served} lacks",
                text(&version["gitVersion"])
            ),
        );
    }
}

pub(super) fn credentials(
    snapshot: &Snapshot,
    ca_pem: &str,
    token_keys: &[Value],
    report: &mut Report,
) {
    let own = certificates(ca_pem.as_bytes());
    let published = |name: &str, field: &str| {
        certificates(
            text(&snapshot.get("configmaps", "kube-system", name)["data"][field]).as_bytes(),
        )
    };
    if own
        .first()
        .is_none_or(|own| !published("kube-root-ca.crt", "ca.crt").contains(own))
    {
        report.refuse(
            "server-ca",
            "pods do not trust ca.crt; set --pki to this cluster's directory",
        );
    }
    if !published("extension-apiserver-authentication", "client-ca-file")
        .iter()
        .all(|ca| own.contains(ca))
    {
        report.refuse("client-ca", "client certificates have a CA of their own, as in k3s, and Reckon has one CA for servers and clients");
    }
    if token_keys.is_empty()
        || token_keys
            .iter()
            .any(|jwk| keys::imported(jwk, Time::default()).is_none())
    {
        report.refuse("token-keys", "only RSA keys that are published at /openid/v1/jwks carry over, so pods' tokens would stop working");
    }
}

pub(super) fn is_served(object: &Object, custom: &BTreeSet<String>) -> bool {
    match Catalog::builtin().by_resource(&object.key.resource) {
        Some(kind) => object.bytes.starts_with(
            format!(
                r#"{{"kind":"{}","apiVersion":"{}""#,
                kind.kind,
                kind.api_version()
            )
            .as_bytes(),
        ),
        None => custom.contains(&*object.key.resource),
    }
}

/// Each as the object's key and the field's path.
fn fields_without_effect(object: &Object) -> Vec<String> {
    let catalog = Catalog::builtin();
    let Some(kind) = catalog.by_resource(&object.key.resource) else {
        return Vec::new();
    };

    let paths = disabled_fields::used_by(kind, &object.to_value());
    Vec::from_iter(paths.iter().map(|path| format!("{} {path}", object.key)))
}

pub(super) fn objects(snapshot: &Snapshot, report: &mut Report) {
    let custom = snapshot.custom_resources();
    let unserved = snapshot
        .objects
        .values()
        .filter(|it| !is_served(it, &custom));
    report.refuse_for("resources", "Reckon does not serve these resources in the source's version, so their objects would be lost", BTreeSet::from_iter(unserved.map(|it| &it.key.resource)));
    report.refuse_for(
        "fields",
        "these fields belong to features that Reckon lacks, and would have no effect",
        snapshot.objects.values().flat_map(fields_without_effect),
    );
    let range = NodePortRange::of_namespace(&snapshot.get("namespaces", "", "kube-system"));
    let outside = snapshot.list("services").filter(|(_, service)| {
        let ports = items(&service["spec"]["ports"])
            .iter()
            .map(|port| &port["nodePort"])
            .chain([&service["spec"]["healthCheckNodePort"]]);
        ports
            .filter_map(Value::as_u64)
            .any(|port| !u16::try_from(port).is_ok_and(|port| range.contains(port)))
    });
    report.refuse_for(
        "node-ports",
        &format!("node ports must be within {range}"),
        outside.map(|(key, _)| key),
    );
    if !text(&snapshot.get("configmaps", "kube-system", "kubelet-config")["data"]["kubelet"])
        .contains("serverTLSBootstrap: true")
    {
        report.note("kubelet-certificates", "logs, exec and top need kubelets with a signed serving certificate: set serverTLSBootstrap, and approve their requests");
    }
}

/// `later` was taken a few seconds after `copied`.
pub fn check_writers(copied: &Snapshot, later: &Snapshot, report: &mut Report) {
    let is_renewed = |name: &&str| {
        copied.get(LEASES, "kube-system", name) != later.get(LEASES, "kube-system", name)
    };
    report.refuse_for(
        "controllers",
        "stop these on every machine first",
        ["kube-controller-manager", "kube-scheduler"]
            .into_iter()
            .filter(is_renewed),
    );
    report.refuse_for(
        "writers",
        "these changed during the import, and the change would be lost; stop their writers",
        copied.changes_until(later),
    );
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::source::object_of;
    use kinds::kind::Kind;
    use serde_json::json;
    use std::path::Path;

    fn names(check: impl FnOnce(&mut Report)) -> String {
        let mut report = Report::default();
        check(&mut report);
        Vec::from_iter(report.refusals.into_iter().map(|it| it.name)).join(" ")
    }

    #[test]
    fn objects_are_refused_by_name() {
        for (resource, api_version, kind, spec, expected) in [
            (
                "services",
                "v1",
                "Service",
                json!({"ports": [{"nodePort": 30_000}]}),
                "",
            ),
            (
                "services",
                "v1",
                "Service",
                json!({"ports": [{"nodePort": 8_080}]}),
                "node-ports",
            ),
            (
                "batch/cronjobs",
                "batch/v1beta1",
                "CronJob",
                json!({}),
                "resources",
            ),
            (
                "policy/podsecuritypolicies",
                "policy/v1beta1",
                "PodSecurityPolicy",
                json!({}),
                "resources",
            ),
            (
                "resource.k8s.io/resourceclaims",
                "resource.k8s.io/v1beta1",
                "ResourceClaim",
                json!({}),
                "resources",
            ),
            (
                "resource.k8s.io/resourceclaims",
                "resource.k8s.io/v1",
                "ResourceClaim",
                json!({"devices": {"requests": [{"exactly": {"capacity": {"requests": {"memory": "1Gi"}}}}]}}),
                "",
            ),
            (
                "resource.k8s.io/resourceslices",
                "resource.k8s.io/v1",
                "ResourceSlice",
                json!({"skipNodeOperations": ["*"]}),
                "fields",
            ),
            (
                "apps/statefulsets",
                "apps/v1",
                "StatefulSet",
                json!({"updateStrategy": {"type": "Recreate"}}),
                "",
            ),
        ] {
            let snapshot = Snapshot::of([(
                resource,
                json!({"apiVersion": api_version, "kind": kind, "metadata": {"name": "a"}, "spec": spec}),
            )]);
            assert_eq!(names(|report| objects(&snapshot, report)), expected);
        }
        assert_eq!(
            ["37", "38", "38+", "39"]
                .map(|minor| names(|report| version(&json!({"minor": minor}), report))),
            ["", "", "", "version"]
        );
    }

    /// The bodies of a recorded kube-apiserver's answers, in one area.
    fn recorded_answers(area: &str) -> Vec<Value> {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/data/exchanges");
        let mut bodies = Vec::new();
        for file in std::fs::read_dir(root.join(area)).unwrap() {
            let bytes = std::fs::read(file.unwrap().path()).unwrap();
            let scenario: Value = serde_json::from_slice(&bytes).unwrap();
            let steps = items(&scenario["steps"]).iter();
            bodies.extend(steps.map(|step| step["expect"]["body"].clone()));
        }
        bodies
    }

    #[test]
    fn every_resource_of_the_recorded_kubernetes_can_be_imported() {
        let answers = recorded_answers("discovery");
        let mut empty = Vec::new();
        for group in answers.iter().flat_map(|it| items(&it["items"])) {
            let name = text(&group["metadata"]["name"]);
            let within = |last: &Value| match name {
                "" => text(last).to_owned(),
                name => format!("{name}/{}", text(last)),
            };
            // The first version is the preferred one. The group events.k8s.io shows the core group's Events again.
            let version = &group["versions"][0];
            for resource in items(&version["resources"]) {
                if items(&resource["verbs"]).contains(&json!("watch")) && name != "events.k8s.io" {
                    let object = json!({"apiVersion": within(&version["version"]), "kind": resource["responseKind"]["kind"], "metadata": {"name": "a"}});
                    empty.push(object_of(&within(&resource["resource"]), &object).unwrap());
                }
            }
        }

        assert!(empty.len() > 55, "only {} resources", empty.len());
        for object in empty {
            assert!(is_served(&object, &BTreeSet::new()), "{}", object.key);
        }
    }

    #[test]
    fn the_recorded_kubernetes_adds_no_field_that_is_refused() {
        let catalog = Catalog::builtin();
        let mut checked = 0;
        for mut body in ["controllers", "crud", "defaulting"]
            .into_iter()
            .flat_map(recorded_answers)
        {
            let is_own = |kind: &&Kind| body["kind"] == kind.kind.as_str();
            let Some(kind) = catalog.served().iter().find(is_own) else {
                continue;
            };
            body["metadata"] = json!({"name": "a"});

            let object = object_of(&kind.resource(), &body).unwrap();
            assert_eq!(fields_without_effect(&object), [""; 0]);
            checked += 1;
        }
        assert!(checked > 100, "only {checked} objects were checked");
    }

    #[test]
    fn credentials_are_refused_by_name() {
        let pem =
            |body| format!("-----BEGIN CERTIFICATE-----\n{body}\n-----END CERTIFICATE-----\n");
        let map = |name, field: &str, body| {
            (
                "configmaps",
                json!({"metadata": {"namespace": "kube-system", "name": name}, "data": {field: pem(body)}}),
            )
        };
        for (server, client, key_type, expected) in [
            ("AAAA", "AAAA", "RSA", ""),
            ("BBBB", "AAAA", "RSA", "server-ca"),
            ("AAAA", "BBBB", "RSA", "client-ca"),
            ("AAAA", "AAAA", "EC", "token-keys"),
        ] {
            let snapshot = Snapshot::of([
                map("kube-root-ca.crt", "ca.crt", server),
                map(
                    "extension-apiserver-authentication",
                    "client-ca-file",
                    client,
                ),
            ]);
            let key = json!({"kid": "a", "kty": key_type, "n": "AQAB", "e": "AQAB"});
            assert_eq!(
                names(|report| credentials(&snapshot, &pem("AAAA"), &[key], report)),
                expected
            );
        }
    }

    #[test]
    fn only_a_lost_edit_counts_as_a_writer() {
        let pod = |spec, status| {
            Snapshot::of([(
                "pods",
                json!({"metadata": {"name": "a"}, "spec": spec, "status": status}),
            )])
        };
        for (later, expected) in [
            (pod(1, 2), ""),
            (pod(2, 1), "writers"),
            (Snapshot::default(), "writers"),
        ] {
            assert_eq!(
                names(|report| check_writers(&pod(1, 1), &later, report)),
                expected
            );
        }
    }
}

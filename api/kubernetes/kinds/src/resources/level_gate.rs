//! The fields and values of Kubernetes 1.38 that release 0.6 would refuse or misread after a rollback. Admission refuses a write that adds
//! one until the upgrade is finished. The fields that 0.6 drops are dropped until then, in `disabled_fields`.

use super::certificates::{pod_request, request};
use super::paths::{any_at, pod_spec_path};
use crate::kind::Kind;
use serde_json::Value;
use types::json::{items, text};

/// In place of a kind: the row's path begins at the spec of a pod or of a template.
const POD_SPEC: &str = "PodSpec";

struct Row {
    kind: &'static str,
    /// A [field path](super::paths).
    path: &'static str,
    is_newer: fn(&Value) -> bool,
    /// Names the value in the refusal.
    what: &'static str,
}

const ROWS: &[Row] = &[
    Row {
        kind: POD_SPEC,
        path: "volumes.projected.sources.podCertificate.keyType",
        is_newer: |key_type| text(key_type).starts_with("MLDSA"),
        what: "an ML-DSA key",
    },
    Row {
        kind: "CertificateSigningRequest",
        path: "spec",
        is_newer: request::has_ml_dsa_key,
        what: "an ML-DSA key",
    },
    Row {
        kind: "PodCertificateRequest",
        path: "spec",
        is_newer: pod_request::has_ml_dsa_key,
        what: "an ML-DSA key",
    },
    Row {
        kind: "StatefulSet",
        path: "spec.updateStrategy.type",
        is_newer: |strategy| strategy == "Recreate",
        what: "the strategy Recreate",
    },
    Row {
        kind: "Service",
        path: "spec",
        is_newer: |spec| {
            let mut ports = items(&spec["ports"]).iter();
            spec["type"] == "LoadBalancer" && ports.any(|port| port["port"] == 10250)
        },
        what: "a LoadBalancer with port 10250",
    },
    Row {
        kind: "DeviceTaintRule",
        path: "spec.deviceSelector.all",
        is_newer: is_set,
        what: "this field",
    },
    Row {
        kind: "ResourceSlice",
        path: "spec.devices.capacity.*.requestPolicy",
        is_newer: super::resource::slice::policy::needs_fractional_steps,
        what: "a fractional range with a step above 1",
    },
    cel_method("CustomResourceDefinition", "spec.versions"),
    cel_method("DeviceClass", "spec.selectors"),
    cel_method("MutatingAdmissionPolicy", "spec"),
    cel_method("MutatingWebhookConfiguration", "webhooks.matchConditions"),
    cel_method("ResourceClaim", "spec.devices.requests"),
    cel_method("ResourceClaimTemplate", "spec.spec.devices.requests"),
    cel_method("ValidatingAdmissionPolicy", "spec"),
    cel_method("ValidatingWebhookConfiguration", "webhooks.matchConditions"),
];

const fn cel_method(kind: &'static str, path: &'static str) -> Row {
    Row {
        kind,
        path,
        is_newer: calls_newer_method,
        what: "the CEL function includes or isMask",
    }
}

/// Whether a CEL expression at any depth calls a method that 0.6 cannot compile.
fn calls_newer_method(value: &Value) -> bool {
    const EXPRESSIONS: [&str; 4] = ["expression", "messageExpression", "rule", "valueExpression"];
    match value {
        Value::Array(list) => list.iter().any(calls_newer_method),
        Value::Object(map) => map.iter().any(|(field, inner)| match inner {
            Value::String(source) if EXPRESSIONS.contains(&field.as_str()) => {
                cel::calls_method(source, &["includes", "isMask"])
            }
            _ => calls_newer_method(inner),
        }),
        _ => false,
    }
}

fn is_set(value: &Value) -> bool {
    !value.is_null()
}

/// A value that needs the upgrade to be finished.
#[derive(Debug)]
pub struct NewerValue {
    pub path: String,
    /// As in "the strategy Recreate".
    pub what: &'static str,
}

/// The first such value that `new` has and the stored object `old` does not.
pub fn first_added(kind: &Kind, old: Option<&Value>, new: &Value) -> Option<NewerValue> {
    rows_of(kind).find_map(|(path, row)| {
        let has_it = |object: &Value| any_at(object, &path, row.is_newer);
        let is_added = has_it(new) && !old.is_some_and(has_it);
        is_added.then_some(NewerValue {
            path,
            what: row.what,
        })
    })
}

/// A kind's rows, each with its whole path.
fn rows_of(kind: &Kind) -> impl Iterator<Item = (String, &'static Row)> {
    let pod_spec = pod_spec_path(&kind.resource());
    let rows = ROWS.iter().filter(|_| kind.definition.is_none());
    rows.filter_map(move |row| match &pod_spec {
        Some(spec) if row.kind == POD_SPEC => Some((format!("{spec}.{}", row.path), row)),
        _ => (row.kind == kind.kind).then(|| (row.path.to_owned(), row)),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::resources::{disabled_fields, rows};
    use crate::testing::example::builtin;
    use crate::testing::yaml;
    use eventstore::VERSION_KUBERNETES_1_38;
    use schema::{Schema, Type};
    use sha2::{Digest, Sha256};
    use std::collections::BTreeSet;

    #[test]
    #[rustfmt::skip]
    fn only_a_write_that_adds_a_newer_value_is_found() {
        let key = |name: &str| format!("{{volumes: [{{projected: {{sources: [{{podCertificate: {{keyType: {name}}}}}]}}}}]}}");
        let in_cron_job = |spec: String| format!("{{jobTemplate: {{spec: {{template: {{spec: {spec}}}}}}}}}");
        // The resource, a spec that 0.6 reads, a newer one, and the path in the refusal.
        let rows: &[(&str, &str, &str, &str)] = &[
            ("pods", &key("ED25519"), &key("MLDSA44"), "spec.volumes.projected.sources.podCertificate.keyType"),
            ("cronjobs", &in_cron_job(key("RSA3072")), &in_cron_job(key("MLDSA87")), "spec.jobTemplate.spec.template.spec.volumes.projected.sources.podCertificate.keyType"),
            ("statefulsets", "{updateStrategy: {type: OnDelete}}", "{updateStrategy: {type: Recreate}}", "spec.updateStrategy.type"),
            ("services", "{type: NodePort, ports: [{port: 10250}]}", "{type: LoadBalancer, ports: [{port: 10250}]}", "spec"),
            ("validatingadmissionpolicies", "{validations: [{expression: 'a.contains(b)', message: 'a.includes(b)'}]}", "{variables: [{expression: 'a.includes(b)'}]}", "spec"),
            ("customresourcedefinitions", "{versions: [{schema: {description: 'a.isMask()'}}]}", "{versions: [{schema: {x-kubernetes-validations: [{rule: 'a.isMask()'}]}}]}", "spec.versions"),
            ("devicetaintrules", "{deviceSelector: {}}", "{deviceSelector: {all: true}}", "spec.deviceSelector.all"),
            ("resourceslices", "{devices: [{capacity: {m: {requestPolicy: {default: '1', validRange: {min: '1', step: 500m}}}}}]}", "{devices: [{capacity: {m: {requestPolicy: {default: '1', validRange: {min: '1', step: 1500m}}}}}]}", "spec.devices.capacity.*.requestPolicy"),
        ];
        for (resource, older, newer, path) in rows {
            let [older, newer] = [older, newer].map(|spec| yaml(&format!("{{spec: {spec}}}")));
            let found = |old: Option<&Value>, new: &Value| first_added(&builtin(resource), old, new).map(|it| it.path);
            assert_eq!(found(None, &newer).as_deref(), Some(*path));
            assert_eq!(found(Some(&older), &newer).as_deref(), Some(*path));
            assert_eq!([found(None, &older), found(Some(&newer), &newer), found(Some(&newer), &older)], [None, None, None], "{resource}");
        }
    }

    /// Release 0.6 stores them too, so a driver that publishes them must go on working during the upgrade.
    #[test]
    fn list_attributes_need_no_finished_upgrade() {
        let slice = yaml("{spec: {devices: [{attributes: {a: {ints: [1]}}}]}}");
        assert!(first_added(&builtin("resourceslices"), None, &slice).is_none());
    }

    /// Adds the field paths below `path`. A type is not followed into itself.
    fn add_fields<'a>(
        schema: &'a Schema,
        path: &str,
        outer: &mut Vec<&'a str>,
        found: &mut BTreeSet<String>,
    ) {
        if outer.contains(&schema.name.as_str()) {
            return;
        }

        outer.push(&schema.name);
        for field in schema.fields() {
            let own = format!("{path}{}", field.name);
            let (mut ty, mut below) = (&field.ty, format!("{own}."));
            while let Some(element) = ty.element() {
                if matches!(ty, Type::Map(_)) {
                    below.push_str("*.");
                }
                ty = element;
            }
            if let Some(inner) = ty.schema() {
                add_fields(inner, &below, outer, found);
            }
            found.insert(own);
        }
        outer.pop();
    }

    /// The count and the digest are those of the same list, made from the schemas of release 0.6.
    #[test]
    fn each_field_that_release_0_6_lacks_is_refused_or_dropped() {
        let mut stored = BTreeSet::new();
        for kind in rows().map(|row| row.to_kind()) {
            let mut fields = BTreeSet::new();
            add_fields(kind.schema(), "", &mut Vec::new(), &mut fields);

            let mut unstored = disabled_fields::paths(&kind, VERSION_KUBERNETES_1_38 - 1);
            for (path, row) in rows_of(&kind) {
                assert!(fields.contains(&path), "{} has no {path}", kind.kind);
                let refuses_any_value = (row.is_newer)(&Value::Bool(true));
                unstored.extend(refuses_any_value.then_some(path));
            }
            // Validation refuses it at every level.
            unstored.extend(pod_spec_path(&kind.resource()).map(|it| format!("{it}.podNetwork")));

            for path in unstored {
                assert!(fields.remove(&path), "{} has no {path}", kind.kind);
                let below = format!("{path}.");
                fields.retain(|field| !field.starts_with(&below));
            }
            let name = &kind.schema().name;
            stored.extend(fields.iter().map(|field| format!("{name} {field}\n")));
        }

        let count = stored.len();
        let digest = hex::encode(&Sha256::digest(String::from_iter(stored))[..8]);
        assert_eq!(
            (count, digest.as_str()),
            (15_005, "47eda14674e8fdf6"),
            "the fields that can be stored before an upgrade is finished have changed; list each new one here or in disabled_fields.rs"
        );
    }
}

//! Warnings for pod fields that the API accepts and the agent does not carry out. The agent reports further ones as events
//! (`runtime::unsupported`).

use serde_json::Value;
use types::json::items;

const IGNORED: &str = "the field is ignored";
const NO_FILE: &str = "the file will be missing";

/// Paths below the pod's spec, with the consequence. `[]` stands for each item of a list.
const POD_FIELDS: &[(&str, &str)] = &[
    ("resourceClaims", IGNORED),
    ("volumes[].projected.sources[].clusterTrustBundle", NO_FILE),
    ("volumes[].projected.sources[].podCertificate", NO_FILE),
];

const CONTAINER_FIELDS: &[(&str, &str)] = &[
    ("restartPolicyRules", IGNORED),
    ("volumeDevices", IGNORED),
    ("lifecycle.stopSignal", IGNORED),
    ("env[].valueFrom.fileKeyRef", "the variable will be empty"),
];

pub(super) fn of_spec(spec: &Value, path: &str, warnings: &mut Vec<String>) {
    if spec["hostUsers"] == false {
        warnings.push(format!(
            "{path}.hostUsers: user namespaces are not supported; the pod will not start"
        ));
    }
    of_fields(spec, POD_FIELDS, path, warnings);
}

pub(super) fn of_container(container: &Value, path: &str, warnings: &mut Vec<String>) {
    of_fields(container, CONTAINER_FIELDS, path, warnings);
}

fn of_fields(value: &Value, fields: &[(&str, &str)], path: &str, warnings: &mut Vec<String>) {
    for (field, consequence) in fields {
        let keys: Vec<&str> = field.split('.').collect();
        visit_set_fields(value, &keys, &mut Vec::new(), &mut |indexes| {
            let field = indexes.iter().fold((*field).to_owned(), |field, index| {
                field.replacen("[]", &format!("[{index}]"), 1)
            });
            warnings.push(format!("{path}.{field}: not supported; {consequence}"));
        });
    }
}

/// Calls `found` with the list indexes of each field at `keys` that is set.
fn visit_set_fields(
    value: &Value,
    keys: &[&str],
    indexes: &mut Vec<usize>,
    found: &mut dyn FnMut(&[usize]),
) {
    let Some((key, rest)) = keys.split_first() else {
        if !value.is_null() && !value.as_array().is_some_and(Vec::is_empty) {
            found(indexes);
        }
        return;
    };
    let Some(list) = key.strip_suffix("[]") else {
        return visit_set_fields(&value[*key], rest, indexes, found);
    };
    for (index, item) in items(&value[list]).iter().enumerate() {
        indexes.push(index);
        visit_set_fields(item, rest, indexes, found);
        indexes.pop();
    }
}

#[cfg(test)]
mod tests {
    use super::super::of_pod;
    use serde_json::json;

    #[test]
    fn each_unsupported_field_is_named() {
        let pod = json!({"spec": {
            "hostUsers": false, "resourceClaims": [{"name": "gpu"}],
            "volumes": [
                {"name": "own", "projected": {"sources": [{"clusterTrustBundle": {}}, {"podCertificate": {}}]}},
            ],
            "initContainers": [{"volumeDevices": [], "restartPolicyRules": [{}], "lifecycle": {"stopSignal": "SIGINT"}}],
            "containers": [{
                "volumeDevices": [{}], "env": [{"name": "A"}, {"name": "B", "valueFrom": {"fileKeyRef": {}}}],
            }],
        }});
        assert_eq!(
            of_pod(None, &pod),
            [
                "spec.hostUsers: user namespaces are not supported; the pod will not start",
                "spec.resourceClaims: not supported; the field is ignored",
                "spec.volumes[0].projected.sources[0].clusterTrustBundle: not supported; the file will be missing",
                "spec.volumes[0].projected.sources[1].podCertificate: not supported; the file will be missing",
                "spec.initContainers[0].restartPolicyRules: not supported; the field is ignored",
                "spec.initContainers[0].lifecycle.stopSignal: not supported; the field is ignored",
                "spec.containers[0].volumeDevices: not supported; the field is ignored",
                "spec.containers[0].env[1].valueFrom.fileKeyRef: not supported; the variable will be empty",
            ]
        );
    }
}

//! The API's rules for a static pod. The agent applies them to a manifest, and the server again to its mirror pod.

use admission::plugins::pod_references::named_resource;
use kinds::resources::core::pod;
use kinds::resources::metadata;
use schema::{SchemaSet, decode};
use serde_json::Value;

/// The pod with its defaults. It may name no API object, because its node could then read that object.
pub fn validate_static_pod(object: Value) -> Result<Value, String> {
    let schema = SchemaSet::builtin()
        .get(pod::KIND.schema)
        .expect("a built-in row names a built-in schema");
    let converted = decode::convert(schema, object)?;
    if !converted.strict.is_empty() {
        return Err(converted.strict.join(", "));
    }
    let mut object = converted.value;
    (pod::KIND.hooks.default)(&mut object);
    pod::pod_level::default_to_limits(&mut object["spec"]);
    let mut errors = metadata::validate(&pod::KIND.to_kind(), &object);
    errors.extend((pod::KIND.hooks.validate)(&object));
    if !errors.is_empty() {
        return Err(Vec::from_iter(errors.iter().map(ToString::to_string)).join(", "));
    }
    match named_resource(&object) {
        Some(resource) => Err(format!("static pods may not reference {resource}")),
        None => Ok(object),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn pod(field: &str, value: Value) -> Value {
        let mut pod = json!({
            "apiVersion": "v1", "kind": "Pod", "metadata": {"name": "web-n1", "namespace": "default"},
            "spec": {"containers": [{"name": "c", "image": "i", "ports": [{"containerPort": 80}]}]},
        });
        pod["spec"][field] = value;
        pod
    }

    #[test]
    fn a_static_pod_gets_the_apis_defaults() {
        let pod = validate_static_pod(pod("hostNetwork", json!(true))).unwrap();
        assert_eq!(pod["spec"]["containers"][0]["ports"][0]["hostPort"], 80);
        assert_eq!(
            validate_static_pod(pod.clone()).unwrap()["spec"]["dnsPolicy"],
            "ClusterFirst"
        );
    }

    #[test]
    fn an_invalid_static_pod_is_refused() {
        let volume = |source: &str, value: Value| json!([{"name": "v", source: value}]);
        #[rustfmt::skip]
        let rows = [
            ("hostNetwrk", json!(true), "unknown field \"spec.hostNetwrk\""),
            ("containers", json!([{"name": "c"}]), "spec.containers[0].image: Required value"),
            ("serviceAccountName", json!("a"), "may not reference serviceaccounts"),
            ("volumes", volume("secret", json!({"secretName": "s"})), "may not reference secrets"),
            ("volumes", volume("configMap", json!({"name": "c"})), "may not reference configmaps"),
            ("volumes", volume("persistentVolumeClaim", json!({"claimName": "c"})), "may not reference persistentvolumeclaims"),
        ];
        for (field, value, expected) in rows {
            let error = validate_static_pod(pod(field, value)).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }
}

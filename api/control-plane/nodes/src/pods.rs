//! What the hub needs to route a pod: the ConfigMaps, Secrets and claims that it refers to.

use super::volumes::{CLAIMS, VOLUMES};
use eventstore::{Key, Object};
use std::collections::BTreeSet;
use types::pod::Fields;
use types::pod::references::{self, CONFIG_MAPS, RUNTIME_CLASSES, SECRETS};

pub(super) use eventstore::PODS;

/// The resources whose objects pods refer to.
pub(super) fn referable(resource: &str) -> bool {
    matches!(
        resource,
        CONFIG_MAPS | SECRETS | CLAIMS | VOLUMES | RUNTIME_CLASSES
    )
}

/// The ConfigMaps, Secrets and claims of a pod's volumes and environment, and its RuntimeClass.
pub(super) fn references(object: &Object) -> BTreeSet<Key> {
    let decode = |json: &[u8]| Fields::REFERENCES.select(json);
    // `managedFields` may be nested deeper than serde_json reads.
    let pod = decode(&object.bytes).or_else(|_| decode(&object.shallow_bytes()));
    let (pod, key) = (pod.unwrap_or_default(), &object.key);
    let refers = references::sent_to_agent(&pod, &key.name).into_iter();
    refers
        .map(|one| Key::new(one.resource, one.namespace(&key.namespace), one.name))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use eventstore::{Body, Salt, Stamps, Time};
    use serde_json::json;

    #[test]
    fn finds_what_a_pod_refers_to() {
        let pod = json!({"metadata": {"name": "p", "namespace": "n"}, "spec": {
            "nodeName": "n1", "runtimeClassName": "gvisor",
            "volumes": [
                {"name": "a", "configMap": {"name": "cm-volume"}},
                {"name": "b", "secret": {"secretName": "secret-volume"}},
                {"name": "c", "projected": {"sources": [{"configMap": {"name": "cm-projected"}}, {"serviceAccountToken": {"path": "token"}}]}},
                {"name": "d", "emptyDir": {}},
                {"name": "e", "persistentVolumeClaim": {"claimName": "data"}},
                {"name": "f", "ephemeral": {"volumeClaimTemplate": {}}},
            ],
            "initContainers": [{"name": "i", "envFrom": [{"secretRef": {"name": "secret-from"}}]}],
            "containers": [{"name": "c", "env": [
                {"name": "A", "value": "x"},
                {"name": "B", "valueFrom": {"configMapKeyRef": {"name": "cm-key", "key": "k"}}},
            ]}],
            "imagePullSecrets": [{"name": "secret-pull"}],
        }});
        let stamps = Stamps {
            uid: Default::default(),
            revision: 1,
            created: Time::default(),
            deletion: None,
        };
        let object = Object::stamp(
            Key::new("pods", "n", "p"),
            &Body::cut(&pod).unwrap(),
            stamps,
            Salt::default(),
        );
        let refers: Vec<_> = references(&object)
            .iter()
            .map(ToString::to_string)
            .collect();
        assert_eq!(object.node, "n1");
        assert_eq!(
            refers,
            [
                "configmaps/n/cm-key",
                "configmaps/n/cm-projected",
                "configmaps/n/cm-volume",
                &Key::new(RUNTIME_CLASSES, "", "gvisor").to_string(),
                "persistentvolumeclaims/n/data",
                "persistentvolumeclaims/n/p-f",
                "secrets/n/secret-from",
                "secrets/n/secret-pull",
                "secrets/n/secret-volume",
            ]
        );
    }
}

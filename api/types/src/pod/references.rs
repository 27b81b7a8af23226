//! The ConfigMaps and Secrets that a pod names. An agent is sent exactly these.

use std::collections::BTreeSet;

use super::PodSpec;

/// The name of an object in the pod's namespace.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reference<'a> {
    ConfigMap(&'a str),
    Secret(&'a str),
}

impl PodSpec {
    /// The objects named by volumes, environment variables and `imagePullSecrets`.
    pub fn references(&self) -> BTreeSet<Reference<'_>> {
        let (mut config_maps, mut secrets) = (Vec::new(), Vec::new());
        for volume in &self.volumes {
            let projected = volume
                .projected
                .iter()
                .flat_map(|projected| &projected.sources);
            let projected = projected.map(|source| (&source.config_map, &source.secret));
            for (config_map, secret) in projected.chain([(&volume.config_map, &volume.secret)]) {
                config_maps.extend(config_map.iter().map(|source| &source.name));
                secrets.extend(secret.iter().map(|source| &source.secret_name));
            }
        }
        for container in self.all_containers() {
            for from in &container.env_from {
                config_maps.extend(from.config_map_ref.iter().map(|source| &source.name));
                secrets.extend(from.secret_ref.iter().map(|source| &source.name));
            }
            for from in container
                .env
                .iter()
                .flat_map(|variable| &variable.value_from)
            {
                config_maps.extend(from.config_map_key_ref.iter().map(|source| &source.name));
                secrets.extend(from.secret_key_ref.iter().map(|source| &source.name));
            }
        }
        secrets.extend(self.image_pull_secrets.iter().map(|secret| &secret.name));
        let config_maps = config_maps
            .into_iter()
            .map(|name| Reference::ConfigMap(name));
        let secrets = secrets.into_iter().map(|name| Reference::Secret(name));
        config_maps
            .chain(secrets)
            .filter(|reference| {
                !matches!(reference, Reference::ConfigMap("") | Reference::Secret(""))
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Fields, Pod};
    use super::*;
    use serde_json::json;

    #[test]
    fn every_kind_of_reference_is_found() {
        let object = json!({"spec": {
            "volumes": [
                {"configMap": {"name": "1"}},
                {"secret": {"secretName": "1"}},
                {"projected": {"sources": [{"configMap": {"name": "2"}}, {"secret": {"name": "2"}}, {"serviceAccountToken": {}}]}},
                {"emptyDir": {}, "secret": null},
            ],
            "initContainers": [{"envFrom": [{"configMapRef": {"name": "3"}}, {"secretRef": {"name": "3"}}]}],
            "containers": [{"env": [
                {"name": "A", "value": "x"},
                {"valueFrom": {"configMapKeyRef": {"name": "4", "key": "k"}}},
                {"valueFrom": {"secretKeyRef": {"name": "4", "key": "k"}}},
            ]}],
            "ephemeralContainers": [{"envFrom": [{"configMapRef": {"name": "5"}}]}],
            "imagePullSecrets": [{"name": "5"}, {}],
        }});
        let config_maps = ["1", "2", "3", "4", "5"].map(Reference::ConfigMap);
        let secrets = ["1", "2", "3", "4", "5"].map(Reference::Secret);
        let expected: BTreeSet<_> = config_maps.into_iter().chain(secrets).collect();
        let part = Pod::decode(object.to_string().as_bytes(), Fields::REFERENCES);
        for pod in [Pod::parse(&object), part] {
            assert_eq!(pod.unwrap().spec.references(), expected);
        }
    }
}

//! The API objects that a pod names, and where. This is an access rule: it decides which Secrets a node may read and is sent.
//!
//! It reads the JSON, because the typed [`Pod`](super::Pod) lacks the volume types that the agent cannot mount.

use serde_json::Value;

use crate::Text;
use crate::json::{entries, items, text};

pub const SECRETS: &str = "secrets";
pub const CONFIG_MAPS: &str = "configmaps";
pub const CLAIMS: &str = "persistentvolumeclaims";
pub const SERVICE_ACCOUNTS: &str = "serviceaccounts";
pub const RESOURCE_CLAIMS: &str = "resource.k8s.io/resourceclaims";
pub const RUNTIME_CLASSES: &str = "node.k8s.io/runtimeclasses";

/// An object that a pod names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reference {
    /// One of the constants of this module.
    pub resource: &'static str,
    /// Never empty.
    pub name: Text,
}

impl Reference {
    /// Empty for a cluster-scoped object.
    pub fn namespace<'a>(&self, pod_namespace: &'a str) -> &'a str {
        match self.resource {
            RUNTIME_CLASSES => "",
            _ => pod_namespace,
        }
    }
}

/// The part of a pod that holds a reference.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place<'a> {
    /// The content of a volume.
    Volume,
    /// A source of a projected volume.
    Projection,
    /// The credentials with which a driver mounts a volume.
    VolumeCredentials,
    /// `variable` is None for `envFrom`.
    Environment {
        kind: ContainerKind,
        container: &'a str,
        variable: Option<&'a str>,
    },
    /// With its index in `imagePullSecrets`.
    ImagePullSecret(usize),
    /// Another field of the spec or the status.
    Pod,
}

/// The list that a container is in.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ContainerKind {
    Init,
    Regular,
    Ephemeral,
}

/// A reference with its place, and the part of the pod that has its name.
pub struct Source<'a> {
    pub reference: Reference,
    pub place: Place<'a>,
    part: &'a Value,
}

impl<'a> Source<'a> {
    /// Whether it is a ConfigMap or a Secret whose data the pod gets.
    pub fn is_data(&self) -> bool {
        matches!(self.reference.resource, SECRETS | CONFIG_MAPS)
            && matches!(
                self.place,
                Place::Volume | Place::Projection | Place::Environment { .. }
            )
    }

    pub fn is_optional(&self) -> bool {
        self.part["optional"] == true
    }

    /// The keys that the pod reads. Empty for all.
    pub fn keys(&self) -> Vec<&'a str> {
        let parts = items(&self.part["items"]).iter().chain([self.part]);
        parts.filter_map(|part| part["key"].as_str()).collect()
    }
}

/// Every reference: of the volumes, the containers and the pull secrets, in this order, and then the others.
/// The claim of an ephemeral volume is named after `pod_name`.
pub fn all<'a>(pod: &'a Value, pod_name: &str) -> Vec<(Reference, Place<'a>)> {
    let sources = sources(pod, pod_name).into_iter();
    sources.map(|it| (it.reference, it.place)).collect()
}

/// The same as [`all`], in more detail.
pub fn sources<'a>(pod: &'a Value, pod_name: &str) -> Vec<Source<'a>> {
    let (spec, mut found) = (&pod["spec"], Found(Vec::new()));
    for volume in items(&spec["volumes"]) {
        found.volume(volume, pod_name);
    }
    for (list, kind) in [
        ("initContainers", ContainerKind::Init),
        ("containers", ContainerKind::Regular),
        ("ephemeralContainers", ContainerKind::Ephemeral),
    ] {
        for container in items(&spec[list]) {
            found.container(container, kind);
        }
    }
    for (index, secret) in items(&spec["imagePullSecrets"]).iter().enumerate() {
        found.add(SECRETS, secret, "name", Place::ImagePullSecret(index));
    }
    found.add(SERVICE_ACCOUNTS, spec, "serviceAccountName", Place::Pod);
    found.add(RUNTIME_CLASSES, spec, "runtimeClassName", Place::Pod);
    found.resource_claims(spec, &pod["status"]);
    found.0
}

/// The objects that an agent is sent with the pod. It asks for tokens and a volume's credentials when it needs them.
pub fn sent_to_agent(pod: &Value, pod_name: &str) -> Vec<Reference> {
    let sent = all(pod, pod_name).into_iter().filter(|(reference, place)| {
        matches!(
            reference.resource,
            SECRETS | CONFIG_MAPS | CLAIMS | RUNTIME_CLASSES
        ) && *place != Place::VolumeCredentials
    });
    sent.map(|(reference, _)| reference).collect()
}

struct Found<'a>(Vec<Source<'a>>);

impl<'a> Found<'a> {
    fn add(&mut self, resource: &'static str, part: &'a Value, field: &str, place: Place<'a>) {
        self.add_named(resource, text(&part[field]), part, place);
    }

    fn add_named(&mut self, resource: &'static str, name: &str, part: &'a Value, place: Place<'a>) {
        if !name.is_empty() {
            let name = Text::from(name);
            self.0.push(Source {
                reference: Reference { resource, name },
                place,
                part,
            });
        }
    }

    fn volume(&mut self, volume: &'a Value, pod_name: &str) {
        use Place::{Projection, Volume, VolumeCredentials};
        for (field, source) in entries(volume) {
            match field.as_str() {
                "secret" => self.add(SECRETS, source, "secretName", Volume),
                "configMap" => self.add(CONFIG_MAPS, source, "name", Volume),
                "persistentVolumeClaim" => self.add(CLAIMS, source, "claimName", Volume),
                "ephemeral" if !source.is_null() => {
                    let name = format!("{pod_name}-{}", text(&volume["name"]));
                    self.add_named(CLAIMS, &name, source, Volume);
                }
                "projected" => {
                    for source in items(&source["sources"]) {
                        self.add(SECRETS, &source["secret"], "name", Projection);
                        self.add(CONFIG_MAPS, &source["configMap"], "name", Projection);
                    }
                }
                "azureFile" => self.add(SECRETS, source, "secretName", VolumeCredentials),
                "csi" => self.add(
                    SECRETS,
                    &source["nodePublishSecretRef"],
                    "name",
                    VolumeCredentials,
                ),
                _ => self.add(SECRETS, &source["secretRef"], "name", VolumeCredentials),
            }
        }
    }

    fn container(&mut self, container: &'a Value, kind: ContainerKind) {
        let place = |variable| Place::Environment {
            kind,
            container: text(&container["name"]),
            variable,
        };
        for variable in items(&container["env"]) {
            let (from, place) = (&variable["valueFrom"], place(Some(text(&variable["name"]))));
            self.add(SECRETS, &from["secretKeyRef"], "name", place);
            self.add(CONFIG_MAPS, &from["configMapKeyRef"], "name", place);
        }
        for from in items(&container["envFrom"]) {
            self.add(SECRETS, &from["secretRef"], "name", place(None));
            self.add(CONFIG_MAPS, &from["configMapRef"], "name", place(None));
        }
    }

    /// The status names the claim that was generated from a template.
    fn resource_claims(&mut self, spec: &'a Value, status: &'a Value) {
        let mut add =
            |of: &'a Value| self.add(RESOURCE_CLAIMS, of, "resourceClaimName", Place::Pod);
        for claim in items(&spec["resourceClaims"]) {
            add(claim);
            if !claim["resourceClaimTemplateName"].is_null() {
                let statuses = items(&status["resourceClaimStatuses"]).iter();
                statuses
                    .filter(|generated| generated["name"] == claim["name"])
                    .for_each(&mut add);
            }
        }
        add(&status["extendedResourceClaimStatus"]);
    }
}

#[cfg(test)]
mod tests {
    //! `schema` tests that every field of the Pod schema is covered.

    use super::*;
    use serde_json::json;

    #[test]
    fn an_agent_is_sent_only_what_it_reads_itself() {
        let pod = json!({
            "spec": {
                "volumes": [
                    {"secret": {"secretName": "files"}, "ephemeral": null},
                    {"csi": {"nodePublishSecretRef": {"name": "driver"}}},
                    {"name": "v", "ephemeral": {}},
                ],
                "imagePullSecrets": [{}, {"name": "pull"}],
                "serviceAccountName": "account", "runtimeClassName": "class",
                "resourceClaims": [{"name": "a", "resourceClaimTemplateName": "t"}, {"name": "b", "resourceClaimName": "named"}],
            },
            "status": {"resourceClaimStatuses": [{"name": "a", "resourceClaimName": "generated"}, {"name": "b", "resourceClaimName": "other"}]},
        });
        let names = Vec::from_iter(all(&pod, "p").into_iter().map(|(one, _)| one.name));
        assert_eq!(
            names.join(" "),
            "files driver p-v pull account class generated named"
        );
        let path = |one: &Reference| format!("{}/{}", one.namespace("n"), one.name);
        let sent = Vec::from_iter(sent_to_agent(&pod, "p").iter().map(path));
        assert_eq!(sent, ["n/files", "n/p-v", "n/pull", "/class"]);
    }
}

//! What a workload's object says about its pods: whether it wants any, and which storage they write to.

use eventstore::{Key, PODS};
use kinds::kind::Kind;
use kinds::resources::core::pod::workload::template_path;
use serde_json::Value;
use types::conditions;
use types::pod::storage::{self, Storage};
use types::pod::{ClaimVolume, Pod, Volume};
use types::selector::LabelSelector;

use super::pods::WritingPod;
use crate::adoption::selector_of;
use past::set_claims::{self, STATEFUL_SETS};

pub const DEPLOYMENTS: &str = "apps/deployments";
pub const REPLICA_SETS: &str = "apps/replicasets";
pub const DAEMON_SETS: &str = "apps/daemonsets";
pub const REPLICATION_CONTROLLERS: &str = "replicationcontrollers";
pub const JOBS: &str = "batch/jobs";
pub const CRON_JOBS: &str = "batch/cronjobs";

/// An object that starts pods, or is one.
pub struct Workload {
    pub key: Key,
    pub object: Value,
    selector: Option<LabelSelector>,
    /// None for a custom resource, whose operator presumably gives a new pod the storage of the old one.
    storage: Option<Vec<Storage>>,
}

impl Workload {
    /// None if the object starts no pod that writes to lasting storage, or is a DaemonSet.
    pub fn of(kind: &Kind, key: &Key, object: Value) -> Option<Self> {
        let storage = if kind.definition.is_some() {
            None
        } else if starts_pods(key, &object) {
            Some(written_by_pods(key, &object).filter(|storage| !storage.is_empty())?)
        } else {
            return None;
        };

        Some(Self {
            key: key.clone(),
            selector: storage.as_ref().and_then(|_| selector_of(&object)),
            object,
            storage,
        })
    }

    pub fn is_custom(&self) -> bool {
        self.storage.is_none()
    }

    /// Whether it runs one pod at a time. Not for a custom resource.
    pub fn has_one_replica(&self) -> bool {
        let spec = &self.object["spec"];
        let count = match &*self.key.resource {
            JOBS => &spec["parallelism"],
            CRON_JOBS => &spec["jobTemplate"]["spec"]["parallelism"],
            _ => &spec["replicas"],
        };
        count.as_i64().is_none_or(|count| count <= 1)
    }

    pub fn pod_spec(&self) -> &Value {
        let path = template_path(&self.key.resource).unwrap_or_default();
        &self.object.pointer(path).unwrap_or(&Value::Null)["spec"]
    }

    pub fn selects_labels(&self, labels: &Value) -> bool {
        self.selector.as_ref().is_some_and(|it| it.matches(labels))
    }

    pub fn selects(&self, pod: &WritingPod) -> bool {
        self.selects_labels(&pod.labels)
    }

    /// Whether it selects a pod that has no owner, or that a Deployment gets through an orphaned ReplicaSet.
    pub fn adopts(&self, pod: &WritingPod) -> bool {
        let is_deployment = self.key.resource == DEPLOYMENTS;
        let is_orphan = match &pod.ancestors[..] {
            [] => !is_deployment || pod.labels["pod-template-hash"].is_string(),
            [set] => is_deployment && set.key.resource == REPLICA_SETS,
            _ => false,
        };
        is_orphan && self.selects(pod)
    }

    pub fn writes_to(&self, other: &Storage) -> bool {
        let Some(storage) = &self.storage else {
            return true;
        };

        if let Storage::Claim(claim) = other
            && set_claims::includes(&self.key.name, &self.object["spec"], claim)
            && let Some((prefix, _)) = set_claims::split(claim)
        {
            return storage.contains(&Storage::Claim(prefix.to_owned()));
        }
        storage.iter().any(|own| own.overlaps(other))
    }

    /// Whether it is a StatefulSet that needs this name for a replica, and so starts none beside that pod.
    pub fn needs_name_of(&self, pod: &Key) -> bool {
        let ordinals = set_claims::ordinals(&self.object["spec"]);
        self.key.resource == STATEFUL_SETS
            && set_claims::split(&pod.name)
                .is_some_and(|(set, ordinal)| self.key.name == set && ordinals.contains(&ordinal))
    }
}

/// Whether it is a pod, or a built-in kind with a pod template.
pub fn has_pod_spec(key: &Key) -> bool {
    key.resource == PODS || template_path(&key.resource).is_some()
}

pub fn is_paused(deployment: &Value) -> bool {
    deployment["spec"]["paused"] == true
}

/// Whether the object's controller deletes all its pods.
pub fn stops_pods(key: &Key, object: &Value) -> bool {
    let spec = &object["spec"];
    match &*key.resource {
        DEPLOYMENTS | REPLICA_SETS | REPLICATION_CONTROLLERS | STATEFUL_SETS => {
            spec["replicas"] == 0
        }
        JOBS => spec["suspend"] == true || spec["parallelism"] == 0,
        _ => false,
    }
}

pub fn starts_pods(key: &Key, object: &Value) -> bool {
    let is = |name| {
        conditions::find(&object["status"], name).is_some_and(|found| found["status"] == "True")
    };
    match &*key.resource {
        PODS => true,
        DEPLOYMENTS | REPLICA_SETS | REPLICATION_CONTROLLERS | STATEFUL_SETS => {
            !stops_pods(key, object)
        }
        JOBS => !stops_pods(key, object) && !is("Complete") && !is("Failed"),
        CRON_JOBS => object["spec"]["suspend"] != true,
        _ => false,
    }
}

/// A claim template counts as a claim whose name lacks the ordinal.
pub fn written_by_pods(key: &Key, object: &Value) -> Option<Vec<Storage>> {
    let template = object.pointer(template_path(&key.resource).unwrap_or_default())?;
    let mut pod = Pod::parse(template).ok()?;

    for prefix in set_claims::prefixes(&key.name, &object["spec"]) {
        let name = prefix.strip_suffix(&format!("-{}", key.name))?.to_owned();
        pod.spec.volumes.retain(|volume| volume.name != name);
        pod.spec.volumes.push(Volume {
            name,
            persistent_volume_claim: Some(ClaimVolume {
                claim_name: prefix,
                read_only: false,
            }),
            ..Volume::default()
        });
    }
    Some(lasting_storage(pod))
}

/// Without ephemeral volumes, which no successor gets.
pub fn lasting_storage(mut pod: Pod) -> Vec<Storage> {
    pod.spec.volumes.retain(|volume| volume.ephemeral.is_none());
    storage::writable(&pod.spec, &pod.metadata.name)
}

//! Leads from a workload to its pods, and back.

use eventstore::Key;
use serde_json::Value;
use types::json::text;

use crate::object::Decoded;
use crate::resources::{CRON_JOBS, DEPLOYMENTS, JOBS, PODS, REPLICA_SETS, WORKLOADS};
use crate::scene::Scene;

/// A generated name has at least this much of its owner's.
const KEPT_NAME_BYTES: usize = 45;
const MAX_OWNERS: usize = 3;
/// Of the pods of one workload that are parsed.
const MAX_POD_BYTES: usize = 16 << 20;

impl Scene<'_> {
    /// The object that a reference with a `kind` and a `name` stands for.
    pub(crate) fn resolve(self, from: &Decoded, reference: &Value) -> Option<Key> {
        let of_version = text(&reference["apiVersion"])
            .rsplit_once('/')
            .map(|(group, _)| group);
        let group = of_version
            .or(reference["apiGroup"].as_str())
            .or(reference["group"].as_str())
            .unwrap_or_default();
        let kind = self
            .reader
            .records
            .catalog()
            .stored()
            .find(|it| it.group == group && reference["kind"] == *it.kind)?;
        let namespace = reference["namespace"]
            .as_str()
            .unwrap_or(&from.key().namespace);
        Some(Key::new(
            kind.resource(),
            if kind.namespaced { namespace } else { "" },
            text(&reference["name"]),
        ))
    }

    /// The built-in workload that controls an object.
    pub(crate) fn parent(self, object: &Decoded) -> Option<Key> {
        self.resolve(object, object.controller()?)
            .filter(|it| WORKLOADS.contains(&&*it.resource))
    }

    /// The outermost workload that controls an object, or the object itself.
    pub(crate) fn top(self, object: &Decoded) -> Decoded {
        (0..MAX_OWNERS).fold(object.clone(), |object, _| {
            self.parent(&object)
                .and_then(|key| self.get(&key))
                .unwrap_or(object)
        })
    }

    /// Whether a workload stands for this object. It parses none of the usual pods and ReplicaSets.
    pub(crate) fn is_part(self, object: &Decoded) -> bool {
        let owned_by = |kind: &str| {
            object.mentions(&format!(
                r#""ownerReferences":[{{"apiVersion":"apps/v1","kind":"{kind}""#
            ))
        };
        [PODS, REPLICA_SETS, JOBS].contains(&object.resource())
            && (owned_by("ReplicaSet") || owned_by("Deployment") || self.parent(object).is_some())
    }

    /// The outermost workloads whose JSON has a text and that pass a test; or else those of the pods that do.
    pub(crate) fn workloads(
        self,
        namespace: &str,
        text: &str,
        test: &dyn Fn(&Decoded) -> bool,
    ) -> Vec<Decoded> {
        let list = |resource| self.starting_with(&Key::new(resource, namespace, ""), text);
        let found = Vec::from_iter(
            WORKLOADS
                .into_iter()
                .flat_map(list)
                .filter(|it| !self.is_part(it) && test(it)),
        );
        if found.is_empty() {
            return self.owners_of_pods(namespace, text, test);
        }
        found
    }

    /// The outermost workloads of the pods whose JSON has a text and that pass a test.
    pub(crate) fn owners_of_pods(
        self,
        namespace: &str,
        text: &str,
        test: &dyn Fn(&Decoded) -> bool,
    ) -> Vec<Decoded> {
        let pods = self.starting_with(&Key::new(PODS, namespace, ""), text);
        let pods = pods.filter(|it| !it.stored.is_terminating() && test(it));
        let mut found = Vec::from_iter(pods.map(|it| self.top(&it)));
        found.dedup_by(|one, other| one.key() == other.key());
        found
    }

    /// What creates a workload's pods: its ReplicaSets, its last Job, or itself.
    pub(crate) fn creators(self, workload: &Decoded) -> Vec<Decoded> {
        let uid = workload.stored.uid().to_string();
        let controlled = |resource| self.starting_with(&prefix(workload, resource), &uid);
        match workload.resource() {
            DEPLOYMENTS => controlled(REPLICA_SETS).collect(),
            CRON_JOBS => {
                Vec::from_iter(controlled(JOBS).max_by_key(|job| job.stored.stamps.created))
            }
            _ => vec![workload.clone()],
        }
    }

    /// Oldest first. They are found by their names, so an adopted pod with another name is missed.
    pub(crate) fn pods(self, workload: &Decoded) -> Vec<Decoded> {
        self.pods_with(workload, "")
    }

    /// Only those whose JSON has a text.
    pub(crate) fn pods_with(self, workload: &Decoded, text: &str) -> Vec<Decoded> {
        if workload.resource() == PODS {
            return vec![workload.clone()];
        }
        let owners = Vec::from_iter(
            self.creators(workload)
                .iter()
                .map(|it| it.stored.uid().to_string()),
        );
        let (mut pods, mut bytes) = (Vec::new(), 0);
        for pod in self
            .starting_with(&prefix(workload, PODS), text)
            .filter(|pod| owners.iter().any(|uid| pod.mentions(uid)))
        {
            bytes += pod.stored.bytes.len();
            if bytes > MAX_POD_BYTES {
                self.reader.miss(
                    &protocol::UnseenReason::Limit,
                    format!("more pods of {}", workload.key()),
                );
                break;
            }
            pods.push(pod);
        }
        pods.sort_by_key(|pod| (pod.stored.stamps.created, pod.stored.revision()));
        pods
    }
}

fn prefix(workload: &Decoded, resource: &str) -> Key {
    let prefix = format!("{}-", workload.key().name);
    workload.sibling(
        resource,
        &prefix[..prefix.floor_char_boundary(KEPT_NAME_BYTES)],
    )
}

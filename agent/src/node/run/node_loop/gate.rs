//! Keeps a pod from getting a sandbox while its predecessor runs, and tells the server which pods run without being assigned.
//!
//! A predecessor has the pod's name or an exclusive claim of it, or uses one of its claims without being assigned. The runtime's list
//! decides what runs. A pod that has passed the gate counts too, because its containers may start at any moment.

use std::collections::{BTreeMap, BTreeSet};

use agent_protocol::{STOP_WAITING, UNKNOWN_CLAIM, stop_waiting_command};
use types::json::items;
use types::pod::Pod;
use types::pod::references::CLAIMS;

use super::NodeLoop;
use crate::pods::plan::Gate;
use crate::proto::{UnassignedPod, UnassignedPods};
use crate::resources::admission::{is_static, is_static_uid};
use crate::storage::volumes::{PodDirs, has_prepared};

#[derive(Default)]
pub(super) struct Gates {
    /// The uids of the workers that were let through, or found a sandbox.
    pub passed: BTreeSet<String>,
    /// Why the server holds a pod, by uid.
    pub of_server: BTreeMap<String, String>,
    /// `None` until the first report of a session.
    pub reported: Option<Vec<UnassignedPod>>,
}

struct Occupant {
    uid: String,
    namespace: String,
    name: String,
    claims: Vec<String>,
    is_assigned: bool,
}

fn claims(pod: &Pod) -> impl Iterator<Item = &str> {
    let claims = pod.references.iter().filter(|it| it.resource == CLAIMS);
    claims.map(|it| it.name.as_str())
}

impl NodeLoop {
    pub(super) fn update_gates(&mut self) {
        if !self.is_listed {
            return;
        }
        let adopted = self
            .pods
            .keys()
            .filter(|uid| self.held.get(*uid).is_some_and(|it| it.has_ready_sandbox));
        self.gates.passed.extend(adopted.cloned());
        let uids = BTreeSet::from_iter(self.held.keys().chain(&self.gates.passed));
        let mut occupants = Vec::from_iter(uids.into_iter().filter_map(|uid| self.occupant(uid)));
        for (uid, (handle, _)) in &self.pods {
            if handle.is_removed() || handle.is_terminated() {
                continue;
            }
            let gate = self.gate(&handle.pod(), &occupants);
            if gate == Gate::Open && self.gates.passed.insert(uid.clone()) {
                occupants.extend(self.occupant(uid));
            }
            handle.set_gate(gate);
        }
        self.report_unassigned(occupants);
    }

    /// `None` if none of the pod's containers runs or is about to.
    fn occupant(&self, uid: &str) -> Option<Occupant> {
        let listed = self.held.get(uid).filter(|it| it.is_running);
        let Some((handle, task)) = self.pods.get(uid) else {
            // It waits for admission, or the node does not know its assignments yet.
            let waiting = self
                .waiting
                .get(uid)
                .into_iter()
                .flat_map(|it| claims(&it.pod));
            return Some(Occupant {
                uid: uid.to_owned(),
                namespace: listed?.namespace.clone(),
                name: listed?.name.clone(),
                claims: waiting.map(str::to_owned).collect(),
                is_assigned: true,
            });
        };
        let may_run = match handle.is_terminated() {
            // A worker that has ended has seen a later state than the list.
            true => listed.is_some() && !task.is_finished(),
            false => listed.is_some() || self.gates.passed.contains(uid),
        };
        let pod = may_run.then(|| handle.pod())?;
        let has_unknown_claims = pod.spec.containers.is_empty()
            && has_prepared(&PodDirs::new(&self.context.pods_dir, uid));
        let claims = claims(&pod).chain(has_unknown_claims.then_some(UNKNOWN_CLAIM));
        Some(Occupant {
            uid: uid.to_owned(),
            namespace: pod.metadata.namespace.clone(),
            name: pod.metadata.name.clone(),
            claims: claims.map(str::to_owned).collect(),
            is_assigned: !handle.is_removed(),
        })
    }

    fn gate(&self, pod: &Pod, occupants: &[Occupant]) -> Gate {
        let uid = &pod.metadata.uid;
        if !is_static(pod) && !self.knows_assignments() {
            return Gate::Undecided;
        }
        if let Some(reason) = self.gates.of_server.get(uid) {
            return Gate::Held(reason.clone());
        }
        if self.gates.passed.contains(uid) {
            return Gate::Open;
        }
        let mut others = occupants
            .iter()
            .filter(|it| it.uid != *uid && it.namespace == pod.metadata.namespace);
        let Some((other, conflict)) =
            others.find_map(|other| Some((other, self.conflict(pod, other)?)))
        else {
            return Gate::Open;
        };
        if !other.is_assigned
            && pod.metadata.annotations.get(STOP_WAITING) == Some(uid)
            && let Some((handle, _)) = self.pods.get(&other.uid)
        {
            handle.removed(0);
        }
        Gate::Held(format!(
            "{conflict} still runs on this node{}",
            remedy(pod, other)
        ))
    }

    /// Describes the other pod if it is a predecessor.
    fn conflict(&self, pod: &Pod, other: &Occupant) -> Option<String> {
        // An API object must not keep a static pod from running.
        if other.name == pod.metadata.name && (!is_static(pod) || is_static_uid(&other.uid)) {
            return Some("another pod of this name".to_owned());
        }
        let is_exclusive = |claim: &str| {
            let claim = self.context.objects.claim(&other.namespace, claim);
            claim.is_ok_and(|it| {
                items(&it["spec"]["accessModes"]).contains(&"ReadWriteOncePod".into())
            })
        };
        let mut shared = claims(pod).filter(|claim| {
            other
                .claims
                .iter()
                .any(|it| it == claim || it == UNKNOWN_CLAIM)
        });
        let claim = shared.find(|claim| !other.is_assigned || is_exclusive(claim))?;
        Some(format!(
            "the pod {}, which may write to the claim {claim},",
            other.name
        ))
    }

    fn report_unassigned(&mut self, occupants: Vec<Occupant>) {
        let unassigned = occupants.into_iter().filter(|it| !it.is_assigned);
        let pods = Vec::from_iter(unassigned.map(|it| UnassignedPod {
            namespace: it.namespace,
            name: it.name,
            claims: it.claims,
        }));
        if self.knows_assignments() && self.gates.reported.as_ref() != Some(&pods) {
            if let Some(policies) = &self.context.facts.network.policies {
                policies.set_has_unassigned_pods(!pods.is_empty());
            }
            self.gates.reported = Some(pods.clone());
            self.context.outbox.unassigned_pods(UnassignedPods {
                cluster_id: self.cluster_id.clone(),
                epoch: self.epoch,
                pods,
            });
        }
    }
}

fn remedy(pod: &Pod, other: &Occupant) -> String {
    let namespace = &other.namespace;
    match other.is_assigned {
        true if is_static_uid(&other.uid) => ". To stop it, remove its manifest".to_owned(),
        true => format!(
            ". To stop it: kubectl delete -n {namespace} pod {}",
            other.name
        ),
        false if is_static(pod) => ", until its grace period ends".to_owned(),
        false => {
            let command = stop_waiting_command(namespace, &pod.metadata.name, &pod.metadata.uid);
            format!(", until its grace period ends. To kill it now: {command}")
        }
    }
}

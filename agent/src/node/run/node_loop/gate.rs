//! Keeps a pod from getting a sandbox while its predecessor runs, and tells the server which pods run without being assigned.
//!
//! A predecessor has the pod's name or an exclusive claim of it, or uses one of its claims without being assigned, or was removed by a
//! recovery and writes to one of its host or NFS paths. The runtime's list decides what runs. A pod that has passed the gate counts
//! too, because its containers may start at any moment.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use agent_protocol::{STOP_WAITING, UNKNOWN_CLAIM, stop_waiting_command};
use tokio::time::Instant;
use types::json::items;
use types::pod::Pod;
use types::pod::references::CLAIMS;
use types::pod::storage::{self, Storage};

use super::NodeLoop;
use crate::pods::plan::{Failure, Gate};
use crate::proto::{UnassignedPod, UnassignedPods};
use crate::resources::admission::{is_static, is_static_uid};
use crate::storage::volumes::{PodDirs, has_prepared};

/// How long the runtime gets to kill a predecessor.
const KILL_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(super) struct Gates {
    /// The uids of the workers that were let through, or found a sandbox.
    pub passed: BTreeSet<String>,
    /// Why the server holds a pod, by uid.
    pub of_server: BTreeMap<String, String>,
    /// `None` until the first report of a session.
    pub reported: Option<Vec<UnassignedPod>>,
    /// When a pod's predecessors were first killed on an operator's word, by the waiting pod's uid.
    killed_at: BTreeMap<String, Instant>,
}

struct Occupant {
    uid: String,
    namespace: String,
    name: String,
    claims: Vec<String>,
    /// What it writes to. Empty unless a recovery has removed it.
    storage: Vec<Storage>,
    /// Reported with its claims, so that pods on other nodes wait too.
    nfs_claims: Vec<String>,
    standing: Standing,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Standing {
    Assigned,
    /// It is assigned, and has a deletion timestamp.
    Terminating,
    Unassigned,
}

struct Predecessor<'a> {
    occupant: &'a Occupant,
    /// Names the pod and what it shares.
    description: String,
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

        let active = self.pods.values().map(|(handle, _)| handle);
        let active = active.filter(|handle| !handle.is_removed() && !handle.is_terminated());
        for handle in Vec::from_iter(active.cloned()) {
            let pod = handle.pod();
            let uid = &pod.metadata.uid;
            let gate = self.gate(&pod, &occupants);
            if gate == Gate::Open && self.gates.passed.insert(uid.clone()) {
                occupants.extend(self.occupant(uid));
            }
            handle.set_gate(gate);
        }

        self.gates
            .killed_at
            .retain(|uid, _| self.pods.contains_key(uid));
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
                storage: Vec::new(),
                nfs_claims: Vec::new(),
                standing: Standing::Assigned,
            });
        };
        let may_run = if handle.is_terminated() {
            // A worker that has ended has seen a later state than the list.
            listed.is_some() && !task.is_finished()
        } else {
            listed.is_some() || self.gates.passed.contains(uid)
        };
        let pod = may_run.then(|| handle.pod())?;
        let has_unknown_claims = pod.spec.containers.is_empty()
            && has_prepared(&PodDirs::new(&self.context.pods_dir, uid));
        let claims = claims(&pod).chain(has_unknown_claims.then_some(UNKNOWN_CLAIM));

        let standing = if handle.is_removed() {
            Standing::Unassigned
        } else if pod.is_deleted() {
            Standing::Terminating
        } else {
            Standing::Assigned
        };
        let mut written = Vec::new();
        if standing == Standing::Unassigned && self.is_of_replaced_cluster(uid) {
            written = storage::writable(&pod.spec, &pod.metadata.name);
        }

        Some(Occupant {
            uid: uid.to_owned(),
            namespace: pod.metadata.namespace.clone(),
            name: pod.metadata.name.clone(),
            claims: claims.map(str::to_owned).collect(),
            storage: written,
            nfs_claims: storage::nfs_claims(&pod.spec),
            standing,
        })
    }

    fn gate(&mut self, pod: &Pod, occupants: &[Occupant]) -> Gate {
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

        let mut predecessors = Vec::new();
        for occupant in occupants {
            if occupant.uid != *uid
                && occupant.namespace == pod.metadata.namespace
                && let Some(description) = self.conflict(pod, occupant)
            {
                predecessors.push(Predecessor {
                    occupant,
                    description,
                });
            }
        }

        let is_released = pod.metadata.annotations.get(STOP_WAITING) == Some(uid);
        if is_released {
            self.end_wait(uid, &mut predecessors);
        }

        let Some(first) = predecessors.first() else {
            return Gate::Open;
        };
        let remedy = self.remedy(pod, first.occupant);
        Gate::Held(format!(
            "{} still runs on this node{remedy}",
            first.description
        ))
    }

    /// Kills the predecessors that are stopping. They stop counting after [`KILL_TIMEOUT`], because a hung runtime never confirms it.
    fn end_wait(&mut self, uid: &str, predecessors: &mut Vec<Predecessor>) {
        let is_stopping = |it: &Predecessor| it.occupant.standing != Standing::Assigned;
        if !predecessors.iter().any(is_stopping) {
            self.gates.killed_at.remove(uid);
            return;
        }

        for predecessor in predecessors.iter() {
            let Some((handle, _)) = self.pods.get(&predecessor.occupant.uid) else {
                continue;
            };
            match predecessor.occupant.standing {
                Standing::Assigned => {}
                Standing::Terminating => handle.fail(Failure {
                    reason: "Killed".to_owned(),
                    message: format!("Pod was killed for the successor with {STOP_WAITING}={uid}"),
                    max_grace_s: Some(0),
                    ..Failure::default()
                }),
                Standing::Unassigned => handle.removed(0),
            }
        }

        let killed_at = self.gates.killed_at.entry(uid.to_owned());
        if killed_at.or_insert_with(Instant::now).elapsed() >= KILL_TIMEOUT {
            predecessors.retain(|it| !is_stopping(it));
        }
    }

    /// The end of the waiting pod's message: how long the wait lasts, and the command that ends it.
    fn remedy(&self, pod: &Pod, other: &Occupant) -> String {
        let namespace = &other.namespace;
        if other.standing == Standing::Assigned {
            if is_static_uid(&other.uid) {
                return ". To stop it, remove its manifest".to_owned();
            }
            return format!(
                ". To stop it: kubectl delete -n {namespace} pod {}",
                other.name
            );
        }
        if is_static(pod) {
            return ", until its grace period ends".to_owned();
        }

        let command = stop_waiting_command(namespace, &pod.metadata.name, &pod.metadata.uid);
        let worker = self.pods.get(&other.uid);
        let grace_ends = worker.and_then(|(handle, _)| handle.grace_ends());
        if grace_ends.is_some_and(|end| self.context.now() > end + KILL_TIMEOUT) {
            return format!(
                ", although its grace period is over: the container runtime has not stopped it. Only if its processes are gone: {command}"
            );
        }
        format!(", until its grace period ends. To kill it and start this pod: {command}")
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
        let is_unassigned = other.standing == Standing::Unassigned;
        let shared = match shared.find(|claim| is_unassigned || is_exclusive(claim)) {
            Some(claim) => Storage::Claim(claim.to_owned()),
            None => shared_storage(pod, other)?,
        };
        Some(format!(
            "the pod {}, which may write to {shared},",
            other.name
        ))
    }

    fn report_unassigned(&mut self, occupants: Vec<Occupant>) {
        let unassigned = occupants
            .into_iter()
            .filter(|it| it.standing == Standing::Unassigned);
        let pods = Vec::from_iter(unassigned.map(|it| UnassignedPod {
            namespace: it.namespace,
            name: it.name,
            claims: [it.claims, it.nfs_claims].concat(),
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

/// What both pods write to, if a recovery has removed the other. An API object must not keep a static pod from running.
fn shared_storage(pod: &Pod, other: &Occupant) -> Option<Storage> {
    if other.storage.is_empty() || is_static(pod) {
        return None;
    }

    let written = storage::writable(&pod.spec, &pod.metadata.name);
    written
        .into_iter()
        .find(|own| other.storage.iter().any(|it| it.overlaps(own)))
}

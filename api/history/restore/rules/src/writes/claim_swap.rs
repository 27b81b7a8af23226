//! Gives a claim that was made again its earlier volume, or a snapshot of it. Both volumes are retained first. The claim is then deleted under a finalizer,
//! which keeps new pods away, and its pods are stopped. Once their nodes have confirmed that, one event replaces the claim.

use std::sync::Arc;

use admission::write::Write;
use eventstore::{Actor, Key, Mutation, Object, PODS};
use kinds::kind::Kind;
use serde_json::Value;
use types::deletion::DeleteOptions;
use types::json::{ensure_list, items, text};
use types::write::Operation;

use super::{Inputs, Planner};
use crate::finalizers::{self, REPLACING};
use crate::notes::Cure;
use crate::reason::{DataPlace, Reason, RemadeClaim, Risk, Unreplaced};
use crate::step::{Action, Step};
use crate::volume_problems::volume_problem;
use crate::volumes::{CLAIMS, refill_source, volume_of};
use past::Read;
use past::desired::{contains, with_body};
use past::owners;

fn is_allowed(inputs: &Inputs, key: &Key) -> bool {
    inputs.is_named(key) || inputs.answers.replaces_claim(key)
}

/// Whether a pod has a node, has not ended, and names the claim.
fn uses(pod: &Object, claim: &Key) -> bool {
    if !contains(pod, &claim.name) {
        return false;
    }
    let pod = pod.to_value();
    pod["spec"]["nodeName"].is_string()
        && !matches!(text(&pod["status"]["phase"]), "Succeeded" | "Failed")
        && names(&pod, claim)
}

fn names(pod: &Value, claim: &Key) -> bool {
    items(&pod["spec"]["volumes"])
        .iter()
        .any(|it| it["persistentVolumeClaim"]["claimName"] == *claim.name)
}

/// Those that run on it, or are stopping.
fn pods<'a>(inputs: &Inputs<'a>, claim: &'a Key) -> Vec<&'a Arc<Object>> {
    inputs
        .view
        .list(PODS, Some(&claim.namespace))
        .filter(|pod| uses(pod, claim) || pod.is_terminating() && names(&pod.to_value(), claim))
        .collect()
}

/// A pod of the claim that this run has stopped, and that somebody other than its node has removed.
fn unconfirmed(inputs: &Inputs, claim: &Object) -> Read<Option<Key>> {
    for key in inputs
        .restored
        .keys()
        .filter(|key| key.resource == PODS && key.namespace == claim.key.namespace)
    {
        for version in inputs.reader.changes(key, claim.revision(), u64::MAX) {
            let version = version?;
            let actor = &version.event.actor;
            if version.record.hash.is_none()
                && !matches!(actor, Actor::Agent { .. })
                && !actor.name().starts_with("system:node:")
                && inputs
                    .reader
                    .change(&version.record)?
                    .before
                    .is_some_and(|pod| {
                        contains(&pod, "\"nodeName\"") && names(&pod.to_value(), &claim.key)
                    })
            {
                return Ok(Some(key.clone()));
            }
        }
    }
    Ok(None)
}

pub(super) fn is_ready(inputs: &Inputs, was: &Object, current: &Object) -> Read<bool> {
    Ok(was.key.resource == CLAIMS
        && is_allowed(inputs, &was.key)
        && is_held(current)
        && finalizers::foreign(current).is_empty()
        && pods(inputs, &was.key).is_empty()
        && unconfirmed(inputs, current)?.is_none())
}

fn is_held(claim: &Object) -> bool {
    finalizers::all(claim).iter().any(|it| it == REPLACING)
}

impl Planner<'_> {
    /// False unless `current` is a claim on another volume than `was`, whose volume or snapshot still has its data.
    pub(super) fn swap_claim(
        &mut self,
        kind: &Kind,
        was: &Value,
        current: &Arc<Object>,
    ) -> Read<bool> {
        let (inputs, key) = (self.inputs, &current.key);
        let Some(now) = (key.resource == CLAIMS)
            .then(|| volume_of(&current.to_value()))
            .flatten()
        else {
            return Ok(false);
        };
        let data = match (volume_of(was), refill_source(was)) {
            (Some(then), _)
                if then != now
                    && inputs.view.get(&then).is_some()
                    && volume_problem(self.inputs, key, was)?.is_none() =>
            {
                DataPlace::Volume(then.name)
            }
            (_, Some(snapshot))
                if inputs.request.from_snapshots
                    && was["metadata"]["uid"] != current.uid().to_string() =>
            {
                DataPlace::Snapshot(snapshot.to_owned())
            }
            _ => return Ok(false),
        };
        // One that nothing uses is about to go by itself.
        let is_going = current.is_terminating()
            && !is_held(current)
            && (!inputs.sets_stamps || pods(inputs, key).is_empty());
        if is_going {
            return Ok(false);
        }

        let remade = RemadeClaim {
            volume: now.name,
            data,
        };
        if !inputs.sets_stamps {
            self.note(key, Reason::ClaimNotReplaced(remade, Unreplaced::Mirrored));
        } else if !is_allowed(inputs, key) {
            self.note(key, Reason::ClaimRemade(remade));
            self.plan.notes.cures.push(Cure::Revert(key.clone()));
        } else if let Some(pod) = unconfirmed(inputs, current)? {
            self.note(key, Reason::PodNotConfirmed { pod });
            self.plan.notes.cures.push(Cure::Again);
        } else {
            match self.stop_users(kind, was, current) {
                Ok(steps) => {
                    self.replacements.extend(steps);
                    self.at_risk.insert(key.clone(), Risk::Replacement);
                    self.note(key, Reason::ClaimAwaitsPods);
                    self.plan.notes.cures.push(Cure::Again);
                }
                Err(why) => self.note(key, Reason::ClaimNotReplaced(remade, why)),
            }
        }
        Ok(true)
    }

    /// The deletions that are still to be made, once the past claim is known to be accepted.
    fn stop_users(
        &mut self,
        kind: &Kind,
        was: &Value,
        claim: &Arc<Object>,
    ) -> Result<Vec<Step>, Unreplaced> {
        let (inputs, key, mut steps) = (self.inputs, &claim.key, Vec::new());
        if let Some(name) = finalizers::foreign(claim).first() {
            return Err(Unreplaced::Finalizer(name.clone()));
        }
        let delete = |kind, key: &Key, grace_s| {
            Write::new(
                kind,
                key.clone(),
                Operation::Delete(DeleteOptions {
                    grace_s,
                    ..DeleteOptions::default()
                }),
            )
        };
        if !is_held(claim) {
            let new = self
                .with_owners(kind, key, was)
                .ok_or(Unreplaced::OwnerMissing)?;
            self.check_replacement(Write::new(kind, key.clone(), Operation::Create(new)))
                .map_err(|it| Unreplaced::Refused(it.to_string()))?;
            let admitted = self
                .admit(Action::Delete, delete(kind, key, None))
                .map_err(|it| Unreplaced::Refused(it.to_string()))?;
            let mut held = claim.to_value();
            ensure_list(&mut held["metadata"]["finalizers"]).push(REPLACING.into());
            let body = with_body(claim, &held)
                .map_err(|it| Unreplaced::Refused(it.message))?
                .body();
            steps.push(Step {
                write: admitted.and_then(|(step, _)| step.write),
                ..Step::direct(
                    kind,
                    claim,
                    Action::Delete,
                    Mutation::Put {
                        body,
                        delete_grace_s: Some(0),
                    },
                )
            });
        }
        for pod in pods(inputs, key) {
            let value = pod.to_value();
            // Without a grace period, the pod would be removed before its node has stopped it.
            let grace_s = value["spec"]["terminationGracePeriodSeconds"]
                .as_i64()
                .unwrap_or(0)
                .max(1);
            self.plan.grace_s = self.plan.grace_s.max(grace_s.unsigned_abs());
            if pod.is_terminating() {
                self.wait_until_gone(pod);
                continue;
            }
            if owners::controller(&value).is_none() && !inputs.scope.covers(&pod.key) {
                return Err(Unreplaced::PodWithoutController(pod.key.clone()));
            }
            if let Some(kind) = inputs.catalog.by_resource(PODS)
                && self.replacements.iter().all(|step| step.key != pod.key)
            {
                steps.extend(
                    self.admit(Action::Delete, delete(kind, &pod.key, Some(grace_s)))
                        .map_err(|it| Unreplaced::Refused(it.to_string()))?
                        .map(|(step, _)| step),
                );
            }
        }
        Ok(steps)
    }
}

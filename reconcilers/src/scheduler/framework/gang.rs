//! Gang scheduling: the pods of a group are bound in one draft or not at all, until the group has its minimum. Later pods are placed singly.

use super::{Framework, Outcome, Placement, Request, Unschedulable};
use crate::runtime::Waiting;
use crate::scheduler::indexes::queue_order;
use crate::scheduler::pod_group::{
    MEMBERS, MINIMUM_LABEL, NAME_LABEL, POD_GROUP_DEFINITION, POD_GROUPS, group_key, group_of,
};
use crate::world::{CachedObject, PodPhase, World, name_hash};
use eventstore::{Key, Proposal, Text};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use types::definition::DEFINITIONS;

/// The most pods that one draft binds. Each bind also writes an Event.
const MAX_PODS: usize = 500;
/// Their total size. The other half of a proposal is left for Events, expectations and volumes.
const MAX_BYTES: usize = Proposal::MAX_BYTES / 2;
/// A pod that is heavier than this for its size counts by its weight.
const WEIGHT_PER_BYTE: usize = 16;

/// What the round has decided about each group.
#[derive(Default)]
pub struct Gangs(BTreeMap<Text, State>);

enum State {
    /// The group has its minimum.
    Complete,
    Placed(BTreeSet<Key>),
    Failed(String),
}

/// What a group's outcome means for one of its pods.
pub enum Membership {
    Placed,
    Unschedulable(Unschedulable),
}

pub struct GangOutcome {
    /// Only the first pod of a group that a round decides gets the placements.
    pub placements: Vec<Placement>,
    pub membership: Membership,
}

impl Framework {
    /// None if the pod is to be scheduled by itself.
    pub fn schedule_group(&mut self, request: &Request<'_>) -> Option<GangOutcome> {
        let name = group_of(request.cached)?;
        let (key, mut placements) = (group_key(request.cached, name), Vec::new());
        if !self.gangs.0.contains_key(&key) {
            let state = match self.place_group(request, &key) {
                Ok(placed) if placed.is_empty() => State::Complete,
                Ok(placed) => {
                    placements = placed;
                    let keys = placements.iter().map(|each| each.pod.object.key.clone());
                    State::Placed(keys.collect())
                }
                Err(why) => State::Failed(why),
            };
            self.gangs.0.insert(key.clone(), state);
        }
        let waits = |why: &str| {
            let message = format!("pod group \"{name}\" {why}");
            let why = message.clone();
            let waiting = Waiting::PodGroup { why };
            Membership::Unschedulable(Unschedulable { message, waiting })
        };
        let membership = match &self.gangs.0[&key] {
            State::Complete => return None,
            State::Placed(pods) if pods.contains(&request.cached.object.key) => Membership::Placed,
            State::Placed(_) => waits("starts without this pod, which is scheduled afterwards"),
            State::Failed(why) => waits(why),
        };
        Some(GangOutcome {
            placements,
            membership,
        })
    }

    /// Reserves nodes for as many pods as fit, if those complete the group. The error continues a sentence about the group.
    fn place_group(&mut self, own: &Request<'_>, key: &str) -> Result<Vec<Placement>, String> {
        let members = Vec::from_iter(own.world.lookup(&MEMBERS, key));
        let requests = members.iter();
        let requests = requests.filter_map(|member| self.request(own.world, member, own.now));
        let mut pending = Vec::from_iter(requests);
        pending.sort_by_key(|request| queue_order(request.cached));
        let minimum = minimum(own.world, &pending)?;
        let bound = members.iter().filter(|member| is_counted(member, &pending));
        let bound = bound.count();
        let needed = minimum.saturating_sub(bound);
        if needed == 0 || minimum == 1 {
            return Ok(Vec::new());
        }
        let too_large = || {
            format!(
                "is too large to be bound at once: it needs {needed} pods, and the limits are {MAX_PODS} pods and {} MiB",
                MAX_BYTES >> 20
            )
        };
        if needed > MAX_PODS {
            return Err(too_large());
        }
        if pending.len() < needed {
            let present = bound + pending.len();
            return Err(format!("has {present} of the {minimum} pods that it needs"));
        }
        let mut bytes = 0;
        let within_limits = pending.iter().take(MAX_PODS).take_while(|request| {
            bytes += request
                .cached
                .object
                .bytes
                .len()
                .max(request.cached.weight() / WEIGHT_PER_BYTE);
            bytes <= MAX_BYTES
        });
        let pending = Vec::from_iter(within_limits);
        if pending.len() < needed {
            return Err(too_large());
        }
        // The result must not depend on the round's other pods more than necessary, or the message would change with each attempt.
        self.start = Some(name_hash(&[key]));
        let (mut placed, mut first_failure) = (Vec::new(), None);
        for request in pending {
            match self.schedule(request, false) {
                Outcome::Placed(placement) => placed.push((request, placement)),
                Outcome::Unschedulable(failed) => drop(first_failure.get_or_insert(failed.message)),
                Outcome::Preempts(_) | Outcome::Awaits(_) => {}
            }
        }
        if placed.len() >= needed {
            return Ok(placed.into_iter().map(|(_, placement)| placement).collect());
        }
        for (request, placement) in placed.iter().rev() {
            self.unreserve(request, placement);
        }
        Err(format!(
            "needs {minimum} pods, but only {} fit: {}",
            bound + placed.len(),
            first_failure.unwrap_or_default()
        ))
    }
}

/// Whether a bound pod counts towards the minimum. One that has succeeded counts only for pods of its own controller, so that the
/// replacement in a Job does not wait forever, and a new Job may reuse the group's name.
fn is_counted(member: &Arc<CachedObject>, pending: &[Request<'_>]) -> bool {
    let Some(pod) = member.pod().filter(|pod| pod.node.is_some()) else {
        return false;
    };
    let owner = member.meta.controller_uid();
    let is_sibling = |request: &Request<'_>| request.cached.meta.controller_uid() == owner;
    pod.active(member)
        || pod.phase == PodPhase::Succeeded && owner.is_some() && pending.iter().any(is_sibling)
}

/// The highest minimum that a pending pod states.
fn minimum(world: &World, pending: &[Request<'_>]) -> Result<usize, String> {
    let labelled = |request: &&Request<'_>| request.cached.meta.labels.contains_key(NAME_LABEL);
    let mut minimum = match pending.iter().find(|request| !labelled(request)) {
        Some(request) => min_member(world, request.cached)?,
        None => 0,
    };
    for request in pending.iter().filter(labelled) {
        let value = request.cached.meta.labels.get(MINIMUM_LABEL);
        let value = value.and_then(|value| value.parse().ok());
        let Some(value @ 1..) = value else {
            let pod = &request.cached.object.key.name;
            return Err(format!(
                "has no minimum: the label {MINIMUM_LABEL} of pod {pod} must be a positive number"
            ));
        };
        minimum = minimum.max(value);
    }
    Ok(minimum)
}

/// 0 if the kind PodGroup is not installed.
fn min_member(world: &World, pod: &CachedObject) -> Result<usize, String> {
    let name = group_of(pod).cloned().unwrap_or_default();
    let key = Key::new(POD_GROUPS, pod.object.key.namespace.clone(), name);
    let definition = Key::new(DEFINITIONS, "", POD_GROUP_DEFINITION);
    match (world.get(&key), world.get(&definition)) {
        (Some(group), _) => {
            let minimum = group.object.to_value()["spec"]["minMember"].as_u64();
            Ok(usize::try_from(minimum.unwrap_or(0)).unwrap_or(usize::MAX))
        }
        (None, Some(_)) => Err("has no PodGroup object".to_owned()),
        (None, None) => Ok(0),
    }
}

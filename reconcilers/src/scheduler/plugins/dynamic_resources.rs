//! DynamicResources: a pod runs only where its ResourceClaims have devices, or can get them. They are allocated and reserved in the draft
//! that binds it. That draft also creates the claim for the extended resources that the node lacks.
//!
//! If a device has binding conditions, the draft only nominates the pod, and a later one binds it. A pod whose conditions fail becomes
//! unschedulable, upon which the claims' controller frees its devices, and that wakes the pod again.

mod wakes;

use std::collections::BTreeMap;
use std::sync::Arc;

use eventstore::Key;
use serde::Deserialize;
use serde_json::{Value, json};
use types::json::ensure_list;
use types::pod::PodResourceClaim;
use types::write::Operation;

use crate::devices::allocation::{self, Occasion};
use crate::devices::binding::{self, Unmet};
use crate::devices::choice::{self, Choice};
use crate::devices::claim::{Allocation, Claim, MAX_CONSUMERS, Wanted, consumer};
use crate::devices::extended::{self, Plan};
use crate::devices::inventory::{Holding, Inventory};
use crate::devices::search::{self, MAX_REQUESTS, Pick, Reason};
use crate::devices::{self, EXTENDED, HOLDERS, USERS, has_all_features};
use crate::runtime::change::{absent, active_namespace, create, unchanged, update, update_status};
use crate::scheduler::node_info::NodeInfo;
use crate::scheduler::plugin::{Cycle, MAX_SCORE, Plugin, PreBind, PreFilter, Unfit, Wake};
use crate::world::{CachedObject, ClaimSupport, Index, Pod, World};

const NOT_AVAILABLE: &str = "resourceclaim not available on the node";

#[derive(Clone, Debug, Default)]
pub struct DynamicResources {
    /// Read for the first pod of the round that needs devices.
    inventory: Option<Inventory>,
    /// Of the current pod.
    claims: Vec<(Arc<CachedObject>, Claim)>,
    extended: Plan,
    /// Whether `claims` has the one for the extended resources, because the pod has waited on a node since it was made.
    has_extended_claim: bool,
    /// Those for a new claim of the extended resources have the claim number `claims.len()`.
    requests: Vec<Vec<Choice>>,
    /// What the round has allocated, by claim.
    allocated: BTreeMap<Key, Allocated>,
}

#[derive(Clone, Debug)]
struct Allocated {
    pod: Key,
    allocation: Value,
    holdings: Vec<Holding>,
}

impl Plugin for DynamicResources {
    fn name(&self) -> &'static str {
        "DynamicResources"
    }

    fn concerns(&self, pod: &Pod) -> bool {
        !pod.resource_claims.is_empty() || extended::requested(pod).next().is_some()
    }

    fn indexes(&self) -> Vec<Index> {
        vec![USERS, HOLDERS, EXTENDED]
    }

    fn wakes(&self) -> Vec<Wake> {
        wakes::all()
    }

    fn pre_filter(&mut self, cycle: &Cycle<'_>) -> PreFilter {
        self.claims.clear();
        self.requests.clear();
        self.extended = Plan::default();
        self.has_extended_claim = false;
        if !self.concerns(cycle.pod) {
            return PreFilter::Skip;
        }

        if let Err(why) = self.read(cycle) {
            return PreFilter::Reject(Unfit::unresolvable(why));
        }
        if self.claims.is_empty() && self.extended.requests.is_empty() && !names_a_claim(cycle) {
            PreFilter::Skip
        } else {
            PreFilter::Run
        }
    }

    fn filter(&self, cycle: &Cycle<'_>, node: &NodeInfo) -> Result<(), Unfit> {
        let support = node.node().claim_support;
        if support == ClaimSupport::None && !self.claims.is_empty() {
            return Err(Unfit::unresolvable(
                "node(s) had an agent that is too old for resourceclaims",
            ));
        }
        if support < ClaimSupport::Extended && self.extended.needs_claim_on(&node.cached) {
            return Err(Unfit::unresolvable(
                "node(s) had an agent or kubelet that is too old for the extended resources of a DeviceClass",
            ));
        }

        let mut selectors = self
            .claims
            .iter()
            .filter_map(|(_, it)| it.status.allocation.as_ref()?.node_selector.as_ref());
        if !selectors.all(|it| it.matches(&node.cached)) {
            return Err(Unfit::unresolvable(NOT_AVAILABLE));
        }
        if self.has_extended_claim
            && let Some(status) = &cycle.pod.extended_claim
            && status.request_mappings != self.extended.on(&node.cached).mappings
        {
            return Err(Unfit::unresolvable(NOT_AVAILABLE));
        }

        self.picks(node).map(drop).map_err(Unfit::unresolvable)
    }

    fn nodes_with_errors<'a>(&self, nodes: &'a [NodeInfo]) -> Vec<&'a NodeInfo> {
        match &self.inventory {
            Some(inventory) if search::has_selector_errors(&self.requests) => nodes
                .iter()
                .filter(|it| search::meets_selector_error(inventory, &self.requests, &it.cached))
                .collect(),
            _ => Vec::new(),
        }
    }

    fn pre_score(&mut self, cycle: &Cycle<'_>, _: &[&NodeInfo]) -> bool {
        self.requests.iter().any(|it| it.len() > 1) && self.concerns(cycle.pod)
    }

    /// Earlier alternatives are better.
    fn score(&self, _: &Cycle<'_>, node: &NodeInfo) -> i64 {
        let mut picks = self.picks(node).unwrap_or_default();
        picks.dedup_by(|one, other| std::ptr::eq(one.choice, other.choice));
        -picks.iter().map(|it| it.choice.rank as i64).sum::<i64>()
    }

    fn normalize(&self, scores: &mut [i64]) {
        let [worst, best] =
            [scores.iter().min(), scores.iter().max()].map(|it| it.copied().unwrap_or(0));
        scores
            .iter_mut()
            .for_each(|it| *it = (*it - worst) * MAX_SCORE / (best - worst).max(1));
    }

    /// A pod that shares a claim with an earlier pod of the round repeats its allocation. If both drafts are proposed, the second conflicts.
    fn pre_bind(&self, cycle: &Cycle<'_>, node: &NodeInfo) -> PreBind {
        let (mut pre_bind, new) = (PreBind::default(), self.allocate(cycle, node));
        for (cached, claim) in &self.claims {
            pre_bind.expectations.push(unchanged(cached));
            if claim.is_reserved_for(cycle.cached) {
                continue;
            }
            let (key, mut object) = (&cached.object.key, cached.object.to_value());
            if let Some(allocated) = new.get(key).or(self.allocated.get(key)) {
                if !cached.meta.has_finalizer(PodResourceClaim::FINALIZER) {
                    ensure_list(&mut object["metadata"]["finalizers"])
                        .push(PodResourceClaim::FINALIZER.into());
                    pre_bind.writes.push(update(cached, object.clone()));
                }
                object["status"]["allocation"] = allocated.allocation.clone();
            }
            ensure_list(&mut object["status"]["reservedFor"]).push(consumer(cycle.cached));
            pre_bind.writes.push(update_status(cached, object));
        }

        if has_all_features(cycle.world) {
            self.write_extended_claim(cycle, node, &new, &mut pre_bind);
            self.await_conditions(cycle, node, &new, &mut pre_bind);
        }
        pre_bind
    }

    fn reserve(&mut self, cycle: &Cycle<'_>, node: &NodeInfo) {
        for (key, allocated) in self.allocate(cycle, node) {
            self.hold(&allocated, 1);
            self.allocated.insert(key, allocated);
        }
    }

    fn unreserve(&mut self, cycle: &Cycle<'_>, _: &NodeInfo) {
        for (_, allocated) in Vec::from_iter(
            self.allocated
                .extract_if(.., |_, it| it.pod == cycle.cached.object.key),
        ) {
            self.hold(&allocated, -1);
        }
    }
}

impl DynamicResources {
    fn read(&mut self, cycle: &Cycle<'_>) -> Result<(), String> {
        for entry in &cycle.pod.resource_claims {
            let key = devices::claim_key(cycle.cached, entry).ok_or_else(|| {
                let template = entry.resource_claim_template_name.as_deref();
                let template = template.unwrap_or_default();
                format!("no resourceclaim has been made from the template {template:?} yet")
            })?;
            self.read_claim(cycle, &key, entry.resource_claim_template_name.is_some())?;
        }
        if has_all_features(cycle.world) && extended::requested(cycle.pod).next().is_some() {
            self.read_extended(cycle)?;
        }
        self.read_requests(cycle.world)
    }

    /// `is_own`: the claim must have been made for this pod.
    fn read_claim(&mut self, cycle: &Cycle<'_>, key: &Key, is_own: bool) -> Result<(), String> {
        let failed = |why: &str| format!("resourceclaim {:?} {why}", key.name);
        let cached = cycle.world.get(key).ok_or_else(|| failed("not found"))?;
        let mut claim =
            Claim::read(cached).map_err(|why| failed(&format!("cannot be read: {why}")))?;
        if cached.object.is_terminating() {
            return Err(failed("is being deleted"));
        } else if is_own && !devices::is_made_for(cached, cycle.cached) {
            return Err(failed("was not created for this pod"));
        } else if claim.status.reserved_for.len() >= MAX_CONSUMERS
            && !claim.is_reserved_for(cycle.cached)
        {
            return Err(failed("has as many pods as it may have"));
        } else if let Some(why) = binding::failure(cycle.world, cached, &claim, cycle.now) {
            return Err(failed(&why));
        }

        if let Some(earlier) = self.allocated.get(key) {
            claim.status.allocation = Allocation::deserialize(&earlier.allocation).ok();
        }
        if self.claims.iter().all(|(it, _)| it.object.key != *key) {
            self.claims.push((cached.clone(), claim));
        }
        Ok(())
    }

    /// The claims' controller deletes a claim that the pod cannot use, once the pod's status has this error.
    fn read_extended(&mut self, cycle: &Cycle<'_>) -> Result<(), String> {
        self.extended = Plan::of(cycle.world, cycle.cached)?;
        for cached in extended::claims_of(cycle.world, cycle.cached) {
            let key = &cached.object.key;
            let status = cycle.pod.extended_claim.as_ref();
            let is_usable = status.is_some_and(|it| it.resource_claim_name == key.name)
                && Claim::read(cached).is_ok_and(|it| it.is_reserved_for(cycle.cached));
            if !is_usable {
                return Err(format!(
                    "resourceclaim {:?} of an earlier attempt has not been deleted yet",
                    key.name
                ));
            }

            self.read_claim(cycle, key, true)?;
            self.has_extended_claim = true;
        }
        Ok(())
    }

    fn read_requests(&mut self, world: &World) -> Result<(), String> {
        let mut budget = None;
        let mut resolve = |known: usize, number: usize, wanted: &Wanted, subject: &str| {
            if known + wanted.requests.len() > MAX_REQUESTS {
                return Err(format!(
                    "the unallocated resourceclaims have more than {MAX_REQUESTS} requests"
                ));
            }
            let inventory = self.inventory.get_or_insert_with(|| Inventory::of(world));
            let budget = budget.get_or_insert_with(|| inventory.budget());
            choice::of_claim(world, inventory, (number, wanted), budget)
                .map_err(|why| format!("{subject}: {why}"))
        };

        for (number, (cached, claim)) in self.claims.iter().enumerate() {
            if claim.status.allocation.is_none() {
                let subject = format!("resourceclaim {:?}", cached.object.key.name);
                let choices = resolve(self.requests.len(), number, &claim.spec.devices, &subject)?;
                self.requests.extend(choices);
            }
        }

        if !self.has_extended_claim && !self.extended.requests.is_empty() {
            let (number, wanted) = (self.claims.len(), self.extended.wanted());
            let mut choices = resolve(self.requests.len(), number, &wanted, "extended resources")?;
            for (choice, request) in choices.iter_mut().flatten().zip(&self.extended.requests) {
                choice.resource = Some(request.resource.clone());
            }
            self.requests.extend(choices);
        }
        Ok(())
    }

    fn picks(&self, node: &NodeInfo) -> Result<Vec<Pick<'_>>, Reason> {
        self.inventory.as_ref().map_or(Ok(Vec::new()), |it| {
            search::on_node(it, &self.requests, &node.cached)
        })
    }

    /// The key of the claim that the pod's extended resources need on this node, unless the pod has it.
    fn new_extended_key(&self, cycle: &Cycle<'_>, node: &NodeInfo) -> Option<Key> {
        let is_needed = !self.has_extended_claim && self.extended.needs_claim_on(&node.cached);
        is_needed.then(|| extended::new_key(cycle.world, cycle.cached))
    }

    fn allocate(&self, cycle: &Cycle<'_>, node: &NodeInfo) -> BTreeMap<Key, Allocated> {
        let (Some(inventory), Ok(picks)) = (&self.inventory, self.picks(node)) else {
            return BTreeMap::new();
        };
        let allocated = |number: usize, wanted: &Wanted, source: &CachedObject| {
            let own = Vec::from_iter(picks.iter().copied().filter(|it| it.choice.claim == number));
            let occasion = Occasion {
                node: &node.name,
                source,
                now: cycle.now,
            };
            Allocated {
                pod: cycle.cached.object.key.clone(),
                allocation: allocation::of(inventory, wanted, &own, &occasion),
                holdings: allocation::holdings(inventory, &own),
            }
        };

        let mut all = BTreeMap::new();
        for (number, (cached, claim)) in self.claims.iter().enumerate() {
            if claim.status.allocation.is_none() {
                let key = cached.object.key.clone();
                all.insert(key, allocated(number, &claim.spec.devices, cached));
            }
        }
        if let Some(key) = self.new_extended_key(cycle, node) {
            let number = self.claims.len();
            all.insert(key, allocated(number, &Wanted::default(), cycle.cached));
        }
        all
    }

    fn write_extended_claim(
        &self,
        cycle: &Cycle<'_>,
        node: &NodeInfo,
        new: &BTreeMap<Key, Allocated>,
        pre_bind: &mut PreBind,
    ) {
        let key = self.new_extended_key(cycle, node);
        let Some((key, allocated)) = key.and_then(|it| new.get_key_value(&it)) else {
            if names_a_claim(cycle) && !self.has_extended_claim {
                pre_bind.extended_claim = Some(Value::Null);
            }
            return;
        };

        let plan = self.extended.on(&node.cached);
        let mut claim = plan.claim(key, cycle.cached);
        pre_bind.writes.push(create(key, claim.clone()));
        claim["status"] =
            json!({"allocation": allocated.allocation, "reservedFor": [consumer(cycle.cached)]});
        pre_bind
            .writes
            .push((key.clone(), Operation::Status(claim)));

        let expectations = [absent(key), active_namespace(&key.namespace)];
        pre_bind.expectations.extend(expectations);
        pre_bind.extended_claim = Some(plan.pod_status(key));
    }

    /// Makes the pod wait for the first unmet binding conditions, until the earliest deadline of all.
    fn await_conditions(
        &self,
        cycle: &Cycle<'_>,
        node: &NodeInfo,
        new: &BTreeMap<Key, Allocated>,
        pre_bind: &mut PreBind,
    ) {
        let of_earlier = self.claims.iter().filter_map(|(cached, claim)| {
            let unmet = Unmet::of(claim.status.allocation.as_ref()?, &claim.status.devices)?;
            Some((
                unmet,
                binding::deadline(cycle.world, cached, claim, cycle.now),
            ))
        });
        let timed = (new.values()).filter(|it| !it.allocation[allocation::TIMESTAMP].is_null());
        let of_new = timed.filter_map(|it| {
            let unmet = Unmet::of(&Allocation::deserialize(&it.allocation).ok()?, &[])?;
            Some((unmet, Some(binding::deadline_from(cycle.now))))
        });

        for (unmet, deadline) in of_earlier.chain(of_new) {
            pre_bind
                .wait
                .get_or_insert_with(|| unmet.waiting(&node.name));
            pre_bind.deadline = pre_bind.deadline.into_iter().chain(deadline).min();
        }
    }

    fn hold(&mut self, allocated: &Allocated, sign: i8) {
        if let Some(inventory) = &mut self.inventory {
            for holding in &allocated.holdings {
                inventory.hold(holding, sign);
            }
        }
    }
}

/// Whether the pod's status names a claim for its extended resources. That claim may be gone.
fn names_a_claim(cycle: &Cycle<'_>) -> bool {
    cycle.pod.extended_claim.is_some() && has_all_features(cycle.world)
}

//! DynamicResources: a pod runs only where its ResourceClaims have devices, or can get them. They are allocated and reserved in the draft
//! that binds it.

use std::collections::BTreeMap;
use std::sync::Arc;

use eventstore::Key;
use serde::Deserialize;
use serde_json::Value;
use types::json::ensure_list;
use types::pod::PodResourceClaim;

use crate::devices::claim::{Allocation, Claim, MAX_CONSUMERS, consumer};
use crate::devices::inventory::Inventory;
use crate::devices::search::{self, Choice, MAX_REQUESTS, Pick, Reason};
use crate::devices::{self, CLAIMS, CLASSES, HOLDERS, SLICES, USERS, allocation};
use crate::runtime::change::{unchanged, update, update_status};
use crate::scheduler::node_info::NodeInfo;
use crate::scheduler::plugin::{Cycle, Helped, MAX_SCORE, Plugin, PreBind, PreFilter, Unfit, Wake};
use crate::world::{CachedObject, Delta, Index, Pod, World};

#[derive(Clone, Debug, Default)]
pub struct DynamicResources {
    /// Read for the first pod of the round that needs devices.
    inventory: Option<Inventory>,
    /// Of the current pod.
    claims: Vec<(Arc<CachedObject>, Claim)>,
    requests: Vec<Vec<Choice>>,
    /// What the round has allocated, by claim.
    allocated: BTreeMap<Key, Allocated>,
}

#[derive(Clone, Debug)]
struct Allocated {
    pod: Key,
    allocation: Value,
    taken: Vec<usize>,
}

impl Plugin for DynamicResources {
    fn name(&self) -> &'static str {
        "DynamicResources"
    }

    fn concerns(&self, pod: &Pod) -> bool {
        !pod.resource_claims.is_empty()
    }

    fn indexes(&self) -> Vec<Index> {
        vec![USERS, HOLDERS]
    }

    fn wakes(&self) -> Vec<Wake> {
        let wake = |resource, helps: fn(&Delta, &World) -> Helped| Wake { resource, helps };
        vec![
            wake(CLAIMS, waiting_users),
            wake(devices::TEMPLATES, waiting_users),
            wake(CLAIMS, devices_freed),
            wake(crate::world::resource::NODES, agent_upgraded),
            wake(CLASSES, |_, _| Helped::Concerned),
            wake(SLICES, |_, _| Helped::Concerned),
            wake(devices::taint_rule::RULES, |_, _| Helped::Concerned),
        ]
    }

    fn pre_filter(&mut self, cycle: &Cycle<'_>) -> PreFilter {
        self.claims.clear();
        self.requests.clear();
        if !self.concerns(cycle.pod) {
            return PreFilter::Skip;
        }
        match self
            .read_claims(cycle)
            .and_then(|()| self.read_requests(cycle.world))
        {
            Ok(()) => PreFilter::Run,
            Err(why) => PreFilter::Reject(Unfit::unresolvable(why)),
        }
    }

    fn filter(&self, _: &Cycle<'_>, node: &NodeInfo) -> Result<(), Unfit> {
        if ignores_claims(&node.cached) {
            return Err(Unfit::unresolvable(
                "node(s) had an agent that is too old for resourceclaims",
            ));
        }
        let mut selectors = self
            .claims
            .iter()
            .filter_map(|(_, it)| it.status.allocation.as_ref()?.node_selector.as_ref());
        if !selectors.all(|it| it.matches(&node.cached)) {
            return Err(Unfit::unresolvable(
                "resourceclaim not available on the node",
            ));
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
        self.concerns(cycle.pod) && self.requests.iter().any(|it| it.len() > 1)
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
        pre_bind
    }

    fn reserve(&mut self, cycle: &Cycle<'_>, node: &NodeInfo) {
        for (key, allocated) in self.allocate(cycle, node) {
            self.mark(&allocated, true);
            self.allocated.insert(key, allocated);
        }
    }

    fn unreserve(&mut self, cycle: &Cycle<'_>, _: &NodeInfo) {
        for (_, allocated) in Vec::from_iter(
            self.allocated
                .extract_if(.., |_, it| it.pod == cycle.cached.object.key),
        ) {
            self.mark(&allocated, false);
        }
    }
}

impl DynamicResources {
    fn read_claims(&mut self, cycle: &Cycle<'_>) -> Result<(), String> {
        for entry in &cycle.pod.resource_claims {
            let key = devices::claim_key(cycle.cached, entry).ok_or_else(|| {
                format!(
                    "no resourceclaim has been made from the template {:?} yet",
                    entry
                        .resource_claim_template_name
                        .as_deref()
                        .unwrap_or_default()
                )
            })?;
            let failed = |why: &str| format!("resourceclaim {:?} {why}", key.name);
            let cached = cycle.world.get(&key).ok_or_else(|| failed("not found"))?;
            let mut claim =
                Claim::read(cached).map_err(|why| failed(&format!("cannot be read: {why}")))?;
            if cached.object.is_terminating() {
                return Err(failed("is being deleted"));
            } else if entry.resource_claim_template_name.is_some()
                && !devices::is_made_for(cached, cycle.cached)
            {
                return Err(failed("was not created for this pod"));
            } else if claim.status.reserved_for.len() >= MAX_CONSUMERS
                && !claim.is_reserved_for(cycle.cached)
            {
                return Err(failed("has as many pods as it may have"));
            }
            if let Some(earlier) = self.allocated.get(&key) {
                claim.status.allocation = Allocation::deserialize(&earlier.allocation).ok();
            }
            if self.claims.iter().all(|(it, _)| it.object.key != key) {
                self.claims.push((cached.clone(), claim));
            }
        }
        Ok(())
    }

    fn read_requests(&mut self, world: &World) -> Result<(), String> {
        let mut budget = None;
        for (number, (cached, claim)) in self
            .claims
            .iter()
            .enumerate()
            .filter(|(_, (_, it))| it.status.allocation.is_none())
        {
            if self.requests.len() + claim.spec.devices.requests.len() > MAX_REQUESTS {
                return Err(format!(
                    "the unallocated resourceclaims have more than {MAX_REQUESTS} requests"
                ));
            }
            let inventory = self.inventory.get_or_insert_with(|| Inventory::of(world));
            let budget = budget.get_or_insert_with(|| inventory.budget());
            let choices = search::choices(world, inventory, (number, &claim.spec.devices), budget);
            self.requests.extend(
                choices
                    .map_err(|why| format!("resourceclaim {:?}: {why}", cached.object.key.name))?,
            );
        }
        Ok(())
    }

    fn picks(&self, node: &NodeInfo) -> Result<Vec<Pick<'_>>, Reason> {
        self.inventory.as_ref().map_or(Ok(Vec::new()), |it| {
            search::on_node(it, &self.requests, &node.cached)
        })
    }

    fn allocate(&self, cycle: &Cycle<'_>, node: &NodeInfo) -> BTreeMap<Key, Allocated> {
        let (Some(inventory), Ok(picks)) = (&self.inventory, self.picks(node)) else {
            return BTreeMap::new();
        };
        let open = self
            .claims
            .iter()
            .enumerate()
            .filter(|(_, (_, it))| it.status.allocation.is_none());
        open.map(|(number, (cached, claim))| {
            let own = Vec::from_iter(picks.iter().copied().filter(|it| it.choice.claim == number));
            let taken = own
                .iter()
                .filter(|it| !it.choice.asked.admin_access)
                .map(|it| it.device)
                .collect();
            (
                cached.object.key.clone(),
                Allocated {
                    pod: cycle.cached.object.key.clone(),
                    allocation: allocation::of(inventory, &claim.spec.devices, &own, &node.name),
                    taken,
                },
            )
        })
        .collect()
    }

    fn mark(&mut self, allocated: &Allocated, is_taken: bool) {
        if let Some(inventory) = &mut self.inventory {
            allocated
                .taken
                .iter()
                .for_each(|it| inventory.devices[*it].is_taken = is_taken);
        }
    }
}

fn waiting_users(delta: &Delta, world: &World) -> Helped {
    let waiting =
        devices::users(world, &delta.key).filter(|it| it.pod().is_some_and(|it| it.node.is_none()));
    Helped::Pods(waiting.map(|it| it.object.key.clone()).collect())
}

fn devices_freed(delta: &Delta, _: &World) -> Helped {
    let [before, after] =
        [&delta.before, &delta.after].map(|it| it.as_deref().map_or_default(HOLDERS.keys));
    if before.iter().all(|it| after.contains(it)) {
        Helped::Nobody
    } else {
        Helped::Concerned
    }
}

fn ignores_claims(node: &CachedObject) -> bool {
    node.node().is_some_and(|it| it.ignores_resource_claims)
}

fn agent_upgraded(delta: &Delta, _: &World) -> Helped {
    if delta
        .versions()
        .map(|it| ignores_claims(it))
        .eq([true, false])
    {
        Helped::Concerned
    } else {
        Helped::Nobody
    }
}

//! The devices that ResourceSlices publish, numbered for one round, what claims hold of them, and which of them each list of selectors
//! accepts.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cel::Budget;
use eventstore::Text;
use serde::Deserialize;
use serde_json::Value;
use types::json::{ensure_list, items, text};

use super::claim::{Claim, NodeSelector};
use super::device::Device;
use super::supply::{Draw, Supplies};
use super::taint_rule::TaintRule;
use super::{HOLDERS, SLICES, device_id, has_all_features};
use crate::world::{CachedObject, DeviceSlice, World};

/// In CEL's units: what the selectors of one pod may cost, besides what each device adds.
const BASE_COST: u64 = 1_000_000;
const COST_PER_DEVICE: u64 = 200;

const INCOMPLETE_POOL: &str = "a pool of devices is incomplete, or names a device twice";
const INVALID_COUNTERS: &str = "a pool of devices names a counter set twice, or a device consumes an unknown or negative counter";

/// The results of one list of selectors.
#[derive(Debug)]
pub struct Matches {
    pub by_device: Vec<Result<bool, Text>>,
    pub has_errors: bool,
}

/// What one result of an allocation has of a device.
#[derive(Clone, Debug)]
pub struct Holding {
    pub device: usize,
    /// None for the whole device.
    pub share: Option<Vec<Draw>>,
}

#[derive(Clone, Debug, Default)]
pub struct Inventory {
    pub devices: Vec<Device>,
    pub supplies: Supplies,
    has_binding_conditions: bool,
    by_node: BTreeMap<Text, Vec<usize>>,
    /// The others, in runs with the same selector.
    remote: Vec<(Option<NodeSelector>, Vec<usize>)>,
    matches: BTreeMap<Vec<String>, Result<Arc<Matches>, String>>,
}

impl Inventory {
    pub fn of(world: &World) -> Self {
        let mut pools = BTreeMap::<_, Vec<&DeviceSlice>>::new();
        for slice in world.list(SLICES, None).filter_map(|it| it.device_slice()) {
            let pool = (&slice.driver, &slice.pool.name);
            pools.entry(pool).or_default().push(slice);
        }

        let (rules, mut inventory) = (TaintRule::all(world), Self::default());
        for ((driver, pool), mut slices) in pools {
            let newest = slices.iter().map(|it| it.pool.generation).max();
            slices.retain(|it| Some(it.pool.generation) == newest);

            let first = inventory.devices.len();
            inventory.add_pool(&slices, &rules);
            if has_all_features(world) {
                inventory.enable_features(&slices, first);
            } else {
                for device in &mut inventory.devices[first..] {
                    device.obstacle = device.obstacle.or_else(|| unsupported(&device.json));
                }
            }
            inventory.add_holders(world, &device_id(driver, pool, ""), first);
        }
        inventory
    }

    fn add_pool(&mut self, slices: &[&DeviceSlice], rules: &[TaintRule]) {
        let mut names = BTreeSet::new();
        let is_whole = slices.iter().all(|slice| {
            let mut devices = slice.devices.iter();
            slice.pool.resource_slice_count == slices.len()
                && devices.all(|it| names.insert(text(&it["name"])))
        });

        for slice in slices {
            for (mut json, amounts) in slice.devices.iter().cloned().zip(&slice.amounts) {
                for rule in rules {
                    if rule.selects(&slice.driver, &slice.pool.name, text(&json["name"])) {
                        ensure_list(&mut Arc::make_mut(&mut json)["taints"])
                            .push(rule.taint.clone());
                    }
                }

                let own_node = json["nodeName"].as_str().map(Text::from);
                let node_selector = json.get("nodeSelector").unwrap_or(&slice.node_selector);
                self.add(Device {
                    driver: slice.driver.clone(),
                    pool: slice.pool.name.clone(),
                    amounts: amounts.clone(),
                    node: own_node.or(slice.node_name.clone()),
                    node_selector: node_selector.clone(),
                    obstacle: (!is_whole).then_some(INCOMPLETE_POOL),
                    has_taints: !items(&json["taints"]).is_empty(),
                    is_tried_last: false,
                    counters: Vec::new(),
                    first_capacity: None,
                    is_taken: false,
                    shares: 0,
                    json,
                });
            }
        }
    }

    fn add(&mut self, device: Device) {
        let number = self.devices.len();
        match (&device.node, self.remote.last_mut()) {
            (Some(node), _) => self.by_node.entry(node.clone()).or_default().push(number),
            (None, Some((_, run)))
                if self.devices[run[0]].node_selector == device.node_selector =>
            {
                run.push(number)
            }
            (None, _) => self.remote.push((
                (!device.node_selector.is_null())
                    .then(|| NodeSelector::deserialize(&device.node_selector).unwrap_or_default()),
                vec![number],
            )),
        }
        self.devices.push(device);
    }

    /// Reads the counters, capacities and binding conditions of a pool, whose devices have the numbers from `first` on.
    fn enable_features(&mut self, slices: &[&DeviceSlice], first: usize) {
        let devices = &mut self.devices[first..];
        let is_tried_last = devices.iter().any(Device::has_binding_conditions);
        self.has_binding_conditions |= is_tried_last;

        let mut counters = self.supplies.add_counters(slices);
        for device in devices.iter_mut() {
            device.is_tried_last = is_tried_last;
            if device.amounts.allow_multiple_allocations {
                device.first_capacity = Some(self.supplies.add_capacities(&device.amounts));
            }

            let consumed = &device.amounts.consumes_counters;
            match counters.as_ref().and_then(|it| it.draws(consumed)) {
                Some(draws) => device.counters = draws,
                None => counters = None,
            }
        }

        // What one invalid device takes is unknown, so no counter of the pool can be trusted.
        if counters.is_none() {
            let partitions = devices.iter_mut();
            for device in partitions.filter(|it| !it.amounts.consumes_counters.is_empty()) {
                device.obstacle = device.obstacle.or(Some(INVALID_COUNTERS));
            }
        }
    }

    /// Counts the allocations of a pool. The ids of its devices start with `prefix`, and their numbers at `first`.
    fn add_holders(&mut self, world: &World, prefix: &str, first: usize) {
        let mut holders = BTreeMap::<&str, Vec<&CachedObject>>::new();
        for (id, claim) in world.lookup_prefix(&HOLDERS, prefix) {
            let name = &id.as_str()[prefix.len()..];
            holders.entry(name).or_default().push(claim);
        }
        if holders.is_empty() {
            return;
        }

        for number in first..self.devices.len() {
            let claims = holders.get(text(&self.devices[number].json["name"]));
            for claim in claims.into_iter().flatten() {
                for holding in self.holdings_of(claim, number) {
                    self.hold(&holding, 1);
                }
            }
        }
    }

    /// What a claim that is allocated the device has of it.
    fn holdings_of(&self, claim: &CachedObject, number: usize) -> Vec<Holding> {
        let device = &self.devices[number];
        let holding = |share| Holding {
            device: number,
            share,
        };
        if !device.is_shared() {
            return vec![holding(None)];
        }

        let claim = Claim::read(claim).unwrap_or_default();
        let id = device_id(&device.driver, &device.pool, text(&device.json["name"]));
        let results = claim.results().iter();
        results
            .filter(|it| !it.admin_access && it.id() == id)
            .map(|it| {
                let share = it.share_id.as_ref();
                holding(share.map(|_| device.recorded_draws(&it.consumed_capacity)))
            })
            .collect()
    }

    /// Takes a device or a share with the sign 1, and gives it back with -1.
    pub fn hold(&mut self, holding: &Holding, sign: i8) {
        let device = &mut self.devices[holding.device];
        let was_held = device.is_held();
        match &holding.share {
            None => device.is_taken = sign > 0,
            Some(draws) => {
                device.shares = device.shares.saturating_add_signed(sign.into());
                self.supplies.draw(draws, sign);
            }
        }

        if device.is_held() != was_held {
            self.supplies.draw(&device.counters, sign);
        }
    }

    /// The node's own devices come first, and pools with binding conditions last.
    pub fn reachable(&self, node: &CachedObject) -> Vec<usize> {
        let remote = self
            .remote
            .iter()
            .filter(|(selector, _)| selector.as_ref().is_none_or(|it| it.matches(node)));
        let own = self.by_node.get(&node.object.key.name).into_iter();
        let mut numbers = Vec::from_iter(own.chain(remote.map(|it| &it.1)).flatten().copied());

        if self.has_binding_conditions {
            numbers.sort_by_key(|it| self.devices[*it].is_tried_last);
        }
        numbers
    }

    pub fn budget(&self) -> Budget {
        Budget::new(BASE_COST + COST_PER_DEVICE * self.devices.len() as u64)
    }

    /// A failure for lack of budget is not remembered, because another pod may have enough.
    pub fn matching(
        &mut self,
        expressions: Vec<String>,
        budget: &mut Budget,
    ) -> Result<Arc<Matches>, String> {
        if let Some(known) = self.matches.get(&expressions) {
            return known.clone();
        }

        let selectors = expressions
            .iter()
            .map(|it| cel::device::compile_selector(it));
        let matches = match Result::<Vec<_>, _>::from_iter(selectors) {
            Err(error) => Err(error),
            Ok(selectors) => {
                let results = self.devices.iter().map(|it| {
                    match cel::device::selects(&selectors, &it.driver, &it.json, budget) {
                        Ok(is_selected) => Ok(Ok(is_selected)),
                        Err(error @ (cel::Error::Failed(_) | cel::Error::NoOverload)) => {
                            Ok(Err(Text::from(error.to_string())))
                        }
                        Err(_) => Err("the selectors cost too much to evaluate for all devices"),
                    }
                });
                let by_device = Result::<Vec<_>, _>::from_iter(results)?;
                Ok(Arc::new(Matches {
                    has_errors: by_device.iter().any(Result::is_err),
                    by_device,
                }))
            }
        };
        self.matches.entry(expressions).or_insert(matches).clone()
    }
}

/// Why release 0.6 would not allocate the device. A replay of its rounds compares these words.
fn unsupported(device: &Value) -> Option<&'static str> {
    let features = [
        (
            "consumesCounters",
            "partitionable devices (consumesCounters) are not supported",
        ),
        (
            "allowMultipleAllocations",
            "devices with allowMultipleAllocations are not supported",
        ),
        (
            "bindingConditions",
            "devices with bindingConditions are not supported",
        ),
    ];
    features
        .into_iter()
        .find(|(field, _)| device[field] == true || !items(&device[field]).is_empty())
        .map(|it| it.1)
}

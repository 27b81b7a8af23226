//! The devices that ResourceSlices publish, numbered for one round, and which of them each list of selectors accepts.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cel::Budget;
use eventstore::Text;
use serde::Deserialize;
use serde_json::Value;
use types::json::{ensure_list, items, text};

use super::claim::NodeSelector;
use super::taint_rule::TaintRule;
use super::{HOLDERS, SLICES, device_id};
use crate::world::{CachedObject, DeviceSlice, World};

/// In CEL's units: what the selectors of one pod may cost, besides what each device adds.
const BASE_COST: u64 = 1_000_000;
const COST_PER_DEVICE: u64 = 200;

#[derive(Clone, Debug)]
pub struct Device {
    pub driver: Text,
    pub pool: Text,
    pub json: Arc<Value>,
    /// The one node that has it.
    pub node: Option<Text>,
    /// Otherwise the nodes that reach it. Null for all.
    pub node_selector: Value,
    /// Why it cannot be allocated.
    pub obstacle: Option<&'static str>,
    pub has_taints: bool,
    pub is_taken: bool,
}

/// By the number of a device.
pub type Matches = Arc<[Result<bool, Text>]>;

#[derive(Clone, Debug, Default)]
pub struct Inventory {
    pub devices: Vec<Device>,
    by_node: BTreeMap<Text, Vec<usize>>,
    /// The others, in runs with the same selector.
    remote: Vec<(Option<NodeSelector>, Vec<usize>)>,
    matches: BTreeMap<Vec<String>, Result<Matches, String>>,
}

impl Device {
    /// `name` has a domain, which the driver may leave out of its own.
    pub fn attribute(&self, name: &str) -> Option<&Value> {
        let attributes = &self.json["attributes"];
        attributes
            .get(name)
            .or_else(|| attributes.get(name.strip_prefix(&*self.driver)?.strip_prefix('/')?))
    }
}

impl Inventory {
    pub fn of(world: &World) -> Self {
        let (mut pools, mut inventory) = (BTreeMap::<_, Vec<&DeviceSlice>>::new(), Self::default());
        for slice in world.list(SLICES, None).filter_map(|it| it.device_slice()) {
            pools
                .entry((slice.driver.clone(), slice.pool.name.clone()))
                .or_default()
                .push(slice);
        }
        let rules = TaintRule::all(world);
        for mut slices in pools.into_values() {
            let newest = slices.iter().map(|it| it.pool.generation).max();
            slices.retain(|it| Some(it.pool.generation) == newest);
            let mut names = BTreeSet::new();
            let is_whole = slices.iter().all(|slice| {
                slice.pool.resource_slice_count == slices.len()
                    && slice
                        .devices
                        .iter()
                        .all(|it| names.insert(text(&it["name"])))
            });
            for slice in slices {
                for mut json in slice.devices.iter().cloned() {
                    for rule in &rules {
                        if rule.selects(&slice.driver, &slice.pool.name, text(&json["name"])) {
                            ensure_list(&mut Arc::make_mut(&mut json)["taints"])
                                .push(rule.taint.clone());
                        }
                    }
                    inventory.add(Device {
                        driver: slice.driver.clone(),
                        pool: slice.pool.name.clone(),
                        node: json["nodeName"]
                            .as_str()
                            .map(Text::from)
                            .or(slice.node_name.clone()),
                        node_selector: json
                            .get("nodeSelector")
                            .unwrap_or(&slice.node_selector)
                            .clone(),
                        obstacle: if is_whole {
                            unsupported(&json)
                        } else {
                            Some("a pool of devices is incomplete, or names a device twice")
                        },
                        has_taints: !items(&json["taints"]).is_empty(),
                        is_taken: world
                            .lookup(
                                &HOLDERS,
                                &device_id(&slice.driver, &slice.pool.name, text(&json["name"])),
                            )
                            .next()
                            .is_some(),
                        json,
                    });
                }
            }
        }
        inventory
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

    /// The node's own devices come first.
    pub fn reachable(&self, node: &CachedObject) -> Vec<usize> {
        let remote = self
            .remote
            .iter()
            .filter(|(selector, _)| selector.as_ref().is_none_or(|it| it.matches(node)));
        self.by_node
            .get(&node.object.key.name)
            .into_iter()
            .chain(remote.map(|it| &it.1))
            .flatten()
            .copied()
            .collect()
    }

    pub fn budget(&self) -> Budget {
        Budget::new(BASE_COST + COST_PER_DEVICE * self.devices.len() as u64)
    }

    /// A failure for lack of budget is not remembered, because another pod may have enough.
    pub fn matching(
        &mut self,
        expressions: Vec<String>,
        budget: &mut Budget,
    ) -> Result<Matches, String> {
        if let Some(known) = self.matches.get(&expressions) {
            return known.clone();
        }
        let matches = match Result::<Vec<_>, _>::from_iter(
            expressions
                .iter()
                .map(|it| cel::device::compile_selector(it)),
        ) {
            Err(error) => Err(error),
            Ok(selectors) => Ok(self
                .devices
                .iter()
                .map(
                    |it| match cel::device::selects(&selectors, &it.driver, &it.json, budget) {
                        Ok(is_selected) => Ok(Ok(is_selected)),
                        Err(error @ (cel::Error::Failed(_) | cel::Error::NoOverload)) => {
                            Ok(Err(error.to_string().into()))
                        }
                        Err(_) => Err("the selectors cost too much to evaluate for all devices"),
                    },
                )
                .collect::<Result<_, _>>()?),
        };
        self.matches.entry(expressions).or_insert(matches).clone()
    }
}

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

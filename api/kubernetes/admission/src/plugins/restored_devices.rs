//! Refuses to restore a version of a ResourceSlice that has less than claims hold of it now. A restore never brings an allocation
//! back, so this is the only way in which it could overcommit a counter or a capacity.

use crate::{Attributes, Effects, Overlay, Plugin, Verb};
use kinds::kind::Checked;
use kinds::resources::formats::amount;
use serde_json::Value;
use std::collections::BTreeMap;
use types::json::{entries, items, text};
use types::quantity::Quantity;
use types::quota::RESOURCE_CLAIMS;

const SLICES: &str = "resource.k8s.io/resourceslices";

pub(super) struct RestoredDevices;

impl Plugin for RestoredDevices {
    fn handles(&self, request: &Attributes) -> bool {
        request.origin.is_restore()
            && request.key.resource == SLICES
            && request.verb != Verb::Delete
    }

    fn validate(
        &self,
        request: &Attributes,
        slice: &Value,
        cluster: &Overlay,
        _: &mut Effects,
    ) -> Checked<()> {
        let spec = &slice["spec"];
        let others = cluster.list(SLICES, "").filter(|it| it.key != *request.key);
        let others = others.map(|it| it.to_value()["spec"].take());
        let others = Vec::from_iter(
            others.filter(|it| it["driver"] == spec["driver"] && it["pool"] == spec["pool"]),
        );

        let mut held = BTreeMap::<String, Vec<Value>>::new();
        for claim in cluster.base().list(RESOURCE_CLAIMS, None) {
            let claim = claim.to_value();
            for result in items(&claim["status"]["allocation"]["devices"]["results"]) {
                let is_of_pool =
                    result["driver"] == spec["driver"] && result["pool"] == spec["pool"]["name"];
                if is_of_pool && result["adminAccess"] != true {
                    let device = text(&result["device"]).to_owned();
                    held.entry(device).or_default().push(result.clone());
                }
            }
        }

        let pool = |own| Pool {
            specs: others.iter().chain(own).collect(),
            held: &held,
        };
        let (before, after) = (pool(request.old.map(|it| &it["spec"])), pool(Some(spec)));
        let known = before.overcommitted();
        let mut new = after.overcommitted();
        new.retain(|it| !known.contains(it));
        new.extend(before.partitions_missing_from(&after));
        match new.first() {
            None => Ok(()),
            Some(what) => Err(request.forbidden(&format!(
                "ResourceClaims now hold more of {what} than this version has; stop their pods first"
            ))),
        }
    }
}

/// One generation of a pool.
struct Pool<'a> {
    /// Of its slices.
    specs: Vec<&'a Value>,
    /// The results of allocations, by device.
    held: &'a BTreeMap<String, Vec<Value>>,
}

impl Pool<'_> {
    fn held_devices(&self) -> impl Iterator<Item = (&Value, &[Value])> {
        let devices = self.specs.iter().flat_map(|it| items(&it["devices"]));
        devices.filter_map(|it| Some((it, self.held.get(text(&it["name"]))?.as_slice())))
    }

    /// Without such a device, the counters that its claim holds would count as free.
    fn partitions_missing_from(&self, other: &Self) -> Vec<String> {
        let mut missing = Vec::new();
        for (device, _) in self.held_devices() {
            let is_kept = (other.held_devices()).any(|(it, _)| it["name"] == device["name"]);
            if !is_kept && !items(&device["consumesCounters"]).is_empty() {
                missing.push(format!("the device {}", text(&device["name"])));
            }
        }
        missing
    }

    fn overcommitted(&self) -> Vec<String> {
        let mut left = BTreeMap::new();
        for set in self
            .specs
            .iter()
            .flat_map(|it| items(&it["sharedCounters"]))
        {
            for (name, counter) in entries(&set["counters"]) {
                left.insert((text(&set["name"]), name), amount(&counter["value"]));
            }
        }

        let mut found = Vec::new();
        for (device, results) in self.held_devices() {
            for set in items(&device["consumesCounters"]) {
                for (name, counter) in entries(&set["counters"]) {
                    if let Some(left) = left.get_mut(&(text(&set["counterSet"]), name)) {
                        *left = left.sub(&amount(&counter["value"]));
                    }
                }
            }
            if has_too_many_shares(device, results) {
                found.push(format!("the device {}", text(&device["name"])));
            }
        }

        let spent = left.iter().filter(|(_, left)| left.sign() < 0);
        found.extend(spent.map(|((set, name), _)| format!("the counter {set}/{name}")));
        found
    }
}

fn has_too_many_shares(device: &Value, results: &[Value]) -> bool {
    if device["allowMultipleAllocations"] != true {
        return results.len() > 1;
    }

    entries(&device["capacity"]).any(|(name, capacity)| {
        let shares = results
            .iter()
            .map(|it| amount(&it["consumedCapacity"][name]));
        shares.fold(Quantity::zero(), |sum, it| sum.add(&it)) > amount(&capacity["value"])
    })
}

//! After each event, no device is overcommitted: not a whole one, not the capacity of a shared one, and not a counter of its pool.

use std::collections::{BTreeMap, BTreeSet};

use eventstore::{Event, Key};
use serde_json::Value;
use types::json::{entries, items, text};
use types::quantity::Quantity;
use types::quota::RESOURCE_CLAIMS;

use super::{HistoryInvariant, Violation};

pub const SLICES: &str = "resource.k8s.io/resourceslices";

/// The claims and the slices.
#[derive(Default)]
pub struct Devices(BTreeMap<Key, Value>);

impl HistoryInvariant for Devices {
    fn event(&mut self, event: &Event) -> Result<(), Violation> {
        for change in &event.objects {
            if change.key.resource == RESOURCE_CLAIMS || change.key.resource == SLICES {
                match &change.after {
                    Some(object) => self.0.insert(change.key.clone(), object.to_value()),
                    None => self.0.remove(&change.key),
                };
            }
        }
        count(&Vec::from_iter(self.0.values())).map(drop)
    }
}

/// The number of allocated devices and shares among these claims and slices.
pub fn count(objects: &[&Value]) -> Result<usize, Violation> {
    let results =
        (objects.iter()).flat_map(|it| items(&it["status"]["allocation"]["devices"]["results"]));
    let mut held = BTreeMap::<_, Vec<&Value>>::new();
    for result in results {
        let id = ["driver", "pool", "device"].map(|it| text(&result[it]));
        held.entry(id).or_default().push(result);
    }

    let (mut devices, mut counters) = (BTreeMap::new(), BTreeMap::new());
    for spec in objects.iter().map(|it| &it["spec"]) {
        let (driver, pool) = (text(&spec["driver"]), text(&spec["pool"]["name"]));
        for device in items(&spec["devices"]) {
            devices.insert([driver, pool, text(&device["name"])], device);
        }
        for set in items(&spec["sharedCounters"]) {
            for (name, counter) in entries(&set["counters"]) {
                let id = format!("{driver}/{pool}/{}/{name}", text(&set["name"]));
                counters.insert(id, amount(&counter["value"]));
            }
        }
    }

    let overcommitted = |what: String| Violation::new("no device is overcommitted", what);
    for (id @ [driver, pool, _], shares) in &held {
        let device = devices.get(id).copied().unwrap_or(&Value::Null);
        if !has_room(device, shares) {
            return Err(overcommitted(format!("{device} has {shares:?}")));
        }
        for set in items(&device["consumesCounters"]) {
            for (name, counter) in entries(&set["counters"]) {
                let id = format!("{driver}/{pool}/{}/{name}", text(&set["counterSet"]));
                let left = counters.entry(id.clone()).or_insert_with(Quantity::zero);
                *left = left.sub(&amount(&counter["value"]));
                if left.sign() < 0 {
                    return Err(overcommitted(format!(
                        "the counter {id} lacks room for {device}"
                    )));
                }
            }
        }
    }
    Ok(held.values().map(Vec::len).sum())
}

fn amount(value: &Value) -> Quantity {
    Quantity::from_json(value).unwrap_or_else(Quantity::zero)
}

fn has_room(device: &Value, shares: &[&Value]) -> bool {
    if device["allowMultipleAllocations"] != true {
        return shares.len() == 1;
    }

    let ids = BTreeSet::from_iter(shares.iter().filter_map(|it| it["shareID"].as_str()));
    ids.len() == shares.len()
        && entries(&device["capacity"]).all(|(name, capacity)| {
            let amounts = shares
                .iter()
                .map(|it| amount(&it["consumedCapacity"][name]));
            amounts.fold(Quantity::zero(), |sum, it| sum.add(&it)) <= amount(&capacity["value"])
        })
}

#[test]
fn an_overcommitted_device_is_a_violation() {
    use serde_json::json;

    let consumed = json!([{"counterSet": "gpu", "counters": {"memory": {"value": "1"}}}]);
    let slice = json!({"spec": {
        "sharedCounters": [{"name": "gpu", "counters": {"memory": {"value": "1"}}}],
        "devices": [
            {"name": "a", "consumesCounters": consumed},
            {"name": "b", "consumesCounters": consumed},
            {"name": "s", "allowMultipleAllocations": true, "capacity": {"cores": {"value": "2"}}},
        ],
    }});
    // A result is its device and its share's id.
    let check = |results: &[&str]| {
        let results = Vec::from_iter(results.iter().map(|it| {
            json!({"device": &it[..1], "shareID": &it[1..], "consumedCapacity": {"cores": "1"}})
        }));
        let claim = json!({"status": {"allocation": {"devices": {"results": results}}}});
        count(&[&slice, &claim]).ok()
    };
    assert_eq!(check(&["a", "s1", "s2", "x"]), Some(4));
    for results in [
        &["x", "x"][..],
        &["a", "b"],
        &["s1", "s1"],
        &["s1", "s2", "s3"],
    ] {
        assert_eq!(check(results), None, "{results:?}");
    }
}

//! The view of a ResourceSlice. The scheduler reads every slice in each round in which a pod wants a device.

use eventstore::Text;
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;
use std::sync::Arc;
use types::quantity::Quantity;

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct DeviceSlice {
    pub driver: Text,
    pub pool: Pool,
    pub node_name: Option<Text>,
    pub node_selector: Value,
    pub shared_counters: Vec<CounterSet>,
    pub devices: Vec<Arc<Value>>,
    /// One for each device.
    #[serde(skip)]
    pub amounts: Vec<Arc<DeviceAmounts>>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Pool {
    pub name: Text,
    pub generation: i64,
    pub resource_slice_count: usize,
}

/// Counters that a pool has, or that a device consumes (KEP-4815).
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
pub struct CounterSet {
    #[serde(alias = "counterSet")]
    pub name: Text,
    pub counters: BTreeMap<Text, Counter>,
}

#[derive(Clone, Debug, PartialEq, Deserialize)]
pub struct Counter {
    #[serde(default = "Quantity::zero")]
    pub value: Quantity,
}

/// The quantities of a device, which are parsed once and not in each round.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct DeviceAmounts {
    pub consumes_counters: Vec<CounterSet>,
    pub allow_multiple_allocations: bool,
    pub capacity: BTreeMap<Text, Capacity>,
}

#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Capacity {
    #[serde(default = "Quantity::zero")]
    pub value: Quantity,
    pub request_policy: Option<Box<RequestPolicy>>,
}

/// The amounts of a capacity that one share may have (KEP-5075).
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct RequestPolicy {
    pub default: Option<Quantity>,
    /// Ascending.
    pub valid_values: Vec<Quantity>,
    pub valid_range: Option<ValidRange>,
}

#[derive(Clone, Debug, PartialEq, Deserialize)]
pub struct ValidRange {
    #[serde(default = "Quantity::zero")]
    pub min: Quantity,
    pub max: Option<Quantity>,
    pub step: Option<Quantity>,
}

#[derive(Deserialize)]
struct Stored {
    #[serde(default)]
    spec: DeviceSlice,
}

impl DeviceSlice {
    pub const RESOURCE: &str = "resource.k8s.io/resourceslices";

    pub(super) fn decode(json: &[u8]) -> serde_json::Result<Self> {
        let Stored { mut spec } = serde_json::from_slice(json)?;
        for device in &spec.devices {
            let amounts = DeviceAmounts::deserialize(&**device)?;
            spec.amounts.push(Arc::new(amounts));
        }
        Ok(spec)
    }
}

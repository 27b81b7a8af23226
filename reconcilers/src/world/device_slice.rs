//! The view of a ResourceSlice. The scheduler reads every slice in each round in which a pod wants a device.

use eventstore::Text;
use serde::Deserialize;
use serde_json::Value;
use std::sync::Arc;

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct DeviceSlice {
    pub driver: Text,
    pub pool: Pool,
    pub node_name: Option<Text>,
    pub node_selector: Value,
    pub devices: Vec<Arc<Value>>,
}

#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Pool {
    pub name: Text,
    pub generation: i64,
    pub resource_slice_count: usize,
}

#[derive(Deserialize)]
struct Stored {
    #[serde(default)]
    spec: DeviceSlice,
}

impl DeviceSlice {
    pub const RESOURCE: &str = "resource.k8s.io/resourceslices";

    pub(super) fn decode(json: &[u8]) -> serde_json::Result<Self> {
        serde_json::from_slice(json).map(|stored: Stored| stored.spec)
    }
}

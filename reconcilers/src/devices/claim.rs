//! The fields of a ResourceClaim and a DeviceClass that decisions read.

use eventstore::Text;
use serde::Deserialize;
use serde_json::{Value, json};
use types::pod::NodeTerm;
use types::resources::ResourceList;
use types::toleration::Toleration;

use crate::world::{CachedObject, term_holds};

/// The API's limit of `status.reservedFor`.
pub const MAX_CONSUMERS: usize = 256;

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Claim {
    pub spec: Spec,
    pub status: Status,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Spec {
    pub devices: Wanted,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Wanted {
    pub requests: Vec<Request>,
    pub constraints: Vec<Constraint>,
    pub config: Vec<Value>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Request {
    pub name: Text,
    pub exactly: Option<Alternative>,
    pub first_available: Vec<Alternative>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Alternative {
    /// Empty for `exactly`.
    pub name: Text,
    pub device_class_name: Text,
    pub selectors: Vec<Value>,
    pub allocation_mode: Text,
    pub count: usize,
    pub admin_access: bool,
    pub tolerations: Vec<Value>,
    pub capacity: Option<CapacityRequests>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct CapacityRequests {
    pub requests: ResourceList,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Constraint {
    /// Empty for all.
    pub requests: Vec<Text>,
    pub match_attribute: Option<Text>,
    pub distinct_attribute: Option<Text>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Status {
    pub allocation: Option<Allocation>,
    pub reserved_for: Vec<Value>,
    pub devices: Vec<DeviceStatus>,
}

/// What a driver reports about an allocated device, or about one share of it.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct DeviceStatus {
    driver: Text,
    pool: Text,
    device: Text,
    #[serde(rename = "shareID")]
    share_id: Option<Text>,
    pub conditions: Vec<DeviceCondition>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct DeviceCondition {
    #[serde(rename = "type")]
    pub name: Text,
    pub status: Text,
    pub message: Text,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Allocation {
    pub devices: Results,
    pub node_selector: Option<NodeSelector>,
    pub allocation_timestamp: Option<Text>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Results {
    pub results: Vec<Allocated>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Allocated {
    pub driver: Text,
    pub pool: Text,
    pub device: Text,
    pub admin_access: bool,
    pub tolerations: Vec<Toleration>,
    #[serde(rename = "shareID")]
    pub share_id: Option<Text>,
    pub consumed_capacity: ResourceList,
    pub binding_conditions: Vec<Text>,
    pub binding_failure_conditions: Vec<Text>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct NodeSelector {
    node_selector_terms: Vec<NodeTerm>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Class {
    pub spec: ClassSpec,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct ClassSpec {
    pub selectors: Vec<Value>,
    pub config: Vec<Value>,
}

impl Claim {
    pub fn read(cached: &CachedObject) -> Result<Self, String> {
        cached.decode(|json| serde_json::from_slice(json))
    }

    pub fn results(&self) -> &[Allocated] {
        self.status
            .allocation
            .as_ref()
            .map_or(&[], |it| &it.devices.results)
    }

    pub fn is_reserved_for(&self, pod: &CachedObject) -> bool {
        let uid = pod.object.uid().to_string();
        self.status.reserved_for.iter().any(|it| it["uid"] == uid)
    }
}

/// An entry of `status.reservedFor`.
pub fn consumer(pod: &CachedObject) -> Value {
    json!({"resource": "pods", "name": pod.object.key.name, "uid": pod.object.uid().to_string()})
}

impl Allocated {
    pub fn id(&self) -> Text {
        super::device_id(&self.driver, &self.pool, &self.device)
    }
}

impl DeviceStatus {
    pub fn is_about(&self, result: &Allocated) -> bool {
        self.driver == result.driver
            && self.pool == result.pool
            && self.device == result.device
            && self.share_id == result.share_id
    }
}

impl NodeSelector {
    pub fn matches(&self, node: &CachedObject) -> bool {
        self.node_selector_terms
            .iter()
            .any(|it| term_holds(it, node))
    }
}

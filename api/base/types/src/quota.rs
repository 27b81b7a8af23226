//! ResourceQuota: what an object uses, and which quotas it counts against. Admission charges and the controller recounts with these rules.

pub mod amounts;
mod devices;
mod pod;
mod scope;
mod service;
mod storage;
#[cfg(test)]
mod tests;

pub use devices::DEVICE_CLASSES;
pub use pod::PodResources;

use crate::Text;
use crate::json::or_default;
use crate::quantity::Quantity;
use crate::resources::ResourceList;
use scope::{Scope, ScopeSelector, Traits};
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeSet;

/// The resource of quotas, as the store names it.
pub const QUOTAS: &str = "resourcequotas";
pub const PODS: &str = "pods";
pub const SERVICES: &str = "services";
pub const VOLUME_CLAIMS: &str = "persistentvolumeclaims";
pub const RESOURCE_CLAIMS: &str = "resource.k8s.io/resourceclaims";

/// Resources whose count may also be named without `count/`.
const COUNTED_BY_NAME: [&str; 4] = ["configmaps", "replicationcontrollers", QUOTAS, "secrets"];

/// Reads another object on which a usage depends, by resource, namespace and name.
pub type Related<'a> = &'a dyn Fn(&str, &str, &str) -> Option<Value>;

/// A ResourceQuota's limits, scopes and recorded usage.
#[derive(Clone, Debug, PartialEq)]
pub struct Quota {
    /// `spec.hard`.
    pub hard: ResourceList,
    /// `status.hard`.
    pub reported_hard: ResourceList,
    /// `status.used`.
    pub used: ResourceList,
    scopes: Vec<Scope>,
}

/// What one object uses, by the names that quotas limit.
#[derive(Clone, Debug, Default)]
pub struct Usage {
    pub amounts: ResourceList,
    traits: Traits,
}

impl Quota {
    pub fn decode(json: &[u8]) -> serde_json::Result<Self> {
        #[derive(Default, Deserialize)]
        #[serde(default)]
        struct Stored {
            #[serde(deserialize_with = "or_default")]
            spec: Part,
            #[serde(deserialize_with = "or_default")]
            status: Part,
        }
        #[derive(Default, Deserialize)]
        #[serde(default, rename_all = "camelCase")]
        struct Part {
            #[serde(deserialize_with = "or_default")]
            hard: ResourceList,
            #[serde(deserialize_with = "or_default")]
            used: ResourceList,
            #[serde(deserialize_with = "or_default")]
            scopes: Vec<Text>,
            #[serde(deserialize_with = "or_default")]
            scope_selector: ScopeSelector,
        }
        let Stored { spec, status } = serde_json::from_slice(json)?;
        let scopes = spec.scopes.into_iter().map(Scope::exists);
        Ok(Self {
            hard: spec.hard,
            reported_hard: status.hard,
            used: status.used,
            scopes: scopes
                .chain(spec.scope_selector.match_expressions)
                .collect(),
        })
    }

    /// The resources whose objects count against this quota.
    pub fn resources(&self) -> BTreeSet<String> {
        let names = self.hard.keys();
        names.flat_map(|name| resources_of(name)).collect()
    }

    /// The limited names that objects of a resource can use, in order.
    pub fn names_for(&self, resource: &str) -> Vec<&Text> {
        let is_used = |name: &&Text| resources_of(name).iter().any(|user| user == resource);
        self.hard.keys().filter(is_used).collect()
    }

    /// Whether the object is in all of the quota's scopes.
    pub fn covers(&self, usage: &Usage) -> bool {
        self.scopes.iter().all(|scope| scope.matches(&usage.traits))
    }

    /// Sums what the namespace's objects use. `usages_of` is called once for each of `resources`.
    /// A name that no object can use, such as `count/events`, has no total.
    pub fn count(&self, usages_of: &mut dyn FnMut(&str) -> Vec<Usage>) -> ResourceList {
        let counted = self
            .hard
            .keys()
            .filter(|name| !resources_of(name).is_empty());
        let mut totals: ResourceList = counted
            .map(|name| (name.clone(), Quantity::zero()))
            .collect();
        for resource in self.resources() {
            for usage in usages_of(&resource) {
                if !self.covers(&usage) {
                    continue;
                }
                for (name, amount) in &usage.amounts {
                    if let Some(total) = totals.get_mut(name) {
                        *total = total.add(amount);
                    }
                }
            }
        }
        totals
    }

    /// Writes `status.hard` and `status.used` into the quota's JSON.
    pub fn write_status(&self, used: &ResourceList, quota: &mut Value) {
        let lists = [("hard", &self.hard), ("used", used)];
        let lists = lists.into_iter().filter(|(_, list)| !list.is_empty());
        let status = lists.map(|(field, list)| (field.to_owned(), amounts::to_json(list)));
        quota["status"] = Value::Object(status.collect());
    }

    /// Whether this version differs from an earlier one only by higher usage, as after a charge.
    pub fn is_charge_of(&self, before: &Self) -> bool {
        let has_grown = |(name, was): (&Text, &Quantity)| self.used.get(name) >= Some(was);
        (&self.hard, &self.reported_hard, &self.scopes)
            == (&before.hard, &before.reported_hard, &before.scopes)
            && self.used != before.used
            && before.used.iter().all(has_grown)
    }
}

impl Usage {
    /// An object that cannot be decoded is only counted.
    pub fn of(resource: &str, json: &[u8], related: Related) -> Self {
        let parts = || serde_json::from_slice::<Parts>(json).unwrap_or_default();
        let mut usage = match resource {
            PODS => PodResources::decode(json).unwrap_or_default().usage(),
            SERVICES => service::usage(&parts()),
            VOLUME_CLAIMS => storage::usage(&parts()),
            RESOURCE_CLAIMS => devices::usage(&parts(), related),
            _ => Self::default(),
        };
        if COUNTED_BY_NAME.contains(&resource) {
            usage.set(resource, Quantity::units(1));
        }
        let name = match resource.split_once('/') {
            Some((group, plural)) => format!("count/{plural}.{group}"),
            None => format!("count/{resource}"),
        };
        usage.set(&name, Quantity::units(1));
        usage
    }

    /// The usage of a pod that is presumed to run no more. It still counts as an object.
    #[must_use]
    pub fn released(mut self) -> Self {
        self.amounts.retain(|name, _| name.starts_with("count/"));
        self
    }

    fn set(&mut self, name: &str, amount: Quantity) {
        self.amounts.insert(name.into(), amount);
    }
}

/// An object without its `managedFields`, which may be large and deeply nested.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Parts {
    metadata: Metadata,
    spec: Value,
    status: Value,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Metadata {
    name: Value,
    namespace: Value,
    annotations: Value,
    owner_references: Value,
}

/// Whether quotas can limit a resource. Events are exempt, so that a refusal can always be reported.
pub fn is_limited(resource: &str) -> bool {
    !matches!(resource, "events" | "events.k8s.io/events")
}

/// Whether an update can change what an object of this resource uses.
pub fn varies(resource: &str) -> bool {
    matches!(resource, PODS | SERVICES | VOLUME_CLAIMS | RESOURCE_CLAIMS)
}

/// The resources whose objects can use a name of `spec.hard`.
fn resources_of(name: &str) -> Vec<String> {
    if let Some(counted) = name.strip_prefix("count/") {
        let resource = match counted.split_once('.') {
            Some((plural, group)) => format!("{group}/{plural}"),
            None => counted.to_owned(),
        };
        return Vec::from_iter(is_limited(&resource).then_some(resource));
    }
    let users = [
        (name, COUNTED_BY_NAME.contains(&name)),
        (PODS, pod::can_use(name)),
        (SERVICES, service::can_use(name)),
        (VOLUME_CLAIMS, storage::can_use(name)),
        (RESOURCE_CLAIMS, devices::can_use(name)),
    ];
    let users = users.into_iter().filter(|(_, can_use)| *can_use);
    users.map(|(resource, _)| resource.to_owned()).collect()
}

/// Whether a container's resource is provided by a device: `example.com/gpu`, or the implicit name of a DeviceClass.
pub fn is_extended(name: &str) -> bool {
    name.starts_with(devices::IMPLICIT_PREFIX)
        || (name.contains('/') && !name.contains("kubernetes.io/"))
}

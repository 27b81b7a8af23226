//! Amounts of resources as integers, for adding up requests and comparing them with a node's capacity.

use crate::Text;
use crate::json::or_default;
use crate::quantity::Quantity;
use serde::{Deserialize, Deserializer};
use std::collections::BTreeMap;

/// Quantities by resource name, as objects hold them.
pub type ResourceList = BTreeMap<Text, Quantity>;

/// Amounts by resource name: cpu in thousandths, the others in whole units (bytes, pods, devices), rounded up.
/// A missing resource is 0.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Resources(pub BTreeMap<Text, i64>);

impl Resources {
    pub fn get(&self, name: &str) -> i64 {
        self.0.get(name).copied().unwrap_or(0)
    }

    /// Replaces the amounts of the listed resources.
    pub fn set(&mut self, list: &ResourceList) {
        for (name, quantity) in list {
            let amount = if name == "cpu" {
                quantity.milli_value()
            } else {
                quantity.value()
            };
            self.0.insert(name.clone(), amount);
        }
    }

    pub fn add(&mut self, other: &Self) {
        for (name, amount) in &other.0 {
            let sum = self.0.entry(name.clone()).or_insert(0);
            *sum = sum.saturating_add(*amount);
        }
    }

    /// A resource that reaches 0 is removed, so that `subtract` undoes `add` exactly.
    pub fn subtract(&mut self, other: &Self) {
        for (name, amount) in &other.0 {
            let left = self.get(name).saturating_sub(*amount);
            if left == 0 {
                self.0.remove(name);
            } else {
                self.0.insert(name.clone(), left);
            }
        }
    }

    /// Keeps the larger amount of each resource.
    pub fn max(&mut self, other: &Self) {
        for (name, amount) in &other.0 {
            let larger = self.0.entry(name.clone()).or_insert(0);
            *larger = (*larger).max(*amount);
        }
    }

    pub fn without_zeros(mut self) -> Self {
        self.0.retain(|_, amount| *amount != 0);
        self
    }
}

impl From<&ResourceList> for Resources {
    fn from(list: &ResourceList) -> Self {
        let mut resources = Self::default();
        resources.set(list);
        resources
    }
}

impl<'de> Deserialize<'de> for Resources {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        let list: ResourceList = or_default(from)?;
        Ok(Self::from(&list))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn cpu_is_counted_in_thousandths_and_the_rest_in_units() {
        let node =
            Resources::deserialize(json!({"cpu": "1.5", "memory": "1Ki", "pods": 3, "x": "1m"}))
                .unwrap();
        assert_eq!(
            ["cpu", "memory", "pods", "x", "none"].map(|name| node.get(name)),
            [1500, 1024, 3, 1, 0]
        );
        assert_eq!(
            Resources::deserialize(json!(null)).unwrap(),
            Resources::default()
        );
        assert!(Resources::deserialize(json!({"cpu": "lots"})).is_err());
    }

    #[test]
    fn subtracting_undoes_adding() {
        let before = Resources::deserialize(json!({"cpu": "1"})).unwrap();
        let pod = Resources::deserialize(json!({"cpu": "2", "memory": "5"})).unwrap();
        let mut used = before.clone();
        used.add(&pod);
        assert_eq!((used.get("cpu"), used.get("memory")), (3000, 5));
        used.subtract(&pod);
        assert_eq!(used, before);
    }
}

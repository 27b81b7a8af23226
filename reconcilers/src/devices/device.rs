//! One published device: its attributes, and what a request takes of its counters and capacities.

use std::sync::Arc;

use eventstore::Text;
use serde_json::Value;
use types::json::{entries, items};
use types::quantity::Quantity;
use types::resources::ResourceList;

use super::claim::Alternative;
use super::supply::Draw;
use crate::world::{Capacity, DeviceAmounts};

#[derive(Clone, Debug)]
pub struct Device {
    pub driver: Text,
    pub pool: Text,
    pub json: Arc<Value>,
    pub amounts: Arc<DeviceAmounts>,
    /// The one node that has it.
    pub node: Option<Text>,
    /// Otherwise the nodes that reach it. Null for all.
    pub node_selector: Value,
    /// Why it cannot be allocated.
    pub obstacle: Option<&'static str>,
    pub has_taints: bool,
    /// Its pool has binding conditions, and so is tried after the others.
    pub is_tried_last: bool,
    /// What it takes of its pool's counters while any claim has it.
    pub counters: Vec<Draw>,
    /// For a device that claims can share: the supply of its first capacity.
    pub first_capacity: Option<usize>,
    /// One claim has all of it.
    pub is_taken: bool,
    pub shares: usize,
}

/// The values of an attribute. A single value counts as a list of one (KEP-5491).
#[derive(Clone, Copy)]
pub struct Attribute<'a> {
    /// `bool`, `int`, `string` or `version`.
    pub kind: &'a str,
    pub values: &'a [Value],
}

impl Attribute<'_> {
    /// Whether it has a value of the other attribute, with the same type.
    pub fn has(self, other: Self, value: &Value) -> bool {
        self.kind == other.kind && self.values.contains(value)
    }
}

impl Device {
    pub fn is_shared(&self) -> bool {
        self.first_capacity.is_some()
    }

    pub fn is_held(&self) -> bool {
        self.is_taken || self.shares > 0
    }

    pub fn has_binding_conditions(&self) -> bool {
        !items(&self.json["bindingConditions"]).is_empty()
    }

    /// `name` has a domain, which the driver may leave out of its own.
    pub fn attribute(&self, name: &str) -> Option<Attribute<'_>> {
        let attributes = &self.json["attributes"];
        let attribute = attributes
            .get(name)
            .or_else(|| attributes.get(self.short_name(name)))?;

        let (field, value) = entries(attribute).next()?;
        Some(Attribute {
            kind: field.trim_end_matches('s'),
            values: match value {
                Value::Array(values) => values,
                single => std::slice::from_ref(single),
            },
        })
    }

    /// A capacity of which the device could not give the request enough, even if it were unused.
    pub fn lacking_capacity<'a>(&'a self, asked: &'a Alternative) -> Option<&'a str> {
        let requests = asked.capacity.iter().flat_map(|it| &it.requests);
        for (name, amount) in requests {
            let mut own = self.amounts.capacity.iter();
            if !own.any(|(own, it)| self.is_same_name(own, name) && *amount <= it.value) {
                return Some(name.as_str());
            }
        }

        let mut own = self.shared_capacities(asked);
        let refusing = own.find(|(name, capacity)| {
            let amount = granted(capacity, self.requested(asked, name));
            amount.is_none_or(|it| it > capacity.value || it.sign() < 0)
        });
        refusing.map(|(name, _)| name.as_str())
    }

    /// Whether the request gets a share, and not the whole device or mere admin access.
    pub fn gives_share(&self, asked: &Alternative) -> bool {
        self.is_shared() && !asked.admin_access
    }

    /// What the request's share has of each capacity. The request must have passed [`Self::lacking_capacity`].
    pub fn share<'a>(
        &'a self,
        asked: &'a Alternative,
    ) -> impl Iterator<Item = (&'a Text, Quantity)> + use<'a> {
        self.shared_capacities(asked).map(move |(name, capacity)| {
            let amount = granted(capacity, self.requested(asked, name));
            (name, amount.unwrap_or_else(|| capacity.value.clone()))
        })
    }

    /// [`Self::share`] as draws.
    pub fn share_draws<'a>(
        &'a self,
        asked: &'a Alternative,
    ) -> impl Iterator<Item = Draw> + use<'a> {
        self.draws(self.share(asked).map(|(_, amount)| amount.nanos()))
    }

    /// The draws of a share that a claim's status records.
    pub fn recorded_draws(&self, consumed: &ResourceList) -> Vec<Draw> {
        let amounts = self.amounts.capacity.keys().map(|name| {
            let amount = self.amount_of(consumed, name);
            amount.map_or(0, Quantity::nanos)
        });
        self.draws(amounts).collect()
    }

    fn draws<I: Iterator<Item = i128>>(&self, amounts: I) -> impl Iterator<Item = Draw> + use<I> {
        let supplies = self.first_capacity.unwrap_or_default()..;
        amounts.zip(supplies).map(|(amount, supply)| Draw {
            supply,
            amount: amount.max(0),
        })
    }

    fn shared_capacities<'a>(
        &'a self,
        asked: &Alternative,
    ) -> impl Iterator<Item = (&'a Text, &'a Capacity)> + use<'a> {
        let capacities = self.gives_share(asked).then_some(&self.amounts.capacity);
        capacities.into_iter().flatten()
    }

    fn requested<'a>(&self, asked: &'a Alternative, name: &str) -> Option<&'a Quantity> {
        self.amount_of(&asked.capacity.as_ref()?.requests, name)
    }

    /// The larger one, if the list has the name both with and without the driver's domain.
    fn amount_of<'a>(&self, list: &'a ResourceList, name: &str) -> Option<&'a Quantity> {
        let named = list.iter().filter(|(it, _)| self.is_same_name(it, name));
        named.map(|(_, amount)| amount).max()
    }

    fn is_same_name(&self, one: &str, other: &str) -> bool {
        self.short_name(one) == self.short_name(other)
    }

    /// Without the domain, if that is the driver's.
    fn short_name<'a>(&self, name: &'a str) -> &'a str {
        let rest = name.strip_prefix(&*self.driver);
        rest.and_then(|it| it.strip_prefix('/')).unwrap_or(name)
    }
}

/// The request, rounded up to the next amount that the capacity's policy allows. None if it allows none that large.
fn granted(capacity: &Capacity, requested: Option<&Quantity>) -> Option<Quantity> {
    let Some(policy) = &capacity.request_policy else {
        return Some(requested.unwrap_or(&capacity.value).clone());
    };
    let Some(requested) = requested else {
        return Some(policy.default.as_ref().unwrap_or(&capacity.value).clone());
    };

    match &policy.valid_range {
        Some(range) => {
            let rounded = match &range.step {
                _ if *requested < range.min => range.min.clone(),
                Some(step) => requested.next_step(&range.min, step)?,
                None => requested.clone(),
            };
            Some(rounded).filter(|it| range.max.as_ref().is_none_or(|max| it <= max))
        }
        None if policy.valid_values.is_empty() => Some(requested.clone()),
        None => policy
            .valid_values
            .iter()
            .find(|it| *it >= requested)
            .cloned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_request_is_rounded_up_by_the_policy() {
        let values = json!({"default": "2", "validValues": ["2", "4"]});
        let range = |min, max, step| json!({"default": min, "validRange": {"min": min, "max": max, "step": step}});
        // Policy, request, result.
        for (policy, requested, expected) in [
            (Value::Null, None, Some("8Gi")),
            (Value::Null, Some("1500m"), Some("1500m")),
            (json!({"default": "1"}), Some("3"), Some("3")),
            (values.clone(), None, Some("2")),
            (values.clone(), Some("3"), Some("4")),
            (values, Some("5"), None),
            (range("1Gi", "4Gi", "1Gi"), Some("1"), Some("1Gi")),
            (range("1Gi", "4Gi", "1Gi"), Some("2049Mi"), Some("3Gi")),
            (range("1Gi", "4Gi", "1Gi"), Some("4Gi"), Some("4Gi")),
            (range("1Gi", "4Gi", "1Gi"), Some("4097Mi"), None),
            (range("100m", "1", "300m"), Some("250m"), Some("400m")),
            (range("1", "9", "0"), Some("2"), None),
        ] {
            let capacity = json!({"value": "8Gi", "requestPolicy": policy});
            let capacity: Capacity = serde_json::from_value(capacity).unwrap();
            let requested = requested.map(|it| Quantity::parse(it).unwrap());
            let result = granted(&capacity, requested.as_ref()).map(|it| it.to_string());
            assert_eq!(result.as_deref(), expected, "{policy} {requested:?}");
        }
    }
}

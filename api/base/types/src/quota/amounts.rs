//! Arithmetic on lists of quantities. Unlike `Resources`, they keep each quantity's format, which statuses and messages show.

use crate::resources::ResourceList;
use serde_json::Value;

pub fn add(total: &mut ResourceList, other: &ResourceList) {
    for (name, amount) in other {
        let sum = total.get(name).map(|before| before.add(amount));
        total.insert(name.clone(), sum.unwrap_or_else(|| amount.clone()));
    }
}

/// Keeps the larger amount of each resource.
pub fn max(peak: &mut ResourceList, other: &ResourceList) {
    for (name, amount) in other {
        if peak.get(name) < Some(amount) {
            peak.insert(name.clone(), amount.clone());
        }
    }
}

/// The amounts that are higher in `after` than in `before`, and by how much.
pub fn increase(before: &ResourceList, after: &ResourceList) -> ResourceList {
    let differences = after.iter().map(|(name, amount)| {
        let difference = before.get(name).map(|was| amount.sub(was));
        (name.clone(), difference.unwrap_or_else(|| amount.clone()))
    });
    differences.filter(|(_, more)| more.sign() > 0).collect()
}

pub fn to_json(list: &ResourceList) -> Value {
    let entries = list.iter();
    entries
        .map(|(name, amount)| (name.to_string(), amount.to_string()))
        .collect()
}

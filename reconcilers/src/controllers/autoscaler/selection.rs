//! Finds the pods of all targets of a namespace in one pass over its pods, and the targets that share pods.

use crate::world::{CachedObject, World, resource};
use std::collections::{BTreeMap, BTreeSet};
use types::selector::{LabelSelector, Operator};

#[derive(Default)]
pub struct Selection<'a> {
    pub pods: Vec<&'a CachedObject>,
    /// The positions of the selectors that match any of these pods, if that is more than this one.
    pub shared_by: BTreeSet<usize>,
}

/// One selection for each selector. None selects nothing.
pub fn select<'a>(
    world: &'a World,
    namespace: &'a str,
    selectors: &[Option<&LabelSelector>],
) -> Vec<Selection<'a>> {
    // A selector is only tried on pods that have its most distinctive required label.
    let mut users: BTreeMap<(&str, &str), usize> = BTreeMap::new();
    for label in selectors
        .iter()
        .flatten()
        .flat_map(|one| required_labels(one))
    {
        *users.entry(label).or_default() += 1;
    }
    let mut by_label: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (position, selector) in selectors.iter().enumerate() {
        if let Some(selector) = selector {
            let label = required_labels(selector).min_by_key(|label| users.get(label));
            by_label
                .entry(label)
                .or_default()
                .push((position, *selector));
        }
    }
    let mut selections = Vec::from_iter(selectors.iter().map(|_| Selection::default()));
    for pod in world.list(resource::PODS, Some(namespace)) {
        let labels = pod.meta.labels.iter();
        let labels = labels.map(|(name, value)| Some((&**name, &**value)));
        let candidates = labels
            .chain([None])
            .filter_map(|label| by_label.get(&label));
        let matching = candidates
            .flatten()
            .filter(|(_, one)| one.matches(&pod.meta.labels));
        let matching = Vec::from_iter(matching.map(|(position, _)| *position));
        for position in &matching {
            selections[*position].pods.push(pod);
            if matching.len() > 1 {
                selections[*position].shared_by.extend(&matching);
            }
        }
    }
    selections
}

fn required_labels(selector: &LabelSelector) -> impl Iterator<Item = (&str, &str)> {
    let requirements = selector.requirements().iter();
    requirements.filter_map(|one| match (one.operator, &one.values[..]) {
        (Operator::Equals | Operator::DoubleEquals | Operator::In, [value]) => {
            Some((&*one.key, &**value))
        }
        _ => None,
    })
}

//! Orders a plan's steps so that, wherever they are cut into events, no owner or workload appears before its claims and Secrets.

use crate::step::Step;
use crate::volumes::{CLAIMS, VOLUMES};
use admission::write::SECRETS;
use eventstore::Key;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

/// Longer chains of owners, which may be cycles, are not ordered.
const MAX_DEPTH: usize = 16;

/// Within each rank: data without a new owner, then the families that have data, then the rest. Within a family: its data, and then
/// each dependent before its owner.
pub fn sort(steps: &mut Vec<Step>) {
    let places = BTreeMap::from_iter(
        steps
            .iter()
            .enumerate()
            .map(|(place, step)| (&step.key, place)),
    );
    let mut links = Vec::new();
    for (dependent, step) in steps.iter().enumerate() {
        links.extend(
            step.new_owners
                .iter()
                .filter_map(|(owner, _)| Some((dependent, *places.get(owner)?))),
        );
    }
    let (mut families, mut depths) = (Vec::from_iter(0..steps.len()), vec![0; steps.len()]);
    for &(dependent, owner) in (0..MAX_DEPTH).flat_map(|_| &links) {
        let family = families[dependent].min(families[owner]);
        (families[dependent], families[owner]) = (family, family);
        depths[dependent] = depths[dependent].max(depths[owner] + 1);
    }
    let with = |wanted: bool| {
        BTreeSet::from_iter(
            steps
                .iter()
                .zip(&families)
                .filter(|(step, _)| is_data(&step.key) == wanted)
                .map(|it| *it.1),
        )
    };
    let (with_data, with_others) = (with(true), with(false));
    let mut placed = Vec::from_iter(steps.drain(..).enumerate());
    placed.sort_by_cached_key(|(place, step)| {
        let family = families[*place];
        let tier = (
            !is_made_with_namespace(&step.key),
            with_others.contains(&family),
            !with_data.contains(&family),
        );
        (
            step.rank(),
            tier,
            family,
            !is_data(&step.key),
            Reverse(depths[*place]),
        )
    });
    steps.extend(placed.into_iter().map(|(place, step)| Step {
        family: families[place],
        ..step
    }));
}

fn is_data(key: &Key) -> bool {
    matches!(&*key.resource, SECRETS | CLAIMS | VOLUMES | "configmaps")
}

/// A controller creates these as soon as the namespace exists, so they follow it closely.
fn is_made_with_namespace(key: &Key) -> bool {
    matches!(
        (&*key.resource, &*key.name),
        ("serviceaccounts", "default") | ("configmaps", "kube-root-ca.crt")
    )
}

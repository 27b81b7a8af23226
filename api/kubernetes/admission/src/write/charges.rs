//! Orders the proposals that rewrite one ResourceQuota.
//!
//! A charge normally expects the revision of the quota that it read. But the proposals of a round are admitted before any is applied,
//! so a later one builds on a version that has no revision yet. Therefore a controller's write of a quota leaves a hidden receipt with
//! a random name, which the next charge expects. Every write of the quota removes the receipt, so it exists only while that version is
//! the current one.

use super::Environment;
use crate::{Effects, Origin, Overlay};
use eventstore::{Change, Expectation, Expected, Key, Mutation};

const RECEIPTS: &str = eventstore::Hidden::QuotaReceipts.name();

/// The expectation that the quota is as the overlay has it.
pub(super) fn expectation(cluster: &Overlay, quota: &Key) -> Expectation {
    match receipts(cluster, quota).pop() {
        Some(key) if cluster.base().get(&key).is_none() => Expectation {
            key,
            is: Expected::NotTerminating,
        },
        _ => cluster.unchanged(quota),
    }
}

/// The changes that go with a proposal's first write of a quota. The proposal must expect the quota's version, which covers them too.
pub(super) fn replace_receipt(
    env: &Environment,
    cluster: &mut Overlay,
    quota: &Key,
) -> Vec<Change> {
    let mut effects = Effects::default();
    for key in receipts(cluster, quota) {
        cluster.forget(&key);
        let what = Mutation::Remove;
        effects.changes.push(Change { key, what });
    }
    if cluster.get(quota).is_some() && env.origin == Origin::Controller {
        let name = format!("{}:{}", quota.name, env.random.uid().simple());
        effects.touch(Key::new(RECEIPTS, quota.namespace.clone(), name));
        effects
            .changes
            .last()
            .into_iter()
            .for_each(|put| cluster.apply(put));
    }
    effects.changes
}

/// There is at most one.
fn receipts(cluster: &Overlay, quota: &Key) -> Vec<Key> {
    let all = cluster.list(RECEIPTS, &quota.namespace);
    all.map(|receipt| &receipt.key)
        .filter(|key| {
            key.name
                .split_once(':')
                .is_some_and(|(name, _)| name == quota.name)
        })
        .cloned()
        .collect()
}

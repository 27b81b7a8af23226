//! The ResourceQuota controller: recounts a quota's usage, which releases what deleted, finished and shrunken objects held.
//!
//! Admission charges a quota in the proposal that uses it, and a recount expects the quota's revision. So a recount that has missed
//! a new object is rejected, and never loses a charge.

use crate::runtime::change::{unchanged, update_status};
use crate::runtime::{Decision, Draft, Reconciler, RoundState, Triggers, Waiting};
use crate::world::{CachedObject, Delta, Index, World, resource};
use eventstore::{Intent, Key, Text, Time};
use types::quota::{self, Quota, Usage};
use types::resources::ResourceList;

pub const NAME: &str = "resourcequota-controller";

/// Quotas by `NAMESPACE RESOURCE`, for each resource that counts against them.
const BY_RESOURCE: Index = Index {
    resource: resource::RESOURCE_QUOTAS,
    name: "by-resource",
    keys: |cached| {
        let resources = cached.decode(Quota::decode).map(|quota| quota.resources());
        let resources = resources.unwrap_or_default().into_iter();
        let namespace = &cached.object.key.namespace;
        Vec::from_iter(resources.map(|resource| Text::from(format!("{namespace} {resource}"))))
    },
};

#[derive(Debug)]
pub struct ResourceQuotas;

impl Reconciler for ResourceQuotas {
    fn name(&self) -> &'static str {
        NAME
    }

    fn triggers(&self) -> Triggers {
        let all = |_: &Delta, world: &World| {
            let quotas = world.list(resource::RESOURCE_QUOTAS, None);
            quotas.map(|quota| quota.object.key.clone()).collect()
        };
        Triggers::for_resource(resource::RESOURCE_QUOTAS)
            .when(|delta, _| !delta.is_quota_charge())
            .watches(resource::ANY, quotas_of)
            .when(|delta, _| may_change_usage(delta))
            .watches(quota::DEVICE_CLASSES, all)
    }

    fn indexes(&self) -> Vec<Index> {
        vec![BY_RESOURCE]
    }

    /// A recount that is admitted after a charge of the same round would be rejected.
    fn high_priority(&self) -> bool {
        true
    }

    fn decide(&self, world: &World, key: &Key, _: &mut RoundState, now: Time) -> Decision {
        let Some(cached) = world.get(key) else {
            return Decision::nothing();
        };
        let quota = match cached.decode(Quota::decode) {
            Ok(quota) => quota,
            Err(why) => return Decision::wait(Waiting::Unreadable { why }),
        };
        let mut decision = Decision::nothing();
        let used = quota.count(&mut |resource| {
            let objects = world.list(resource, Some(&key.namespace));
            let usages = objects.map(|object| match presumed_gone_at(world, object, now) {
                Some(at) if at <= now => usage(world, object).released(),
                at => {
                    decision.requeue_at = decision.requeue_at.into_iter().chain(at).min();
                    usage(world, object)
                }
            });
            usages.collect()
        });
        decision.waiting = exceeded(&quota, &used);
        if used != quota.used || quota.hard != quota.reported_hard {
            let mut object = cached.object.to_value();
            quota.write_status(&used, &mut object);
            decision.drafts.push(Draft {
                intent: Intent::Status,
                expectations: vec![unchanged(cached)],
                writes: vec![update_status(cached, object)],
            });
        }
        decision
    }
}

fn may_change_usage(delta: &Delta) -> bool {
    let resource = &*delta.key.resource;
    if delta.key.namespace.is_empty() || !quota::is_limited(resource) {
        return false;
    }
    let Some((before, after)) = delta.update() else {
        return true;
    };
    match before.pod().zip(after.pod()) {
        // Only a pod whose spec has changed can be in a resize, whose progress its status reports.
        Some((was, is)) => {
            was.finished() != is.finished()
                || before.object.stamps.deletion != after.object.stamps.deletion
                || was.extended_claim != is.extended_claim
                || after.meta.generation > 1
        }
        None => quota::varies(resource),
    }
}

fn quotas_of(delta: &Delta, world: &World) -> Vec<Key> {
    let index_key = format!("{} {}", delta.key.namespace, delta.key.resource);
    // A charge follows the new object in its event, and has counted it.
    let has_counted =
        |quota: &CachedObject| delta.before.is_none() && quota.object.revision() > delta.revision;
    let quotas = world.lookup(&BY_RESOURCE, &index_key);
    quotas
        .filter(|quota| !has_counted(quota))
        .map(|quota| quota.object.key.clone())
        .collect()
}

/// A pod that is still terminating one more grace period after its deletion was due, as on a lost node, no longer holds its quota.
fn presumed_gone_at(world: &World, cached: &CachedObject, now: Time) -> Option<Time> {
    let deletion = cached.pod().and(cached.object.stamps.deletion)?;
    let deleted = world.calendar.deletion_time(&cached.object.stamps, now)?;
    Some(deleted.plus_ms(deletion.grace_s.max(0).saturating_mul(1000)))
}

fn usage(world: &World, cached: &CachedObject) -> Usage {
    let key = &cached.object.key;
    let get = |resource: &str, namespace: &str, name: &str| {
        let related = world.get(&Key::new(resource, namespace, name))?;
        Some(related.object.to_value())
    };
    Usage::of(&key.resource, &cached.object.bytes, &get)
}

/// Objects that are older than a quota, or were restored, can use more than it allows.
fn exceeded(quota: &Quota, used: &ResourceList) -> Option<Waiting> {
    let limits = Vec::from_iter(quota.hard.iter().filter_map(|(name, hard)| {
        let used = used.get(name).filter(|used| *used > hard)?;
        Some(format!("{name} {used}/{hard}"))
    }));
    (!limits.is_empty()).then_some(Waiting::QuotaExceeded { limits })
}

//! ResourceQuota: refuses a write that would exceed a quota of its namespace, and otherwise charges the quota in the same proposal.
//!
//! The limits are those of `spec.hard`, and usage that the controller has not reported yet is counted here, so a quota holds from the
//! moment it is stored. A restore is not charged here: a team's is checked as a dry run, and then stores a recount.

use super::policy_version;
use crate::{Attributes, Effects, Origin, Overlay, Plugin, Verb};
use eventstore::{Body, Key, Object};
use kinds::kind::Checked;
use serde_json::Value;
use types::error::StatusError;
use types::quantity::Quantity;
use types::quota::{self, PodResources, QUOTAS, Quota, Usage, amounts};
use types::resources::ResourceList;

pub(super) struct ResourceQuota;

impl Plugin for ResourceQuota {
    fn handles(&self, request: &Attributes) -> bool {
        let resource = &*request.key.resource;
        let can_use_more = match (request.verb, request.subresource) {
            (Verb::Create, _) => quota::is_limited(resource),
            (Verb::Update, "" | "resize") => quota::varies(resource),
            (Verb::Update, "status") => resource == quota::VOLUME_CLAIMS,
            (Verb::Update | Verb::Delete, _) => false,
        };
        can_use_more && !request.key.namespace.is_empty() && request.origin != Origin::Restore
    }

    fn is_last(&self) -> bool {
        true
    }

    fn validate(
        &self,
        request: &Attributes,
        object: &Value,
        cluster: &Overlay,
        effects: &mut Effects,
    ) -> Checked<()> {
        let (resource, namespace) = (&*request.key.resource, &*request.key.namespace);
        // Setting a deadline moves a pod to other scopes. No other plain update changes its usage.
        let has_deadline = |pod: &Value| !pod["spec"]["activeDeadlineSeconds"].is_null();
        let keeps_scopes = |old: &Value| has_deadline(old) == has_deadline(object);
        if resource == quota::PODS
            && request.subresource.is_empty()
            && request.old.is_some_and(keeps_scopes)
        {
            return Ok(());
        }
        let version = policy_version::key(namespace);
        effects.expectations.push(cluster.unchanged(&version));
        let mut change = None;
        for stored in cluster.list(QUOTAS, namespace) {
            let quota = Quota::decode(&stored.bytes).map_err(|error| {
                request.forbidden(&format!("failed quota: {}: {error}", stored.key.name))
            })?;
            if quota.names_for(resource).is_empty() {
                continue;
            }
            let change = change.get_or_insert_with(|| UsageChange::of(request, object, cluster));
            let charged = change.charge(request, stored, &quota, cluster);
            if let Some(used) = charged.map_err(|it| it.by(QUOTAS, namespace, &stored.key.name))? {
                let mut charged = stored.to_value();
                quota.write_status(&used, &mut charged);
                let body = Body::cut(&charged);
                let body = body.map_err(|error| StatusError::internal(&error.to_string()))?;
                effects.charges.push((stored.key.clone(), body));
            }
        }
        Ok(())
    }
}

/// What an object uses before and after a write.
struct UsageChange {
    before: Option<Usage>,
    after: Usage,
    pod: Option<PodResources>,
}

impl UsageChange {
    fn of(request: &Attributes, object: &Value, cluster: &Overlay) -> Self {
        let (resource, json) = (&*request.key.resource, object.to_string());
        let before = request.old.map(Value::to_string);
        let pod = (resource == quota::PODS).then(|| PodResources::decode(json.as_bytes()));
        Self {
            before: before.map(|before| usage(resource, before.as_bytes(), cluster)),
            after: usage(resource, json.as_bytes(), cluster),
            pod: pod.and_then(Result::ok),
        }
    }

    /// The quota's usage with this change. None if the change adds nothing to it.
    fn charge(
        &self,
        request: &Attributes,
        stored: &Object,
        quota: &Quota,
        cluster: &Overlay,
    ) -> Checked<Option<ResourceList>> {
        if !quota.covers(&self.after) {
            return Ok(None);
        }
        let name = &stored.key.name;
        let limited = quota.names_for(&request.key.resource);
        let unspecified = self.pod.as_ref().map(|pod| pod.unspecified(&limited));
        if let Some(unspecified) = unspecified.filter(|list| !list.is_empty()) {
            let list = unspecified.join("; ");
            return Err(request.forbidden(&format!("failed quota: {name}: must specify {list}")));
        }
        let counted = self.before.as_ref().filter(|before| quota.covers(before));
        let counted = counted.map(|before| before.amounts.clone());
        let mut requested = amounts::increase(&counted.unwrap_or_default(), &self.after.amounts);
        requested.retain(|name, _| quota.hard.contains_key(name));
        if requested.is_empty() {
            return Ok(None);
        }
        let is_reported = quota.reported_hard == quota.hard
            && limited.iter().all(|name| quota.used.contains_key(*name));
        let used = if is_reported {
            quota.used.clone()
        } else {
            count(quota, &stored.key.namespace, cluster)
        };
        let mut total = used.clone();
        amounts::add(&mut total, &requested);
        requested.retain(|name, _| total.get(name) > quota.hard.get(name));
        // A status reports what has happened already, so it is charged and never refused.
        if requested.is_empty() || request.subresource == "status" {
            return Ok(Some(total));
        }
        let [requested, used, limited] = [&requested, &used, &quota.hard].map(|list| {
            let exceeded = requested.keys().map(|name| {
                let amount = list.get(name).cloned().unwrap_or_else(Quantity::zero);
                format!("{name}={amount}")
            });
            Vec::from_iter(exceeded).join(",")
        });
        Err(request.forbidden(&format!(
            "exceeded quota: {name}, requested: {requested}, used: {used}, limited: {limited}"
        )))
    }
}

/// A stored quota with the usage of the objects in `cluster`. None: it cannot be read.
pub fn recounted_quota(stored: &Object, cluster: &Overlay) -> Option<Value> {
    let (quota, mut recounted) = (Quota::decode(&stored.bytes).ok()?, stored.to_value());
    quota.write_status(
        &count(&quota, &stored.key.namespace, cluster),
        &mut recounted,
    );
    Some(recounted)
}

fn count(quota: &Quota, namespace: &str, cluster: &Overlay) -> ResourceList {
    quota.count(&mut |resource| {
        let objects = cluster.list(resource, namespace);
        Vec::from_iter(objects.map(|object| usage(resource, &object.bytes, cluster)))
    })
}

fn usage(resource: &str, json: &[u8], cluster: &Overlay) -> Usage {
    Usage::of(resource, json, &|resource, namespace, name| {
        let related = cluster.get(&Key::new(resource, namespace, name))?;
        Some(related.to_value())
    })
}

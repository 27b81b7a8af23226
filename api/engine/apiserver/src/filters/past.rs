//! Authorizes reads of the past through the Kubernetes API: under `/at/`, and by an old `resourceVersion`.
//!
//! Such a read needs the same right as a read of the present. A Secret's earlier versions also need `history/secrets`.
//! The past of a deleted namespace whose name was used again needs those rights in the whole cluster.

use super::authorization::{authorize, decide};
use super::own_routes::{ALL_HISTORY, SECRET_HISTORY, own};
use crate::registry::predecessors::{self, Predecessors};
use crate::request::request_info::RequestInfo;
use crate::request::selection::Selection;
use crate::request::{RequestContext, Target};
use crate::state::ApiState;
use eventstore::{ChangeRecord, Key, Object, View};
use seams::Order;
use std::sync::Arc;
use types::access::{Access, Decision, User};
use types::error::StatusError;

/// The events since the start of a watch are searched up to this size: about 20,000 events.
const MAX_SCAN_BYTES: usize = 4 << 20;
const NAME_REUSED: &str =
    "too old resource version: the namespace has been deleted and created again since";

/// Asks the authorizers about a request. Under `/at/`, the right to all history stands in for the right to read.
pub(crate) async fn decide_request(
    api: &ApiState,
    user: &User,
    info: &RequestInfo,
    asked: &Access,
) -> Decision {
    let decision = decide(api, user, asked).await;
    match (&decision, auditor_access(info)) {
        (Decision::NoOpinion(_), Some(instead)) => {
            let second = Box::pin(decide(api, user, &instead)).await;
            Some(second)
                .filter(Decision::is_allowed)
                .unwrap_or(decision)
        }
        _ => decision,
    }
}

fn auditor_access(info: &RequestInfo) -> Option<Access> {
    let path = info.resource.as_ref().filter(|_| info.at.is_some())?;
    let is_read = matches!(info.verb, "get" | "list") && path.subresource.is_empty();
    is_read.then(|| own("get", ALL_HISTORY, &path.namespace))
}

/// Discovery of the past shows the names and schemas of deleted CustomResourceDefinitions.
pub(crate) async fn may_discover(call: &RequestContext) -> bool {
    let group = "apiextensions.k8s.io";
    let definitions = Access::to("list", group, "customresourcedefinitions", "", "");
    may(call, &definitions).await || may(call, &own("get", ALL_HISTORY, "")).await
}

/// For a read under `/at/`.
pub(crate) async fn check_at(
    call: &RequestContext,
    target: &Target,
    revision: u64,
) -> Result<(), StatusError> {
    if unreadable(call, target, revision)
        .await
        .held_name_at(revision)
    {
        return Err(predecessors::forbidden(namespace_of(target), revision));
    }
    match secret_access(target) {
        Some(access) => authorize(&call.api, &call.user, &access).await,
        None => Ok(()),
    }
}

/// For a page of a list at an earlier revision. Without the right, it may hold only versions that are still current.
pub(crate) async fn check_page(
    call: &RequestContext,
    target: &Target,
    revision: u64,
    objects: &[Arc<Object>],
) -> Result<(), StatusError> {
    if unreadable(call, target, revision)
        .await
        .held_name_at(revision)
    {
        return Err(StatusError::expired(NAME_REUSED));
    }
    let Some(access) = secret_access(target) else {
        return Ok(());
    };
    let view = call.replica().view();
    let mut objects = objects.iter();
    let are_current = objects.all(|object| is_current(&view, &object.key, object.revision()));
    if are_current || may(call, &access).await {
        Ok(())
    } else {
        Err(expired())
    }
}

/// For a watch that starts after revision `from`. Without the right, it may catch up only on versions that are still current.
pub(crate) async fn check_watch(
    call: &RequestContext,
    target: &Target,
    selection: &Selection,
    from: u64,
) -> Result<(), StatusError> {
    if unreadable(call, target, from).await.held_name_after(from) {
        return Err(StatusError::expired(NAME_REUSED));
    }
    let Some(access) = secret_access(target) else {
        return Ok(());
    };
    let (view, resource) = (call.replica().view(), target.kind.resource());
    let last = view.last_change(&resource);
    if last <= from || may(call, &access).await {
        return Ok(());
    }
    // An object that stops matching a selector is sent in its previous version.
    let (name, fields) = (selection.name(), call.query.text("fieldSelector"));
    let is_by_name = fields.is_empty() || (name.is_some() && !fields.contains(','));
    let is_filtered = !is_by_name || !call.query.text("labelSelector").is_empty();
    let shows_past = |record: &ChangeRecord| {
        let key = &record.key;
        let is_watched = record.revision > from
            && *key.resource == *resource
            && (target.namespace.is_empty() || *key.namespace == *target.namespace)
            && name.is_none_or(|name| *key.name == *name);
        let may_show_previous = is_filtered && record.before > 0;
        is_watched && (may_show_previous || !is_current(&view, key, record.revision))
    };
    let store = call.replica().store();
    let key = name.filter(|_| !target.namespace.is_empty());
    let key = key.map(|name| target.key_of(name));
    let range = from + 1..=last;
    let batch = store.scan_events(key.as_ref(), range, Order::Ascending, MAX_SCAN_BYTES);
    let is_safe = batch.is_ok_and(|batch| {
        let events = batch.events.iter();
        let mut records = events.flat_map(|event| event.envelope.happened.changes());
        batch.bytes < MAX_SCAN_BYTES && !records.any(shows_past)
    });
    is_safe.then_some(()).ok_or_else(expired)
}

/// The predecessors of the target's namespace from the revision `from`, unless the caller's rights reach them.
async fn unreadable(call: &RequestContext, target: &Target, from: u64) -> Predecessors {
    let found = Predecessors::of(call.replica().store(), namespace_of(target), from);
    if !found.held_name_after(from.saturating_sub(1)) {
        return found;
    }
    let read = Access::to(
        call.info.verb,
        &target.kind.group,
        &target.kind.plural,
        "",
        &target.name,
    );
    let is_cluster_wide = Box::pin(async {
        let needs_secrets = match secret_access(target) {
            Some(access) => may(call, &access).await,
            None => false,
        };
        (may(call, &read).await || may(call, &own("get", ALL_HISTORY, "")).await)
            && (!needs_secrets || may(call, &own("get", SECRET_HISTORY, "")).await)
    });
    if is_cluster_wide.await {
        Predecessors::default()
    } else {
        found
    }
}

/// A Namespace counts as being in itself.
pub(super) fn namespace_of(target: &Target) -> &str {
    if target.kind.group.is_empty() && target.kind.plural == "namespaces" {
        &target.name
    } else {
        &target.namespace
    }
}

/// None for a kind that has no secret values.
fn secret_access(target: &Target) -> Option<Access> {
    let is_secret = !target.kind.strategy.sensitive_fields().is_empty();
    is_secret.then(|| own("get", SECRET_HISTORY, &target.namespace))
}

fn is_current(view: &View, key: &Key, revision: u64) -> bool {
    view.get(key).is_some_and(|now| now.revision() == revision)
}

pub(super) async fn may(call: &RequestContext, access: &Access) -> bool {
    decide(&call.api, &call.user, access).await.is_allowed()
}

/// Clients answer a 410 by listing again, which they do not do after a 403.
fn expired() -> StatusError {
    StatusError::expired(
        "too old resource version: a Secret has changed since, and its earlier versions need the right to get history/secrets in the API group reckon.dev",
    )
}

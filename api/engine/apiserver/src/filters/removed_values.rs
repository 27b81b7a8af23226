//! Keeps the values that an object no longer has from the readers of its past in the Kubernetes API. [`RemovedValues`] finds them.
//!
//! Under `/at/`, tables and metadata have masks, and a whole object gets 403, so that nobody applies a mask. Watches, pages and exact
//! revisions never have masks: they get 410 once a value has been gone for an hour.

use super::own_routes::{ALL_HISTORY, own};
use super::past::{may, namespace_of};
use crate::errors;
use crate::request::negotiate::Form;
use crate::request::{RequestContext, Target};
use crate::response::through;
use eventstore::{Key, Object, View};
use eventstore_disk::{ReadError, Store};
use kinds::mask::RemovedValues;
use std::collections::BTreeMap;
use std::sync::Arc;
use types::access::Access;
use types::error::StatusError;

/// How long Kubernetes' own reads of the past still return a removed value. An informer resumes well within it.
const GRACE_MS: i64 = 60 * 60 * 1_000;
const NEEDED_RIGHT: &str =
    "the right to get Secrets in its namespace, or history/all in the API group reckon.dev";

/// Either of these shows the removed values of a namespace. The empty one stands for the cluster.
pub fn rights(namespace: &str) -> [Access; 2] {
    [
        own("get", ALL_HISTORY, namespace),
        Access::to("get", "", "secrets", namespace, ""),
    ]
}

/// Masks or refuses the objects of a get or a list at an earlier revision.
pub(crate) async fn filter(
    call: &RequestContext,
    target: &Target,
    revision: u64,
    objects: &mut [Arc<Object>],
) -> Result<(), StatusError> {
    let view = call.replica().view();
    let is_current = |object: &Arc<Object>| {
        let present = view.get(&object.key);
        present.is_some_and(|it| it.revision() == object.revision())
    };
    if objects.iter().all(is_current) {
        return Ok(());
    }

    if call.info.at.is_some() {
        return mask_at(call, target, &view, objects).await;
    }
    let Some(expiry) = Expiry::of(call, target, revision).await? else {
        return Ok(());
    };
    seams::blocking(|| objects.iter().try_for_each(|it| expiry.check(it)))
}

async fn mask_at(
    call: &RequestContext,
    target: &Target,
    view: &View,
    objects: &mut [Arc<Object>],
) -> Result<(), StatusError> {
    if may_see(call, namespace_of(target)).await {
        return Ok(());
    }

    let masked_copy = |object: &Arc<Object>| match mask_of(view, &object.key) {
        Some(mask) => mask.masked_copy(object),
        None => Ok(None),
    };
    let copies: Result<Vec<_>, _> =
        through(objects.len(), || objects.iter().map(masked_copy).collect());

    // A list across namespaces may have some in which the caller has the right.
    let mut allowed = BTreeMap::new();
    let is_whole = call.accept()?.form == Form::Whole;
    for (object, copy) in objects.iter_mut().zip(copies?) {
        let Some(copy) = copy else { continue };
        let namespace = match &*copy.key.resource {
            "namespaces" => &copy.key.name,
            _ => &copy.key.namespace,
        };
        if !allowed.contains_key(namespace) {
            allowed.insert(namespace.clone(), may_see(call, namespace).await);
        }
        if allowed[namespace] {
            continue;
        }
        if is_whole {
            return Err(forbidden(target, &copy.key));
        }
        *object = Arc::new(copy);
    }
    Ok(())
}

/// Refuses the versions with a value that was removed over an hour ago.
pub(crate) struct Expiry {
    store: Store,
    /// The last revision that is an hour old.
    pub revision: u64,
}

impl Expiry {
    /// For a read of the state at revision `from`, or of the changes after it. None if the caller may see all that it returns.
    pub async fn of(
        call: &RequestContext,
        target: &Target,
        from: u64,
    ) -> Result<Option<Self>, StatusError> {
        let (store, view) = (call.replica().store(), call.replica().view());
        if view.last_change(&target.kind.resource()) <= from {
            return Ok(None);
        }

        // Nearly all reads are recent, and this spares them the search below and the authorizers.
        let hour_ago = call.replica().clock().plus_ms(-GRACE_MS);
        if let Ok(Some(next)) = store.recorded_at(from + 1) {
            let (calendar, next) = (&view.settings.calendar, &next.envelope);
            if calendar.clock_at(next.last, next.time) > hour_ago {
                return Ok(None);
            }
        }
        if may_see(call, namespace_of(target)).await {
            return Ok(None);
        }

        let revision = match store.revision_at_clock(hour_ago) {
            Ok(revision) => revision,
            // All that is retained is newer.
            Err(ReadError::Compacted { .. }) => None,
            Err(error) => return Err(errors::past(error)),
        };
        Ok(revision.filter(|it| *it > from).map(|revision| Self {
            store: store.clone(),
            revision,
        }))
    }

    /// For a version that was written up to [`Self::revision`]. Clients answer the 410 by listing again.
    pub fn check(&self, version: &Object) -> Result<(), StatusError> {
        let mask = mask_of(&self.store.view(), &version.key);
        let Some(mut mask) = mask.filter(|it| it.are_in(version)) else {
            return Ok(());
        };

        let hour_ago = self.store.object_at(&version.key, self.revision);
        if let Some(object) = hour_ago.map_err(errors::past)? {
            mask.allow(object);
        }
        if !mask.are_in(version) {
            return Ok(());
        }
        Err(StatusError::expired(format!(
            "too old resource version: an object lost a value over an hour ago, and reading that needs {NEEDED_RIGHT}"
        )))
    }
}

fn mask_of(view: &View, key: &Key) -> Option<RemovedValues> {
    RemovedValues::of(key, view.get(key))
}

async fn may_see(call: &RequestContext, namespace: &str) -> bool {
    for access in rights(namespace) {
        if Box::pin(may(call, &access)).await {
            return true;
        }
    }
    false
}

fn forbidden(target: &Target, key: &Key) -> StatusError {
    let why = format!(
        "this version has a value that was removed since, which needs {NEEDED_RIGHT}; 'reckon diff' and 'reckon blame' show it masked"
    );
    StatusError::forbidden(&target.kind.group, &target.kind.plural, &key.name, &why)
}

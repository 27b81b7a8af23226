//! Collects one page of a list from a moment: filtered by the selection, and in the request's version.

use crate::conversion;
use crate::registry::read_at::{Moment, Place};
use crate::request::Target;
use crate::request::selection::Selection;
use crate::response::{FEW, through};
use eventstore::Object;
use std::sync::Arc;
use types::error::StatusError;

/// Objects that are read from the store at once.
const CHUNK: usize = 1_024;
/// The same for a whole list of the past, where each chunk must first work out which names existed.
const PAST_CHUNK: usize = 16_384;
/// Objects of the past counted at most for `remainingItemCount`, which is left out beyond: each costs a read of the disk.
const COUNT_PAST_MAX: usize = 50;

pub(super) struct Page {
    pub objects: Vec<Arc<Object>>,
    /// (namespace, name) of the last object, when there are more.
    pub more_after: Option<(String, String)>,
    /// How many more; unknown under a selector, as in Kubernetes.
    pub remaining: Option<usize>,
}

/// One page in the target's version. `limit` 0 means all. With `counts`, the remaining objects are counted too.
pub(super) async fn page(
    moment: &Moment,
    target: &Target,
    selection: &Selection,
    mut after: Option<Place>,
    limit: usize,
    counts: bool,
) -> Result<Page, StatusError> {
    // A forged continue token would otherwise tell which names exist in another namespace.
    if let Some((namespace, _)) = &after
        && !["", namespace.as_str()].contains(&target.namespace.as_str())
    {
        return Err(StatusError::bad_request(
            "the continue token is for another namespace",
        ));
    }
    if !selection.depends_on_version() {
        let mut page = stored_page(moment, target, selection, after, limit, counts)?;
        page.objects = conversion::to_served(&target.kind, page.objects).await?;
        return Ok(page);
    }
    let (by_key, mut objects) = (selection.by_key(), Vec::new());
    loop {
        let candidates = stored_page(moment, target, &by_key, after, CHUNK, false)?;
        let served = conversion::to_served(&target.kind, candidates.objects).await?;
        through(served.len(), || {
            objects.extend(
                served
                    .into_iter()
                    .filter(|object| selection.matches(object)),
            )
        });
        after = candidates
            .more_after
            .map(|(namespace, name)| (namespace.as_str().into(), name.as_str().into()));
        let is_full = limit > 0 && objects.len() > limit;
        if is_full {
            objects.truncate(limit);
        }
        if is_full || after.is_none() {
            let last = objects.last().filter(|_| is_full).map(|object| &object.key);
            let more_after = last.map(|key| (key.namespace.to_string(), key.name.to_string()));
            return Ok(Page {
                objects,
                more_after,
                remaining: None,
            });
        }
    }
}

/// One page of objects as they are stored.
fn stored_page(
    moment: &Moment,
    target: &Target,
    selection: &Selection,
    after: Option<Place>,
    limit: usize,
    counts: bool,
) -> Result<Page, StatusError> {
    let namespace = match target.namespace.as_str() {
        "" if target.kind.namespaced => selection.namespace(),
        "" => None,
        namespace => Some(namespace),
    };
    let Moment::Now(view) = moment else {
        return seams::blocking(|| past_page(moment, target, namespace, selection, after, limit));
    };
    let candidates = || selection.candidates(view, namespace, after.clone());
    Ok(through(candidates().take(FEW + 1).count(), || {
        let mut matching = candidates().filter(|object| selection.matches(object));
        let most = if limit == 0 { usize::MAX } else { limit };
        let objects = Vec::from_iter(matching.by_ref().take(most).cloned());
        let last = objects
            .last()
            .filter(|_| objects.len() == most && matching.next().is_some());
        let counts = counts && last.is_some() && selection.is_empty();
        Page {
            more_after: last
                .map(|last| (last.key.namespace.to_string(), last.key.name.to_string())),
            remaining: counts.then(|| 1 + matching.count()),
            objects,
        }
    }))
}

fn past_page(
    moment: &Moment,
    target: &Target,
    namespace: Option<&str>,
    selection: &Selection,
    after: Option<Place>,
    limit: usize,
) -> Result<Page, StatusError> {
    let resource: &str = &target.kind.resource();
    // A list of one name in one namespace is a get.
    if let (Some(name), Some(namespace), None) = (
        selection.name(),
        namespace.or((!target.kind.namespaced).then_some("")),
        &after,
    ) {
        let found = moment.get(&eventstore::Key::new(resource, namespace, name))?;
        let objects = found
            .into_iter()
            .filter(|object| selection.matches(object))
            .collect();
        return Ok(Page {
            objects,
            more_after: None,
            remaining: None,
        });
    }
    let mut page = Page {
        objects: Vec::new(),
        more_after: None,
        remaining: None,
    };
    let at_once = match limit {
        1.. => limit.saturating_add(COUNT_PAST_MAX + 1).min(CHUNK),
        0 => PAST_CHUNK,
    };
    let (mut after, mut more) = (after, 0);
    loop {
        let chunk = moment.chunk(resource, namespace, after.as_ref(), at_once)?;
        after = chunk
            .objects
            .last()
            .map(|object| (object.key.namespace.clone(), object.key.name.clone()));
        for object in chunk
            .objects
            .into_iter()
            .filter(|object| selection.matches(object))
        {
            if limit == 0 || page.objects.len() < limit {
                page.objects.push(object);
            } else {
                more += 1;
            }
        }
        // Under a selector it is enough to know that there are more.
        let enough = more > 0 && (!selection.is_empty() || more > COUNT_PAST_MAX);
        if !chunk.more || enough {
            if more > 0 {
                page.more_after = page.objects.last().map(|object| {
                    (
                        object.key.namespace.to_string(),
                        object.key.name.to_string(),
                    )
                });
                page.remaining = (selection.is_empty() && !enough).then_some(more);
            }
            return Ok(page);
        }
    }
}

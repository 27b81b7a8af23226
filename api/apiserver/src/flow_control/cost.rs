//! Estimates a request's work before it runs.

use crate::request::selection::Selection;
use crate::request::{RequestContext, Target};
use eventstore::{Key, View};

/// A list takes one seat for this many objects, up to `MAX_SEATS`, as in Kubernetes. One that takes more than one seat is heavy.
const OBJECTS_PER_SEAT: usize = 100;
const MAX_SEATS: usize = 10;
/// A write is heavy if its body or its object is larger.
const HEAVY_BYTES: usize = 32 << 10;

pub(super) struct Cost {
    pub seats: usize,
    pub is_heavy: bool,
}

impl Cost {
    pub fn of(call: &RequestContext, view: &View) -> Self {
        let seats = match call.info.verb {
            "list" | "deletecollection" => {
                listed(call, view).unwrap_or(0).div_ceil(OBJECTS_PER_SEAT)
            }
            _ => 1,
        };
        let bytes = match call.info.verb {
            "create" | "update" | "patch" | "delete" => {
                stored_bytes(call, view).unwrap_or(0).max(call.body.len())
            }
            _ => 0,
        };
        Self {
            seats: seats.max(1),
            is_heavy: seats > 1 || bytes > HEAVY_BYTES,
        }
    }
}

fn target(call: &RequestContext) -> Option<Target> {
    let path = call.info.resource.as_ref()?;
    let kind = call
        .catalog
        .by_plural(&path.group, &path.version, &path.resource)?;
    Some(Target {
        kind: kind.clone(),
        namespace: if kind.namespaced {
            path.namespace.clone()
        } else {
            String::new()
        },
        name: path.name.clone(),
    })
}

/// The objects that a list goes through, counted as far as it matters. The present stands in for the past.
fn listed(call: &RequestContext, view: &View) -> Option<usize> {
    let target = target(call)?;
    let selection = Selection::read(&call.query, &target).ok()?;
    let namespace = Some(target.namespace.as_str()).filter(|namespace| !namespace.is_empty());
    if selection.name().is_some() && (namespace.is_some() || !target.kind.namespaced) {
        return Some(1);
    }
    let mut most = MAX_SEATS * OBJECTS_PER_SEAT;
    if let (true, Ok(limit @ 1..)) = (selection.is_empty(), call.query.text("limit").parse()) {
        most = most.min(limit);
    }
    Some(
        view.list(&target.kind.resource(), namespace)
            .take(most)
            .count(),
    )
}

fn stored_bytes(call: &RequestContext, view: &View) -> Option<usize> {
    call.info
        .resource
        .as_ref()
        .filter(|path| !path.name.is_empty())?;
    let key: Key = target(call)?.key();
    Some(view.get(&key)?.bytes.len())
}

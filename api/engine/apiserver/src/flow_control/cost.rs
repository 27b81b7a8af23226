//! Estimates a request's work before it runs.

use crate::request::negotiate::Accept;
use crate::request::selection::Selection;
use crate::request::{RequestContext, Target};
use encoding::weight;
use eventstore::{Key, Object, View};

/// A list takes one seat for this many objects, up to `MAX_SEATS`, as in Kubernetes. One that takes more than one seat is heavy.
const OBJECTS_PER_SEAT: usize = 100;
const MAX_SEATS: usize = 10;
/// A write is heavy if its body or its object is larger.
const HEAVY_BYTES: usize = 32 << 10;
/// A list is heavy if its objects are larger together.
const HEAVY_LIST_BYTES: usize = 1 << 20;
/// The usual weight of a byte of YAML or protobuf.
const WEIGHT_PER_BYTE: usize = 16;
/// Defaults and managed fields make an object up to about this many times as heavy as it was sent.
const GROWTH: usize = 3;

pub(super) struct Cost {
    pub seats: usize,
    pub is_heavy: bool,
    /// Of the objects that the request holds decoded while it waits.
    pub weight: usize,
}

impl Cost {
    pub fn of(call: &RequestContext, view: &View) -> Self {
        let stored = || stored(call, view).map_or(&[][..], |object| &object.bytes);
        let (mut seats, mut weight) = (1, 0);
        let is_heavy = match call.info.verb {
            "list" | "deletecollection" => {
                let (objects, bytes) = listed(call, view).unwrap_or_default();
                seats = objects.div_ceil(OBJECTS_PER_SEAT).max(1);
                seats > 1
                    || bytes > HEAVY_LIST_BYTES
                    || (bytes > HEAVY_BYTES * objects && decodes(call))
            }
            _ if call.info.long_running() => false,
            "get" => stored().len() > HEAVY_BYTES && decodes(call),
            "create" | "update" | "patch" | "delete" => {
                let (body, stored) = (&call.body, stored());
                let sent = match body.first() {
                    Some(b'{' | b'[') if call.info.resource.is_some() => weight::of_json(body),
                    _ => WEIGHT_PER_BYTE * body.len(),
                };
                weight = GROWTH * sent.max(weight::of_json(stored));
                body.len().max(stored.len()) > HEAVY_BYTES || may_copy(call)
            }
            _ => false,
        };
        Self {
            seats,
            is_heavy,
            weight,
        }
    }
}

/// Whether a read does more than send the stored bytes.
fn decodes(call: &RequestContext) -> bool {
    call.accept() != Ok(Accept::JSON)
}

/// Whether a small body may become a large object, by YAML's aliases or a JSON patch's copies.
fn may_copy(call: &RequestContext) -> bool {
    let (body, content_type) = (&call.body, call.content_type());
    if content_type.contains("json-patch") {
        return body
            .windows(4)
            .any(|word| word == b"copy" || word.starts_with(b"\\u00"));
    }
    matches!(&*call.info.path, "/reckon/v1/apply" | "/reckon/v1/plan")
        || (content_type.contains("yaml") && body.contains(&b'&') && body.contains(&b'*'))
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

/// The objects that a list goes through and their bytes, counted as far as it matters. The present stands in for the past.
fn listed(call: &RequestContext, view: &View) -> Option<(usize, usize)> {
    let target = target(call)?;
    let mut selection = Selection::read(&call.query, &target).ok()?;
    let is_unfiltered = selection.is_empty();
    // The past has no index by node.
    let exact = ["continue", "resourceVersionMatch"].map(|name| call.query.text(name));
    if call.info.at.is_some() || !matches!(exact, ["", "" | "NotOlderThan"]) {
        selection = selection.by_key();
    }
    let namespace = Some(target.namespace.as_str()).filter(|namespace| !namespace.is_empty());
    let mut most = MAX_SEATS * OBJECTS_PER_SEAT;
    if let (true, Ok(limit @ 1..)) = (is_unfiltered, call.query.text("limit").parse()) {
        most = most.min(limit);
    }
    Some(
        selection
            .candidates(view, namespace, None)
            .take(most)
            .fold((0, 0), |(objects, bytes), object| {
                (objects + 1, bytes + object.bytes.len())
            }),
    )
}

fn stored<'a>(call: &RequestContext, view: &'a View) -> Option<&'a Object> {
    call.info
        .resource
        .as_ref()
        .filter(|path| !path.name.is_empty())?;
    let key: Key = target(call)?.key();
    Some(view.get(&key)?)
}

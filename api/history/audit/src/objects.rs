//! `GET /reckon/v1/objects`: the objects of any kind whose names contain a text, deleted ones included.

use crate::object_text::ObjectText;
use crate::resource::{find, is_known};
use crate::viewer::{Viewer, namespace_of};
use apiserver::request::RequestContext;
use apiserver::response::{Reply, past_error};
use eventstore::{Key, View};
use eventstore_disk::{ReadError, Store};
use protocol::{FoundObject, FoundObjects, Point};
use std::cmp::Reverse;
use std::collections::BTreeSet;
use types::error::StatusError;

/// Of the existing objects, and again of the deleted ones.
const MAX_ITEMS: usize = 200;
/// The creations and deletions that are read of each resource.
const MAX_KEY_CHANGES: usize = 200_000;
/// An Event is named after its object, so it would repeat each result many times.
const EVENTS: &str = "events";

struct Search<'a> {
    store: &'a Store,
    view: &'a View,
    viewer: &'a Viewer,
    text: &'a str,
    /// None for all.
    resource: Option<&'a str>,
    /// Empty for all.
    namespace: &'a str,
    found: FoundObjects,
}

pub fn serve(call: &RequestContext, viewer: &Viewer) -> Result<Reply, StatusError> {
    let text = call.query.text("text").trim();
    if text.is_empty() {
        return Err(StatusError::bad_request(
            "text must be a part of an object's name",
        ));
    }

    let catalog = call.api.catalogs().with_deleted().map_err(past_error)?;
    let kind_of = |word: &str| find(&catalog, word).filter(|kind| is_known(call, viewer, kind));
    let asked = ObjectText::parse(text, kind_of)?;
    let namespace = searched_namespace(&asked, call.query.text("namespace"))?;
    let resource = asked.kind.map(|kind| kind.resource());
    let name = asked.name.to_lowercase();

    let store = call.replica().store();
    let view = store.view();
    let mut search = Search {
        store,
        view: &view,
        viewer,
        text: &name,
        resource: resource.as_deref(),
        namespace,
        found: FoundObjects::default(),
    };
    seams::blocking(|| {
        search.add_existing();
        search.add_deleted()
    })
    .map_err(past_error)?;

    let mut found = search.found;
    found.truncated |= viewer.take_overflow();
    found.unseen = crate::unseen::of(call, viewer, None, namespace, &(0..=view.revision));
    found.read_as = (asked.name != text).then(|| protocol::Key {
        resource: resource.unwrap_or_default(),
        namespace: asked.namespace.to_owned(),
        name: asked.name.to_owned(),
    });
    Ok(Reply::json(200, &found))
}

/// Empty for all. `given` is the query's.
fn searched_namespace<'a>(asked: &ObjectText<'a>, given: &'a str) -> Result<&'a str, StatusError> {
    if asked.kind.is_some_and(|kind| !kind.namespaced) {
        return Ok("");
    }
    match (asked.namespace, given) {
        ("", namespace) | (namespace, "") => Ok(namespace),
        (named, given) if named == given => Ok(named),
        (named, given) => Err(StatusError::bad_request(format!(
            "the text names the namespace {named:?}, but the search is limited to the namespace {given:?}"
        ))),
    }
}

impl<'a> Search<'a> {
    fn resources(&self) -> impl Iterator<Item = &'a str> + use<'a> {
        let all = self.view.resources().map(|resource| &**resource);
        let wanted = self.resource;
        all.filter(move |resource| match wanted {
            Some(wanted) => *resource == wanted,
            None => *resource != EVENTS && !resource.starts_with('~'),
        })
    }

    fn is_in_namespace(&self, key: &Key) -> bool {
        self.namespace.is_empty() || namespace_of(key) == self.namespace
    }

    fn add_existing(&mut self) {
        let view = self.view;
        let objects = self.resources().flat_map(|it| view.list(it, None));
        let mut keys = Vec::from_iter(objects.map(|object| &object.key).filter(|key| {
            has_text(&key.name, self.text) && self.is_in_namespace(key) && self.viewer.sees(key)
        }));
        // A workload's name is shorter than those of its pods.
        keys.sort_by_key(|key| key.name.len());
        self.found.truncated |= keys.len() > MAX_ITEMS;
        for key in keys.into_iter().take(MAX_ITEMS) {
            self.found.items.push(FoundObject {
                key: key.into(),
                ..FoundObject::default()
            });
        }
    }

    fn add_deleted(&mut self) -> Result<(), ReadError> {
        let mut latest = Vec::new();
        for resource in self.resources() {
            let is_wanted = |name: &str| has_text(name, self.text);
            let deletions = self.store.deletions(resource, is_wanted, MAX_KEY_CHANGES)?;
            self.found.truncated |= deletions.is_partial;
            let mut seen = BTreeSet::new();
            latest.extend(deletions.keys.into_iter().filter(|(key, revision)| {
                self.is_in_namespace(key)
                    && self.view.get(key).is_none()
                    && self.viewer.sees_at(key, *revision)
                    && seen.insert(key.clone())
            }));
        }
        self.found.truncated |= latest.len() > MAX_ITEMS;
        latest.sort_by_key(|(key, revision)| (key.name.len(), Reverse(*revision)));
        latest.truncate(MAX_ITEMS);
        latest.sort_by_key(|(_, revision)| Reverse(*revision));
        for (key, revision) in latest {
            let Some(event) = self.store.recorded_at(revision)? else {
                continue;
            };
            self.found.items.push(FoundObject {
                key: (&key).into(),
                deleted: Some(Point::of(&event.envelope)),
                last_revision: Some(event.envelope.first - 1),
            });
        }
        Ok(())
    }
}

/// `text` is in lower case, as nearly all names are.
fn has_text(name: &str, text: &str) -> bool {
    let has_capitals = || name.chars().any(char::is_uppercase);
    name.contains(text) || (has_capitals() && name.to_lowercase().contains(text))
}

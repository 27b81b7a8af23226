//! The objects that a diagnosis reads, as far as the caller may read them.

use crate::audit::viewer::Viewer;
use crate::health::rules::{CRON_JOBS, DEPLOYMENTS, JOBS, PODS, REPLICA_SETS, WORKLOADS};
use crate::health::versions::{Step, Versions};
use apiserver::registry::read_at::Moment;
use apiserver::request::RequestContext;
use apiserver::response::past_error;
use eventstore::{Key, Object, Text, Time, View};
use eventstore_disk::{ReadError, Store};
use kinds::catalog::Catalog;
use serde_json::Value;
use std::cell::Cell;
use std::ops::Bound;
use std::sync::Arc;
use tokio::time::Instant;
use types::error::StatusError;
use types::json::{items, text};

/// The objects and the bytes of one list.
const MAX_LISTED: usize = 5_000;
const MAX_LISTED_BYTES: usize = 16 << 20;
const PAGE: usize = 200;
/// A generated name has at least this much of its owner's.
const KEPT_NAME_BYTES: usize = 45;
const MAX_OWNERS: usize = 3;

pub(super) type Checked<T> = Result<T, StatusError>;

pub(super) struct Scene<'a> {
    pub store: &'a Store,
    pub viewer: &'a Viewer,
    /// The moment that is diagnosed.
    pub at: u64,
    pub time: Time,
    pub deadline: Instant,
    pub is_partial: Cell<bool>,
    view: Option<&'a View>,
}

/// A Secret stays sealed.
#[derive(Clone)]
pub(super) struct Decoded {
    pub stored: Arc<Object>,
    pub value: Value,
}

impl Decoded {
    fn of(stored: Arc<Object>) -> Self {
        Self {
            value: stored.to_value(),
            stored,
        }
    }

    pub fn key(&self) -> &Key {
        &self.stored.key
    }

    /// In the same namespace.
    pub fn sibling(&self, resource: &str, name: &str) -> Key {
        Key::new(resource, self.key().namespace.clone(), name)
    }

    fn controller(&self) -> Option<&Value> {
        items(&self.value["metadata"]["ownerReferences"])
            .iter()
            .find(|owner| owner["controller"] == true)
    }
}

impl<'a> Scene<'a> {
    pub fn new(call: &'a RequestContext, viewer: &'a Viewer, moment: &'a Moment) -> Checked<Self> {
        let view = match moment {
            Moment::Now(view) => Some(view),
            Moment::Past { .. } => None,
        };
        let time = moment.time()?.unwrap_or(call.replica().now());
        Ok(Self {
            store: call.replica().store(),
            viewer,
            at: moment.revision(),
            time,
            deadline: call.deadline,
            is_partial: Cell::new(false),
            view,
        })
    }

    /// A refusal makes the diagnosis partial.
    pub fn sees(&self, key: &Key, at: u64) -> bool {
        let sees = self.viewer.sees_at(key, at);
        self.is_partial.set(self.is_partial.get() || !sees);
        sees
    }

    /// So does history that is gone.
    pub fn retained<T>(&self, read: Result<T, ReadError>) -> Checked<Option<T>> {
        if matches!(
            read,
            Err(ReadError::Compacted { .. } | ReadError::Lost { .. })
        ) {
            self.is_partial.set(true);
            return Ok(None);
        }
        read.map(Some).map_err(past_error)
    }

    pub fn get(&self, key: &Key, at: u64) -> Checked<Option<Decoded>> {
        let stored = match self.view.filter(|view| view.revision == at) {
            _ if !key.well_formed() || !self.sees(key, at) => None,
            Some(view) => view.get(key).cloned(),
            None => self.retained(self.store.object_at(key, at))?.flatten(),
        };
        Ok(stored.map(Decoded::of))
    }

    /// The objects whose names start with that of `prefix`.
    pub fn list(&self, prefix: &Key, at: u64) -> Checked<Vec<Decoded>> {
        let place = |name: &str| (prefix.namespace.clone(), Text::from(name));
        let (mut start, end) = (
            Bound::Included(place(&prefix.name)),
            place(&format!("{}{}", prefix.name, char::MAX)),
        );
        let (mut found, mut bytes) = (Vec::new(), 0);
        while found.len() < MAX_LISTED
            && bytes < MAX_LISTED_BYTES
            && self.sees(
                &Key {
                    name: Text::default(),
                    ..prefix.clone()
                },
                at,
            )
        {
            let page: Vec<Arc<Object>> = match self.view.filter(|view| view.revision == at) {
                Some(view) => view
                    .range(&prefix.resource, start)
                    .take_while(|it| it.key.namespace == end.0 && it.key.name < end.1)
                    .take(PAGE)
                    .cloned()
                    .collect(),
                None => {
                    let page = self.store.list_at(
                        &prefix.resource,
                        Some(&prefix.namespace),
                        at,
                        (start, Bound::Excluded(end.clone())),
                        PAGE,
                    );
                    self.retained(page)?
                        .map(|page| page.objects)
                        .unwrap_or_default()
                }
            };
            let Some(last) = page.last() else {
                return Ok(found);
            };
            start = Bound::Excluded(place(&last.key.name));
            for object in page {
                bytes += object.bytes.len();
                found.extend((bytes < MAX_LISTED_BYTES).then(|| Decoded::of(object)));
            }
        }
        self.is_partial.set(true);
        Ok(found)
    }

    /// Passes the versions from revision `at` back to the creation to `visit`, until it returns false.
    pub fn walk(&self, key: &Key, at: u64, visit: &mut dyn FnMut(Step) -> bool) -> Checked<()> {
        let mut versions = Versions::new(self.store, self.viewer, key, at);
        while let Some(step) = versions.older().map_err(past_error)? {
            let is_creation = step.is_creation;
            if step.object.is_null() || !visit(step) || is_creation {
                break;
            }
        }
        Ok(())
    }

    /// The workloads that control an object, innermost first.
    pub fn owners(&self, object: &Decoded, at: u64) -> Checked<Vec<Decoded>> {
        let (mut owners, catalog) = (Vec::<Decoded>::new(), Catalog::builtin());
        while let Some(owner) = owners
            .last()
            .unwrap_or(object)
            .controller()
            .filter(|_| owners.len() < MAX_OWNERS)
        {
            let resource = catalog
                .by_kind(text(&owner["apiVersion"]), text(&owner["kind"]))
                .map(|kind| kind.resource());
            let Some(resource) = resource.filter(|resource| WORKLOADS.contains(&resource.as_str()))
            else {
                break;
            };
            let Some(found) = self.get(&object.sibling(&resource, text(&owner["name"])), at)?
            else {
                break;
            };
            owners.push(found);
        }
        Ok(owners)
    }

    /// What creates a workload's pods: its ReplicaSets, its last Job, or itself.
    pub fn creators(&self, workload: &Decoded, at: u64) -> Checked<Vec<Decoded>> {
        let own = std::slice::from_ref(workload);
        match &*workload.key().resource {
            DEPLOYMENTS => self.controlled(workload, own, REPLICA_SETS, at),
            CRON_JOBS => Ok(Vec::from_iter(
                self.controlled(workload, own, JOBS, at)?
                    .into_iter()
                    .max_by_key(|job| job.stored.stamps.created),
            )),
            _ => Ok(own.to_vec()),
        }
    }

    pub fn pods(&self, workload: &Decoded, at: u64) -> Checked<Vec<Decoded>> {
        self.controlled(workload, &self.creators(workload, at)?, PODS, at)
    }

    /// They are found by their names, so an adopted object with another name is missed.
    fn controlled(
        &self,
        workload: &Decoded,
        owners: &[Decoded],
        resource: &str,
        at: u64,
    ) -> Checked<Vec<Decoded>> {
        let prefix = format!("{}-", workload.key().name);
        let mut found = self.list(
            &workload.sibling(
                resource,
                &prefix[..prefix.floor_char_boundary(KEPT_NAME_BYTES)],
            ),
            at,
        )?;
        found.retain(|object| {
            object.controller().is_some_and(|own| {
                owners
                    .iter()
                    .any(|owner| owner.value["metadata"]["uid"] == own["uid"])
            })
        });
        Ok(found)
    }

    /// The Events about an object, newest first.
    pub fn events(&self, object: &Decoded) -> Checked<Vec<Decoded>> {
        let mut events = self.list(
            &object.sibling("events", &format!("{}.", object.key().name)),
            self.at,
        )?;
        events.retain(|event| {
            event.value["involvedObject"]["uid"] == object.value["metadata"]["uid"]
        });
        events.sort_by_key(|event| std::cmp::Reverse(event.stored.revision()));
        Ok(events)
    }
}

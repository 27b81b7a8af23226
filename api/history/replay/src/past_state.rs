//! A state with the objects and the agents' sessions of a past revision, for a sandbox. Its clock and its keys are the present ones.

use std::collections::BTreeSet;

use apiserver::response::past_error;
use eventstore::{Hidden, LEASES, Object, Outcomes, State, View};
use eventstore_disk::Store;
use kinds::catalog::Catalog;
use reconcilers::{World, all_indexes};
use tokio::time::Instant;
use types::error::StatusError;

use super::past_world::each_object_in;
use super::sessions::{self, Method};
use super::{ReplayError, Source};

/// The namespaces that a question is about. Elsewhere, ConfigMaps, Secrets and custom resources stay as they are now, because no
/// controller's decision in these namespaces depends on them.
#[derive(Clone, Copy)]
pub struct Scope<'a> {
    pub catalog: &'a Catalog,
    /// An empty name stands for all.
    pub namespaces: &'a [&'a str],
}

impl<'a> Scope<'a> {
    /// None stands for all.
    fn of(self, resource: &str) -> Vec<Option<&'a str>> {
        let kind = self.catalog.by_resource(resource);
        let is_custom = kind.is_some_and(|it| it.namespaced && it.definition.is_some());
        let is_data = is_custom || ["configmaps", "secrets"].contains(&resource);
        if is_data && !self.namespaces.contains(&"") {
            self.namespaces.iter().copied().map(Some).collect()
        } else {
            vec![None]
        }
    }
}

/// `revision` is the end of an event. It blocks on the disk.
pub fn state_at(
    store: &Store,
    revision: u64,
    scope: Scope,
    deadline: Instant,
) -> Result<(View, World), StatusError> {
    let source = Source {
        store,
        has_all_sessions: true,
        is_cancelled: &|| Instant::now() > deadline,
    };
    let view = rewind(source, revision, scope).map_err(|error| match error {
        ReplayError::Read(error) => past_error(error),
        ReplayError::Cancelled => {
            StatusError::timeout("reading the cluster at that moment took too long", 0)
        }
    })?;
    let world = World::from_view(&view, &all_indexes());
    Ok((view, world))
}

fn rewind(source: Source, revision: u64, scope: Scope) -> Result<View, ReplayError> {
    let now = source.store.view();
    let sessions = sessions::as_of(source, &now, revision, Method::Search)?.sessions;
    let mut state = State::restore(now.clone(), [], [], sessions, Outcomes::default());
    // Events and Leases may have a shorter retention, and decide nothing in a sandbox.
    let is_read = |it: &str| {
        if it.starts_with('~') {
            [Hidden::ClusterIps.name(), Hidden::NodePorts.name()].contains(&it) || World::reads(it)
        } else {
            !["events", LEASES].contains(&it)
        }
    };
    let changed = now
        .resources()
        .filter(|it| is_read(it) && now.last_change(it) > revision);
    let parts =
        changed.flat_map(|resource| scope.of(resource).into_iter().map(move |it| (resource, it)));
    for (resource, namespace) in parts {
        let mut newer = BTreeSet::from_iter(now.list(resource, namespace).map(|it| &it.key));
        each_object_in(source, resource, namespace, revision, |object| {
            newer.remove(&object.key);
            if now
                .get(&object.key)
                .is_none_or(|it| it.revision() != object.revision())
            {
                state.insert_base_object(Object::clone(object));
            }
        })?;
        newer
            .into_iter()
            .for_each(|key| state.remove_base_object(key));
    }
    Ok(state.view().clone())
}

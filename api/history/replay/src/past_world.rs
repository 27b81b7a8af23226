//! The reconcilers' world as of a past revision, built once and then folded forward. It knows which of its parts were pruned.

use super::sessions::{self, Method};
use super::{PAGE_EVENTS, ReplayError, Source};
use eventstore::{EventKind, Object, Text};
use eventstore_disk::ReadError;
use reconcilers::{World, all_indexes, resource};
use std::collections::BTreeSet;
use std::ops::Bound;
use std::sync::Arc;

/// Objects that are read at once.
const PAGE_OBJECTS: usize = 2_000;

pub(super) struct PastWorld {
    pub world: World,
    /// How its sessions and its level were found.
    pub method: Method,
    /// It lacks objects of resources with a shorter retention, such as Events.
    lacks_objects: bool,
    /// Nodes whose session may be missing or wrong.
    unknown_sessions: BTreeSet<Text>,
    is_level_known: bool,
}

impl PastWorld {
    /// `revision` must be the end of an event.
    pub fn build(source: Source, revision: u64, method: Method) -> Result<Self, ReplayError> {
        let view = source.store.view();
        let horizon = view.retention.horizon();
        if revision < horizon {
            let asked = revision;
            return Err(ReadError::Compacted { asked, horizon }.into());
        }
        let past = sessions::as_of(source, &view, revision, method)?;
        let mut world = World::without_objects(revision, past.level, past.sessions, &all_indexes());
        world.calendar = view.settings.calendar.until(revision).into();
        let mut lacks_objects = revision < view.retention.complete_from();
        for resource in view.resources().filter(|resource| World::reads(resource)) {
            match each_object(source, resource, revision, |object| world.load(object)) {
                Err(ReplayError::Read(ReadError::Compacted { .. })) => lacks_objects = true,
                loaded => loaded?,
            }
        }
        let mut unknown_sessions = past.unknown;
        if past.all_unknown {
            let nodes = world.list(resource::NODES, None);
            let names = nodes.map(|node| node.object.key.name.clone());
            unknown_sessions.extend(names.filter(|name| world.session(name).is_none()));
        }
        // No decision reads the session of a node that has yet to join.
        unknown_sessions
            .retain(|name| world.node(name).is_some() || world.pods_on(name).next().is_some());
        Ok(Self {
            world,
            method,
            lacks_objects,
            unknown_sessions,
            is_level_known: past.is_level_known,
        })
    }

    /// Whether it is exactly the world that the leader had.
    pub fn is_complete(&self) -> bool {
        !self.lacks_objects && self.unknown_sessions.is_empty() && self.is_level_known
    }

    /// Whether folding leads to `revision`, and to no worse a world than building it anew.
    pub fn can_reach(&self, source: Source, revision: u64) -> bool {
        let retention = source.store.view().retention;
        let next = self.world.revision + 1;
        let would_lack_objects = self.lacks_objects || next < retention.complete_from();
        self.world.revision <= revision
            && next >= retention.horizon()
            && !(would_lack_objects && revision >= retention.complete_from())
    }

    pub fn fold_to(&mut self, source: Source, revision: u64) -> Result<(), ReplayError> {
        while self.world.revision < revision {
            source.check_cancelled()?;
            let next = self.world.revision + 1;
            let events = source.store.events(next..=revision, PAGE_EVENTS)?;
            if events.is_empty() {
                let (asked, ends) = (revision, source.store.event_end(revision)?);
                // Only expired renewals are left.
                if ends == revision {
                    self.world.revision = revision;
                    break;
                }
                return Err(ReadError::Inside { asked, ends }.into());
            }
            for event in events {
                self.world.fold(&event);
                self.lacks_objects |= event.objects.len() < event.envelope.happened.changes().len();
                match &event.envelope.happened {
                    EventKind::SessionOpened { node, .. } => {
                        self.unknown_sessions.remove(node);
                    }
                    EventKind::Restored { .. } => self.unknown_sessions.clear(),
                    EventKind::VersionRaised { .. } => self.is_level_known = true,
                    _ => {}
                }
            }
        }
        Ok(())
    }
}

pub(super) fn each_object(
    source: Source,
    resource: &str,
    revision: u64,
    visit: impl FnMut(&Arc<Object>),
) -> Result<(), ReplayError> {
    each_object_in(source, resource, None, revision, visit)
}

pub(super) fn each_object_in(
    source: Source,
    resource: &str,
    namespace: Option<&str>,
    revision: u64,
    mut visit: impl FnMut(&Arc<Object>),
) -> Result<(), ReplayError> {
    let mut start = Bound::Unbounded;
    loop {
        source.check_cancelled()?;
        let range = (start, Bound::Unbounded);
        let page = source
            .store
            .list_at(resource, namespace, revision, range, PAGE_OBJECTS)?;
        page.objects.iter().for_each(&mut visit);
        let Some(last) = page.objects.last().filter(|_| page.more) else {
            return Ok(());
        };
        start = Bound::Excluded((last.key.namespace.clone(), last.key.name.clone()));
    }
}

//! Changes that Argo CD or Flux made.
//!
//! This file finds a change's link, and `remedy` what takes such a change back.
//! `deletions` advises on an object that a manager has deleted.

pub mod deletions;
pub mod remedy;

use std::sync::Arc;

use eventstore::{Envelope, Key};
use gitops::report::{self, Audience};
use gitops::{Link, Links};
use past::Version;
use protocol::{Actor, ManagedBy};

use crate::candidates::Candidate;
use crate::reader::Reader;

/// A manager's write, with its link.
pub struct Managed {
    write: Version,
    link: Link,
}

/// One manager of a chain, with the write that it made.
#[derive(Clone, Copy)]
struct Step<'a> {
    link: &'a Link,
    write: &'a Version,
}

impl Managed {
    pub fn of_candidate(reader: &Reader, candidate: &Candidate) -> Option<Self> {
        Self::of_request(reader, &candidate.version, &candidate.event)
    }

    /// `request` is the change's own event, or the deletion of the owner or the namespace that the object went with.
    fn of_request(reader: &Reader, change: &Version, request: &Arc<Envelope>) -> Option<Self> {
        let own = Self::of_write(reader, change);
        if own.is_some() || request.last == change.event.last {
            return own;
        }

        let mut changes = reader.past.versions_of(request);
        Self::of_write(reader, &changes.find(|it| !it.is_alive())?)
    }

    pub fn of_write(reader: &Reader, write: &Version) -> Option<Self> {
        let record = &write.record;
        if !Links::may_have(write) || !reader.may_see(&record.key, record.revision) {
            return None;
        }

        let link = reader.retained(&record.key, reader.links().of(write))??;
        Some(Self {
            write: write.clone(),
            link,
        })
    }

    pub fn report(&self, reader: &Reader) -> Box<ManagedBy> {
        Box::new(report::managed_by(&self.link, reader))
    }

    /// From the manager that wrote the object to the one at the top.
    fn steps(&self) -> Vec<Step<'_>> {
        let causes = self.link.chain().filter_map(|it| it.origin.cause());
        let writes = std::iter::once(&self.write).chain(causes);
        let steps = self.link.chain().zip(writes);
        steps.map(|(link, write)| Step { link, write }).collect()
    }
}

impl Audience for Reader<'_> {
    fn reads(&self, key: &Key, revision: u64) -> bool {
        self.may_see(key, revision)
    }

    fn author(&self, change: &Version) -> Actor {
        self.records.describe(&change.event).actor
    }
}

//! What a server tells its peers in each exchange besides Raft's own state: its digests, its health, the followers' progress, and
//! the sections that the layers above have published.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use eventstore::ProposalId;
use eventstore_disk::Store;
use raft::{PeerView, ReplicationStatus, Reporter};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::time::Instant;

use crate::controllers::{Fault, Health};
use crate::disk_space::DiskUsage;
use crate::fence::Fence;
use crate::hash_check::{RevisionDigest, digest_at};
use crate::health;
use crate::positions::revision_before;
use crate::replica::WeakReplica;

/// A section is left out once its task has not published it for this long.
const SECTION_LIFETIME: Duration = Duration::from_secs(10);

/// A wire format, in JSON, so that a later release can add fields.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct Report {
    head: Option<Head>,
    /// The revision whose digest the sender asks for.
    asked: u64,
    pub(crate) answer: Option<Answer>,
    pub(crate) controllers: Option<Fault>,
    pub(crate) is_fenced: bool,
    /// A majority has just confirmed a read of the sender. It checks that only while it knows of a diverged member.
    pub(crate) is_confirmed: bool,
    /// None until the sender's replica has started.
    pub(crate) state: Option<State>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct State {
    pub(crate) health: health::Health,
    /// None if the disk cannot be measured.
    pub(crate) disk: Option<DiskUsage>,
    /// Only from the leader.
    pub(crate) replication: Option<ReplicationStatus>,
    /// The sender leads a cluster that is at the floor, so voters below theirs must append too.
    pub(crate) needs_full_voters: bool,
    pub(crate) sections: BTreeMap<String, Value>,
}

impl State {
    /// None if the peer is silent, has diverged, or is starting, or if its disk was too slow for a report.
    pub(crate) fn of(peer: &PeerView) -> Option<Self> {
        if peer.ancestry == Some(raft::Ancestry::Diverged) {
            return None;
        }
        Report::of(peer)?.state
    }
}

/// The sender's last event.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Head {
    digest: RevisionDigest,
    /// Of its log entry.
    index: u64,
    proposal: ProposalId,
}

/// The sender's digest at the revision that the receiver has asked for.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Answer {
    pub(crate) asked: u64,
    pub(crate) digest: RevisionDigest,
}

impl Report {
    /// None if the peer is silent, or its disk was too slow for a report.
    pub(crate) fn of(peer: &PeerView) -> Option<Self> {
        Self::read(peer.report.as_ref()?)
    }

    pub(crate) fn read(json: &[u8]) -> Option<Self> {
        serde_json::from_slice(json).ok()
    }
}

/// The sources of this server's reports.
pub(crate) struct Reports {
    store: Store,
    fence: Fence,
    pub(crate) controllers: Arc<Health>,
    pub(crate) asked: AtomicU64,
    pub(crate) is_confirmed: AtomicBool,
    pub(crate) needs_full_voters: AtomicBool,
    /// Set once the replica has started. Weak, because the replica owns this.
    pub(crate) replica: OnceLock<WeakReplica>,
    sections: Mutex<BTreeMap<&'static str, Section>>,
}

struct Section {
    value: Value,
    published: Instant,
}

impl Reports {
    pub(crate) fn new(store: Store, fence: Fence) -> Arc<Self> {
        Arc::new(Self {
            asked: store.view().revision.into(),
            store,
            fence,
            controllers: Arc::default(),
            is_confirmed: AtomicBool::default(),
            needs_full_voters: AtomicBool::default(),
            replica: OnceLock::new(),
            sections: Mutex::default(),
        })
    }

    pub(crate) fn publish(&self, name: &'static str, value: Value) {
        let published = Instant::now();
        self.sections().insert(name, Section { value, published });
    }

    fn sections(&self) -> MutexGuard<'_, BTreeMap<&'static str, Section>> {
        self.sections.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn state(&self) -> Option<State> {
        let replica = self.replica.get()?.upgrade()?;
        let sections = {
            let sections = self.sections();
            let current = sections
                .iter()
                .filter(|(_, it)| it.published.elapsed() < SECTION_LIFETIME);
            current
                .map(|(name, it)| (name.to_string(), it.value.clone()))
                .collect()
        };

        Some(State {
            health: health::own(&replica),
            disk: replica.disk_monitor().own(),
            replication: replica.node().replication_status(),
            needs_full_voters: self.needs_full_voters.load(Ordering::Relaxed),
            sections,
        })
    }

    fn head(&self) -> Option<Head> {
        let event = self.store.recorded_at(self.store.view().revision).ok()??;
        Some(Head {
            digest: RevisionDigest::of(&event),
            index: event.envelope.position.index,
            proposal: event.envelope.id,
        })
    }

    /// Whether this server has applied that proposal in the same entry. None if its history does not tell.
    fn has_applied(&self, head: &Head) -> Option<bool> {
        let mut revision = revision_before(&self.store, head.index)?;
        while let Some(event) = self.store.recorded_at(revision + 1).ok()? {
            if event.envelope.position.index != head.index {
                break;
            }
            if event.envelope.id == head.proposal {
                return Some(true);
            }
            revision = event.revision();
        }
        Some(false)
    }
}

impl Reporter for Reports {
    fn report(&self, theirs: Option<&[u8]>) -> Bytes {
        let answer = theirs.and_then(Report::read).and_then(|theirs| {
            Some(Answer {
                asked: theirs.asked,
                digest: digest_at(&self.store, theirs.asked)?,
            })
        });
        let report = Report {
            head: self.head(),
            asked: self.asked.load(Ordering::Relaxed),
            answer,
            controllers: self.controllers.fault(),
            is_fenced: self.fence.why().is_some(),
            is_confirmed: self.is_confirmed.load(Ordering::Relaxed),
            state: self.state(),
        };
        serde_json::to_vec(&report).unwrap_or_default().into()
    }

    fn has_other_entries(&self, theirs: &[u8]) -> Option<bool> {
        let head = Report::read(theirs)?.head?;
        let view = self.store.view();
        if view.position.index < head.index {
            return None;
        }
        if head.digest.last <= view.revision
            && digest_at(&self.store, head.digest.last)? == head.digest
        {
            return Some(false);
        }
        // The same entry with another digest is a fault of apply. That server's log is intact, and it must keep its vote.
        self.has_applied(&head).map(|has_applied| !has_applied)
    }
}

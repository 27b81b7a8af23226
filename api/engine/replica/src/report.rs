//! What a server tells its peers in each exchange besides Raft's own state: its digests and its health.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bytes::Bytes;
use eventstore::ProposalId;
use eventstore_disk::Store;
use raft::{PeerView, Reporter};
use serde::{Deserialize, Serialize};

use crate::controllers::{Fault, Health};
use crate::fence::Fence;
use crate::hash_check::{RevisionDigest, digest_at};
use crate::positions::revision_before;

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
    /// None if the peer is silent, or of a release before 0.5.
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
}

impl Reports {
    pub(crate) fn new(store: Store, fence: Fence) -> Arc<Self> {
        Arc::new(Self {
            asked: store.view().revision.into(),
            store,
            fence,
            controllers: Arc::default(),
            is_confirmed: AtomicBool::default(),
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

//! What the exchange between peers has shown of each peer.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use crate::ancestry::{Ancestry, Evidence, Lineage, compare};
use crate::types::NodeId;

/// A peer counts as heard for this long after its last summary: a little over two rounds.
const HEARD_FOR: Duration = Duration::from_secs(5);
/// So many rounds in a row must fail before a peer counts as unreached, because a lost packet can fail one.
const FAILED_ROUNDS: u32 = 2;

/// What a server tells a peer about itself. A wire format.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Summary {
    pub(crate) term: u64,
    pub(crate) committed: Lineage,
    /// Of all its entries. Always present: the `Option` is part of the wire format.
    pub(crate) log: Option<Lineage>,
    pub(crate) evidence: Evidence,
    /// The members that its calls do not reach.
    pub(crate) unreached: BTreeSet<NodeId>,
    /// See [`crate::Reporter`].
    pub(crate) report: Bytes,
}

#[derive(Clone, Default)]
pub(crate) struct PeerRecord {
    /// The last one since this server's start, and when it came.
    pub(crate) summary: Option<Arc<Summary>>,
    heard: Option<Instant>,
    /// The digests show other entries under the same terms, which can happen only to terms without ids.
    pub(crate) has_other_entries: bool,
    pub(crate) is_reached: Option<bool>,
    /// The name in its certificate, if it has called with the proof that this server has left its history by a rollback.
    pub(crate) witness_name: Option<String>,
    /// When it last acknowledged a full chunk of this server's snapshot.
    pub(crate) last_chunk: Option<Instant>,
    failed_rounds: u32,
}

impl PeerRecord {
    pub(crate) fn set_summary(&mut self, summary: Arc<Summary>) {
        self.summary = Some(summary);
        self.heard = Some(Instant::now());
    }

    pub(crate) fn record_round(&mut self, has_answered: bool) {
        if has_answered {
            self.failed_rounds = 0;
            self.is_reached = Some(true);
            self.heard = Some(Instant::now());
            return;
        }
        self.failed_rounds = self.failed_rounds.saturating_add(1);
        if self.failed_rounds >= FAILED_ROUNDS {
            self.is_reached = Some(false);
        }
    }

    /// Whether the peer has had the chance to give its evidence since this server's start.
    pub(crate) fn is_introduced(&self) -> bool {
        self.summary.is_some()
    }

    pub(crate) fn is_heard(&self) -> bool {
        self.heard.is_some_and(|at| at.elapsed() < HEARD_FOR)
    }

    /// The lineage of the peer's log, once it has sent a summary.
    pub(crate) fn log(&self) -> Option<&Lineage> {
        self.summary.as_ref()?.log.as_ref()
    }

    /// How `own`, the committed entries of this server, relate to the peer's.
    pub(crate) fn ancestry(&self, own: &Lineage) -> Option<Ancestry> {
        let summary = self.summary.as_ref()?;
        Some(if self.has_other_entries {
            Ancestry::Diverged
        } else {
            compare(own, &summary.committed)
        })
    }
}

#[derive(Default)]
pub(crate) struct PeerTable(Mutex<BTreeMap<NodeId, PeerRecord>>);

impl PeerTable {
    pub(crate) fn get(&self, id: NodeId) -> PeerRecord {
        self.lock().get(&id).cloned().unwrap_or_default()
    }

    pub(crate) fn update<T>(&self, id: NodeId, change: impl FnOnce(&mut PeerRecord) -> T) -> T {
        change(self.lock().entry(id).or_default())
    }

    pub(crate) fn records(&self) -> Vec<PeerRecord> {
        self.lock().values().cloned().collect()
    }

    pub(crate) fn unreached(&self) -> BTreeSet<NodeId> {
        let records = self.lock();
        let unreached = records
            .iter()
            .filter(|(_, it)| it.is_reached == Some(false));
        unreached.map(|(id, _)| *id).collect()
    }

    /// Forgets the servers that are no members and have stopped calling.
    pub(crate) fn retain_members(&self, is_member: impl Fn(NodeId) -> bool) {
        self.lock()
            .retain(|id, record| is_member(*id) || record.is_heard());
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<NodeId, PeerRecord>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

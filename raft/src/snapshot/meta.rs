//! A snapshot's metadata in its stored and wire form.

use std::io;

use serde::{Deserialize, Serialize};

use crate::codec::WireStoredMembership;
use crate::types::{LogId, Position, SnapshotMeta};

/// The last entry and the membership that a snapshot covers.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct WireSnapshotMeta {
    pub(crate) last: Option<Position>,
    membership: WireStoredMembership,
}

impl From<&SnapshotMeta> for WireSnapshotMeta {
    fn from(meta: &SnapshotMeta) -> Self {
        Self {
            last: meta.last_log_id.map(Position::from),
            membership: (&meta.last_membership).into(),
        }
    }
}

impl TryFrom<WireSnapshotMeta> for SnapshotMeta {
    type Error = io::Error;

    fn try_from(wire: WireSnapshotMeta) -> io::Result<Self> {
        Ok(Self {
            last_log_id: wire.last.map(LogId::from),
            last_membership: wire.membership.try_into()?,
        })
    }
}

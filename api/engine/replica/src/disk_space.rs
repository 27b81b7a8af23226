//! This server's free disk space, and the proposals that are rejected while space is low.
//!
//! Users' writes stop at the reserve (`--disk-reserve`). That includes deletions, which free nothing because history keeps the object. At
//! the floor, a quarter of the reserve, so do all writes that neither free space nor keep the cluster governable. The ballast is released
//! there at the latest, as working space for pruning. A write only reads the last measurement; `disk_check` makes it.

use crate::config::DiskReserve;
use crate::keys;
use bytesize::ByteSize;
use eventstore::{Actor, Command, Proposal};
use seams::{Directory, DiskCapacity};
use serde::{Deserialize, Serialize};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The floor is the reserve divided by this.
const FLOOR_DIVISOR: u64 = 4;
/// The ballast is the disk's size divided by this, up to what a start, a flush and a snapshot need with the largest buffers.
const BALLAST_DIVISOR: u64 = 16;
const BALLAST_BYTES_MAX: u64 = 128 << 20;
/// A proposal takes about its bodies and this overhead, both in the log and in the state.
const PROPOSAL_OVERHEAD_BYTES: u64 = 512;
const PROPOSAL_COPIES: u64 = 2;

/// The groups of nodes and servers, whose API requests are not user writes.
const SYSTEM_GROUPS: [&str; 2] = ["system:nodes", "system:reckon:servers"];
/// Leases go on below the reserve, because a holder that cannot renew its lease must stop working.
const LEASES: &str = "coordination.k8s.io/leases";

/// The limits on free space, from the first that a filling disk reaches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Limit {
    Reserve,
    Floor,
}

/// The limit that the cluster has reached, and the error for the writes that it stops.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Refusal {
    pub limit: Limit,
    pub why: Arc<str>,
}

/// A server's disk space, in bytes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskUsage {
    pub name: String,
    pub total: u64,
    /// Excludes the ballast, even while that is released, so that releasing it lets no other writes in.
    pub free: u64,
    pub reserve: u64,
}

impl DiskUsage {
    pub(crate) fn new(name: &str, space: DiskCapacity, reserve: DiskReserve) -> Self {
        Self {
            name: name.to_owned(),
            total: space.total,
            free: space.free,
            reserve: reserve.of(space.total),
        }
    }

    pub fn is_below_reserve(&self) -> bool {
        self.free < self.reserve
    }

    fn floor(&self) -> u64 {
        self.reserve / FLOOR_DIVISOR
    }

    pub(crate) fn is_below_floor(&self) -> bool {
        self.free < self.floor()
    }

    /// The size of a whole ballast. A server without a reserve keeps none.
    fn ballast(&self) -> u64 {
        match self.reserve {
            0 => 0,
            _ => (self.total / BALLAST_DIVISOR).min(BALLAST_BYTES_MAX),
        }
    }

    /// The size to give to a ballast of `held` bytes, if it is to change. A floor that is smaller than the ballast leaves too little
    /// working space, so the ballast then goes earlier.
    fn next_ballast(&self, held: u64) -> Option<u64> {
        let (whole, release_below) = (self.ballast(), self.floor().max(self.ballast()));
        if whole == 0 || self.free < release_below {
            (held > 0).then_some(0)
        } else {
            (held < whole && self.free >= release_below + whole / 2).then_some(whole)
        }
    }
}

impl std::fmt::Display for DiskUsage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self {
            name,
            total,
            free,
            reserve,
        } = self;
        write!(
            f,
            "{name} has {} free of {}, below its reserve of {}",
            ByteSize(*free),
            ByteSize(*total),
            ByteSize(*reserve)
        )
    }
}

/// The latest disk measurement. Clones share their state.
#[derive(Clone)]
pub struct DiskMonitor(Arc<Inner>);

struct Inner {
    name: String,
    reserve: DiskReserve,
    directory: Arc<dyn Directory>,
    /// The bytes that Raft must leave free.
    floor: Arc<AtomicU64>,
    measured: Mutex<Measured>,
}

#[derive(Default)]
struct Measured {
    own: Option<DiskUsage>,
    /// Set only while this server leads.
    refusal: Option<Refusal>,
    /// The space above the floor that no proposal has taken since the measurement.
    allowance: u64,
}

impl DiskMonitor {
    pub fn new(name: &str, reserve: DiskReserve, directory: Arc<dyn Directory>) -> Self {
        let disk_monitor = Self(Arc::new(Inner {
            name: name.to_owned(),
            reserve,
            directory,
            floor: Arc::default(),
            measured: Mutex::default(),
        }));
        disk_monitor.measure();
        disk_monitor
    }

    /// The bytes that Raft must leave free. Every measurement updates the value.
    pub fn floor(&self) -> Arc<AtomicU64> {
        self.0.floor.clone()
    }

    /// This server's last measured usage.
    pub fn own(&self) -> Option<DiskUsage> {
        self.measured().own.clone()
    }

    /// The reason to reject this proposal for low disk space, if any.
    pub fn refusal_for(&self, proposal: &Proposal) -> Option<Arc<str>> {
        let Refusal { limit, why } = self.measured().refusal.clone()?;
        (stops_at(proposal)? <= limit).then_some(why)
    }

    /// Whether this server leads a cluster that is at the floor, so that controllers and agents cannot write.
    pub fn is_at_floor(&self) -> bool {
        let measured = self.measured();
        let limit = measured.refusal.as_ref().map(|refusal| refusal.limit);
        limit == Some(Limit::Floor)
    }

    /// Accounts for a proposal. False if it must wait for the next measurement, because those since the last may have reached the floor.
    pub(crate) fn take_space(&self, proposal: &Proposal) -> bool {
        let bytes = proposal.command.body_bytes() as u64 + PROPOSAL_OVERHEAD_BYTES;
        let mut measured = self.measured();
        let has_space = measured.allowance > 0;
        measured.allowance = measured.allowance.saturating_sub(PROPOSAL_COPIES * bytes);
        has_space || stops_at(proposal).is_none()
    }

    /// Measures the local disk. If that fails, the disk is assumed to have space, because failing writes would soon show otherwise.
    pub(crate) fn measure(&self) -> Option<DiskUsage> {
        let own = self.0.directory.capacity();
        let own =
            own.inspect_err(|error| tracing::warn!(%error, "failed to measure free disk space"));
        let own = own.ok().map(|space| self.apply_limits(space));
        let above_floor = |own: &DiskUsage| own.free.saturating_sub(own.floor());
        let mut measured = self.measured();
        measured.allowance = own.as_ref().map_or(u64::MAX, above_floor);
        measured.own.clone_from(&own);
        own
    }

    /// Releases or restores the ballast, and passes the limits on to Raft and the databases, which see a released ballast as free space.
    fn apply_limits(&self, space: DiskCapacity) -> DiskUsage {
        let directory = &*self.0.directory;
        let mut own = DiskUsage::new(&self.0.name, space, self.0.reserve);
        let whole = own.ballast();
        let released = || {
            directory
                .ballast()
                .map_or(0, |held| whole.saturating_sub(held))
        };
        own.free = own.free.saturating_sub(released());
        if let Some(bytes) = directory.ballast().and_then(|held| own.next_ballast(held)) {
            match seams::blocking(|| directory.set_ballast(bytes)) {
                Ok(()) if bytes == 0 => tracing::warn!(own.free, "released the ballast"),
                Ok(()) => tracing::debug!(bytes, "allocated the ballast"),
                Err(error) => tracing::warn!(%error, "failed to resize the ballast"),
            }
        }
        let released = released();
        directory.set_reserve(own.reserve.saturating_add(released));
        self.0
            .floor
            .store(own.floor() + released, Ordering::Relaxed);
        own
    }

    /// Sets or clears the reason why this leader rejects writes, and logs a change of the limit.
    pub(crate) fn set_refusal(&self, refusal: Option<Refusal>) {
        let before = std::mem::replace(&mut self.measured().refusal, refusal.clone());
        if before.map(|before| before.limit) == refusal.as_ref().map(|refusal| refusal.limit) {
            return;
        }
        match refusal {
            Some(Refusal {
                limit: Limit::Reserve,
                why,
            }) => {
                tracing::warn!(why = &*why, "rejecting user writes: low disk space");
            }
            Some(Refusal {
                limit: Limit::Floor,
                why,
            }) => {
                tracing::error!(
                    why = &*why,
                    "rejecting all writes but pruning: the disk is full"
                );
            }
            None => tracing::info!("no longer rejecting user writes for low disk space"),
        }
    }

    fn measured(&self) -> MutexGuard<'_, Measured> {
        self.0
            .measured
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

/// The limit from which this proposal is rejected. `None` if it frees space or keeps the cluster governable.
fn stops_at(proposal: &Proposal) -> Option<Limit> {
    let is_user = match &proposal.actor {
        Actor::User { groups, .. } => !groups.iter().any(|group| SYSTEM_GROUPS.contains(&&**group)),
        Actor::Agent { .. }
        | Actor::Reconciler { .. }
        | Actor::Server { .. }
        | Actor::Mirrored(_) => false,
    };
    let ordinary = if is_user {
        Limit::Reserve
    } else {
        Limit::Floor
    };
    let is_server = matches!(proposal.actor, Actor::Server { .. });
    match &proposal.command {
        Command::Objects(changes) => {
            let limits = changes.iter().filter_map(|change| match &*change.key.resource {
                keys::MEMBERS => None,
                // Revocations, keys and recovery bundles, which a change of members and the archive wait for.
                hidden if is_server && hidden.starts_with('~') => None,
                LEASES => Some(Limit::Floor),
                _ => Some(ordinary),
            });
            limits.min()
        }
        Command::Prune(_)
        | Command::ExpireRenewals { .. }
        | Command::SetRetention { .. }
        | Command::Release { .. }
        | Command::StepClock { .. }
        // Retention needs a level.
        | Command::Bootstrap { .. }
        | Command::RaiseVersion { .. } => None,
        Command::Round(_)
        | Command::DigestedRound(..)
        | Command::OpenSession { .. }
        | Command::LoseSession { .. }
        | Command::Hold { .. }
        | Command::Restored { .. } => Some(ordinary),
    }
}

#[cfg(test)]
mod tests;

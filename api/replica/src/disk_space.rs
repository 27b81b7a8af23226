//! This server's free disk space, and the proposals that are rejected while space is low.
//!
//! Users' writes stop at the reserve (`--disk-reserve`), so that the log can still be written. That includes deletions, which free nothing
//! because history keeps the object. Reconcilers, agents, Leases, compaction, releasing a hold and membership changes go on. Below the
//! floor, a quarter of the reserve, a follower stops appending and lags. A write only reads the last measurement; `disk_check` makes it.

use crate::config::DiskReserve;
use crate::keys;
use eventstore::{Actor, Command, Proposal};
use seams::{Directory, DiskCapacity};
use serde::{Deserialize, Serialize};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The floor is the reserve divided by this.
const FLOOR_DIVISOR: u64 = 4;

/// The groups of nodes and servers, whose API requests are not user writes.
const SYSTEM_GROUPS: [&str; 2] = ["system:nodes", "system:reckon:servers"];
/// Leases are exempt, because a holder that cannot renew its lease must stop working.
const LEASES: &str = "coordination.k8s.io/leases";

/// A server's disk space, in bytes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskUsage {
    pub name: String,
    pub total: u64,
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

    /// Whether free space is below the floor, where a follower stops appending.
    pub(crate) fn is_below_floor(&self) -> bool {
        self.free < self.reserve / FLOOR_DIVISOR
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
            Bytesize(*free),
            Bytesize(*total),
            Bytesize(*reserve)
        )
    }
}

/// Displays a byte count in binary units.
struct Bytesize(u64);

impl std::fmt::Display for Bytesize {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let units = [("TiB", 40), ("GiB", 30), ("MiB", 20), ("KiB", 10)];
        match units.iter().find(|(_, shift)| self.0 >> shift >= 1) {
            Some((unit, shift)) => {
                write!(f, "{:.1} {unit}", self.0 as f64 / (1_u64 << shift) as f64)
            }
            None => write!(f, "{} bytes", self.0),
        }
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
    /// Why no user may write, while this server leads.
    refusal: Option<Arc<str>>,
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
        let refusal = self.measured().refusal.clone()?;
        is_rejected_when_low(proposal).then_some(refusal)
    }

    /// Measures the local disk. If that fails, the disk is assumed to have space, because failing writes would soon show otherwise.
    pub(crate) fn measure(&self) -> Option<DiskUsage> {
        let Inner {
            name,
            reserve,
            directory,
            floor,
            ..
        } = &*self.0;
        let own = directory.capacity();
        let own =
            own.inspect_err(|error| tracing::warn!(%error, "failed to measure free disk space"));
        let own = own.ok().map(|space| DiskUsage::new(name, space, *reserve));
        if let Some(own) = &own {
            floor.store(own.reserve / FLOOR_DIVISOR, Ordering::Relaxed);
        }
        self.measured().own.clone_from(&own);
        own
    }

    /// Sets or clears the reason why this leader rejects users' writes.
    pub(crate) fn set_refusal(&self, refusal: Option<Arc<str>>) {
        self.measured().refusal = refusal;
    }

    fn measured(&self) -> MutexGuard<'_, Measured> {
        self.0
            .measured
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

/// True if this proposal must be rejected when disk space is low.
fn is_rejected_when_low(proposal: &Proposal) -> bool {
    let Actor::User { groups, .. } = &proposal.actor else {
        return false;
    };
    if groups.iter().any(|group| SYSTEM_GROUPS.contains(&&**group)) {
        return false;
    }
    match &proposal.command {
        Command::Objects(changes) => changes.iter().any(|change| {
            &*change.key.resource != LEASES && &*change.key.resource != keys::MEMBERS
        }),
        Command::Release { .. }
        | Command::SetRetention(_)
        | Command::ExpireRenewals { .. }
        | Command::StepClock { .. } => false,
        Command::Bootstrap { .. }
        | Command::Round(_)
        | Command::DigestedRound(..)
        | Command::OpenSession { .. }
        | Command::LoseSession { .. }
        | Command::RaiseVersion { .. }
        | Command::Prune(_)
        | Command::Hold { .. }
        | Command::Restored { .. } => true,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_user_writes_are_rejected_when_space_is_low() {
        use eventstore::{Cause, Change, Intent, Key, Mutation, ProposalId, Salt};
        let user = |groups: &[&str]| Actor::User {
            user: "anna".into(),
            groups: groups.iter().map(|group| (*group).into()).collect(),
            impersonator: None,
            client: "".into(),
            address: "".into(),
        };
        let objects = |resource: &str| {
            Command::Objects(vec![Change {
                key: Key::new(resource, "default", "it"),
                what: Mutation::Remove,
            }])
        };
        let check = |actor: Actor, command: Command, refused: bool| {
            let proposal = Proposal {
                id: ProposalId {
                    uuid: uuid::Uuid::nil(),
                    attempt: 0,
                },
                actor,
                cause: Cause::default(),
                intent: Intent::Update,
                first_sent: 0,
                salt: Salt([0; 16]),
                expectations: Vec::new(),
                command,
            };
            assert_eq!(is_rejected_when_low(&proposal), refused, "{proposal:?}");
        };
        let server = Actor::Server {
            name: "server-1".into(),
        };
        check(user(&["system:masters"]), objects("pods"), true);
        check(user(&[]), objects(LEASES), false);
        check(user(&["system:nodes"]), objects("nodes"), false);
        check(user(&["system:masters"]), objects("~members"), false);
        check(server, objects("pods"), false);
        check(user(&[]), Command::Release { name: "a".into() }, false);
        check(
            user(&[]),
            Command::Hold {
                name: "a".into(),
                revision: 1,
            },
            true,
        );
    }
}

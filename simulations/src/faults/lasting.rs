//! Faults that never heal. The other faults go on meanwhile; once those have ended, the cluster must work despite this one.

use super::Faults;
use super::common::HOUR_MS;
use super::disks::Fill;
use super::partitions::{Blocked, others};
use crate::cluster::SimCluster;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LastingFault {
    Down,
    Partition(Blocked),
    DiskLow,
    AllDisksLow,
    /// All wall clocks are off by this many hours.
    AllClocksOff(i64),
}

impl LastingFault {
    pub const ALL: [Self; 10] = [
        Self::Down,
        Self::Partition(Blocked::Everything),
        Self::Partition(Blocked::Incoming),
        Self::Partition(Blocked::Outgoing),
        Self::Partition(Blocked::IncomingCalls),
        Self::Partition(Blocked::OutgoingCalls),
        Self::DiskLow,
        Self::AllDisksLow,
        Self::AllClocksOff(8),
        Self::AllClocksOff(-8),
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::Down => "a server is down",
            Self::Partition(Blocked::Everything) => "a server is isolated",
            Self::Partition(Blocked::Incoming) => "a server receives nothing",
            Self::Partition(Blocked::Outgoing) => "a server sends nothing",
            Self::Partition(Blocked::IncomingCalls) => "a server cannot be called",
            Self::Partition(Blocked::OutgoingCalls) => "a server cannot call",
            Self::DiskLow => "a disk is nearly full",
            Self::AllDisksLow => "all disks are nearly full",
            Self::AllClocksOff(..0) => "all clocks are behind",
            Self::AllClocksOff(0..) => "all clocks are ahead",
        }
    }

    /// Whether it affects all servers, and not one.
    pub fn is_common(self) -> bool {
        matches!(self, Self::AllDisksLow | Self::AllClocksOff(_))
    }

    /// The earliest and latest second at which it begins. The more writes a fault prevents, the later.
    pub(super) fn begins_s(self) -> (u64, u64) {
        match self {
            Self::AllClocksOff(_) => (60, 600),
            Self::Down | Self::Partition(_) | Self::DiskLow => (400, 650),
            Self::AllDisksLow => (680, 740),
        }
    }
}

/// A lasting fault that has begun.
#[derive(Clone, Copy, Debug)]
pub struct Lasting {
    pub fault: LastingFault,
    /// The index of the affected server; `None` for a common fault.
    pub server: Option<usize>,
}

impl Faults {
    /// The lasting fault, once it has begun.
    pub fn lasting(&self) -> Option<Lasting> {
        self.lasting
    }

    /// Begins the lasting fault if it is due. A fault of one server hits the leader more often than not.
    pub(super) fn begin_lasting(&mut self, cluster: &SimCluster) {
        let elapsed_s = self.started.elapsed().as_secs();
        let is_due = |(_, from_s): &mut (LastingFault, u64)| *from_s <= elapsed_s;
        let Some((fault, _)) = self.profile.lasting.take_if(is_due) else {
            return;
        };
        let members = Vec::from_iter(cluster.members().map(|(index, _)| index));
        let leader = cluster.leader();
        let server = leader.filter(|_| self.profile_rng.happens(500_000));
        let server = server.unwrap_or_else(|| self.profile_rng.one_of(&members));
        let server = (!fault.is_common()).then_some(server);
        tracing::info!(?fault, ?server, "a lasting fault begins");
        self.lasting = Some(Lasting { fault, server });
        self.counts.lasting_faults += 1;
    }

    /// Applies the lasting fault again, because the end of another fault may have undone it, and new members must see it too.
    pub(super) fn renew_lasting(&mut self, cluster: &mut SimCluster) {
        let Some(Lasting { fault, server }) = self.lasting else {
            return;
        };
        let members = cluster.members().map(|(index, _)| index);
        let affected = Vec::from_iter(members.filter(|index| server.is_none_or(|it| it == *index)));
        if affected.is_empty() {
            // The operator has removed the server. Its successor may get its name, and must not inherit its partition.
            self.lasting = None;
            cluster.net.heal();
        }
        for index in affected {
            let server = &cluster.servers[index];
            match fault {
                LastingFault::Down => self.crash(cluster, index),
                LastingFault::Partition(blocked) => {
                    blocked.apply(&cluster.net, &server.name, &others(cluster, &server.name));
                }
                LastingFault::DiskLow | LastingFault::AllDisksLow => {
                    if !server.disks.faults().full {
                        Fill::BelowFloor.apply(&server.disks);
                    }
                }
                LastingFault::AllClocksOff(hours) => server.clock.set_offset(hours * HOUR_MS),
            }
        }
    }

    pub(super) fn stays_down(&self, index: usize) -> bool {
        let lasting = self.lasting;
        lasting.is_some_and(|it| it.fault == LastingFault::Down && it.server == Some(index))
    }
}

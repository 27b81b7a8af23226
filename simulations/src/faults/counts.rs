//! How often each kind of fault and operation occurred.

/// The counts of one or more runs. The test of a hundred seeds fails if any of them stays zero.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FaultCounts {
    pub messages_lost: u64,
    pub messages_delayed: u64,
    pub messages_duplicated: u64,
    pub messages_cut: u64,
    pub partitions: u64,
    pub crashes: u64,
    pub crashes_during_log_write: u64,
    /// Clean shutdowns.
    pub stops: u64,
    pub restarts: u64,
    pub connections_broken: u64,
    pub batches_lost: u64,
    pub syncs_failed: u64,
    pub writes_failed: u64,
    pub reads_corrupt: u64,
    pub files_failed: u64,
    pub chunks_corrupt: u64,
    pub disks_filled: u64,
    pub writes_to_full_disk: u64,
    /// Times that one server's disk became slow.
    pub disks_slowed: u64,
    /// Periods in which all disks were very slow.
    pub stalls: u64,
    /// Periods in which the network between the servers was very slow.
    pub congestions: u64,
    pub clock_jumps: u64,
    /// Crashes of the leader, and partitions that cut it off.
    pub leader_losses: u64,
    pub members_added: u64,
    pub members_removed: u64,
    pub leader_transfers: u64,
    /// Restarts with the next release.
    pub upgrades: u64,
    /// A consequence of faults: a server was down for longer than the log is retained.
    pub snapshots_installed: u64,
    /// Not a fault, but work that faults interrupt: events whose superseded object versions were pruned.
    pub pruned: u64,
    /// Restores completed while clients wrote.
    pub restores: u64,
    /// Holds placed on history while clients wrote.
    pub holds: u64,
}

impl FaultCounts {
    /// Each count with the label under which it is printed.
    pub fn rows(&self) -> [(&'static str, u64); 31] {
        [
            ("messages lost", self.messages_lost),
            ("messages delayed", self.messages_delayed),
            ("messages duplicated", self.messages_duplicated),
            ("messages blocked by a partition", self.messages_cut),
            ("partitions", self.partitions),
            ("crashes", self.crashes),
            ("crashes during a log write", self.crashes_during_log_write),
            ("clean stops", self.stops),
            ("restarts", self.restarts),
            ("agent connections broken", self.connections_broken),
            ("unsynced batches lost", self.batches_lost),
            ("syncs failed", self.syncs_failed),
            ("writes failed", self.writes_failed),
            ("corrupt reads", self.reads_corrupt),
            ("file writes failed", self.files_failed),
            ("corrupt file reads", self.chunks_corrupt),
            ("disks filled", self.disks_filled),
            ("writes to a full disk", self.writes_to_full_disk),
            ("slow disks", self.disks_slowed),
            ("stalls of all disks", self.stalls),
            ("network congestions", self.congestions),
            ("clock jumps", self.clock_jumps),
            ("leader losses", self.leader_losses),
            ("members added", self.members_added),
            ("members removed", self.members_removed),
            ("leader transfers", self.leader_transfers),
            ("servers upgraded", self.upgrades),
            ("snapshots installed", self.snapshots_installed),
            ("events pruned", self.pruned),
            ("restores", self.restores),
            ("holds", self.holds),
        ]
    }

    pub fn add(&mut self, other: &Self) {
        self.messages_lost += other.messages_lost;
        self.messages_delayed += other.messages_delayed;
        self.messages_duplicated += other.messages_duplicated;
        self.messages_cut += other.messages_cut;
        self.partitions += other.partitions;
        self.crashes += other.crashes;
        self.crashes_during_log_write += other.crashes_during_log_write;
        self.stops += other.stops;
        self.restarts += other.restarts;
        self.connections_broken += other.connections_broken;
        self.batches_lost += other.batches_lost;
        self.syncs_failed += other.syncs_failed;
        self.writes_failed += other.writes_failed;
        self.reads_corrupt += other.reads_corrupt;
        self.files_failed += other.files_failed;
        self.chunks_corrupt += other.chunks_corrupt;
        self.disks_filled += other.disks_filled;
        self.writes_to_full_disk += other.writes_to_full_disk;
        self.disks_slowed += other.disks_slowed;
        self.stalls += other.stalls;
        self.congestions += other.congestions;
        self.clock_jumps += other.clock_jumps;
        self.leader_losses += other.leader_losses;
        self.members_added += other.members_added;
        self.members_removed += other.members_removed;
        self.leader_transfers += other.leader_transfers;
        self.upgrades += other.upgrades;
        self.snapshots_installed += other.snapshots_installed;
        self.pruned += other.pruned;
        self.restores += other.restores;
        self.holds += other.holds;
    }
}

//! How often each kind of fault and operation occurred.

/// Kinds of faults that occurred. One that never did over a set of seeds fails the set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct FaultCounts {
    pub messages_lost: u64,
    pub messages_delayed: u64,
    pub messages_repeated: u64,
    pub messages_cut: u64,
    pub partitions: u64,
    pub crashes: u64,
    /// Crashes while something was on its way to the log's disk.
    pub writes_struck: u64,
    /// A server was told to stop, and did what it does then, before it ended.
    pub stops: u64,
    pub restarts: u64,
    pub connections_broken: u64,
    pub batches_lost: u64,
    pub syncs_failed: u64,
    pub writes_failed: u64,
    pub reads_corrupt: u64,
    pub files_failed: u64,
    pub pieces_wrong: u64,
    pub disks_filled: u64,
    /// Writes that found no room at all.
    pub writes_without_room: u64,
    /// From then on each write took its time.
    pub disks_slowed: u64,
    /// For some seconds all disks were very slow, or the network between the servers was.
    pub stalls: u64,
    pub congestions: u64,
    pub clock_jumps: u64,
    /// Crashes of the leader, and partitions that cut it off.
    pub leader_losses: u64,
    pub members_added: u64,
    pub members_removed: u64,
    pub leader_transfers: u64,
    /// A server came back with the next release.
    pub upgrades: u64,
    /// Not a fault, but what one leads to: a server was away for longer than the log reaches back.
    pub snapshots_installed: u64,
    /// No fault either, but what they strike: a server removed what an event had replaced.
    pub pruned: u64,
    /// And while clients wrote, something was made what it had been, or history was held.
    pub restores: u64,
    pub holds: u64,
}

impl FaultCounts {
    pub fn rows(&self) -> [(&'static str, u64); 31] {
        [
            ("messages lost", self.messages_lost),
            ("messages delayed", self.messages_delayed),
            ("messages duplicated", self.messages_repeated),
            ("messages blocked by a partition", self.messages_cut),
            ("partitions", self.partitions),
            ("crashes", self.crashes),
            ("crashes during a log write", self.writes_struck),
            ("clean stops", self.stops),
            ("restarts", self.restarts),
            ("agent connections broken", self.connections_broken),
            ("unsynced batches lost", self.batches_lost),
            ("syncs failed", self.syncs_failed),
            ("writes failed", self.writes_failed),
            ("corrupt reads", self.reads_corrupt),
            ("file writes failed", self.files_failed),
            ("corrupt file reads", self.pieces_wrong),
            ("disks filled", self.disks_filled),
            ("writes to a full disk", self.writes_without_room),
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
        self.messages_repeated += other.messages_repeated;
        self.messages_cut += other.messages_cut;
        self.partitions += other.partitions;
        self.crashes += other.crashes;
        self.writes_struck += other.writes_struck;
        self.stops += other.stops;
        self.restarts += other.restarts;
        self.connections_broken += other.connections_broken;
        self.batches_lost += other.batches_lost;
        self.syncs_failed += other.syncs_failed;
        self.writes_failed += other.writes_failed;
        self.reads_corrupt += other.reads_corrupt;
        self.files_failed += other.files_failed;
        self.pieces_wrong += other.pieces_wrong;
        self.disks_filled += other.disks_filled;
        self.writes_without_room += other.writes_without_room;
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

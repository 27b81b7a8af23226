//! How often each kind of fault and operation occurred.

/// Defines [`FaultCounts`] from one row for each count: its field, and the label under which it is printed.
macro_rules! fault_counts {
    ($($(#[$doc:meta])* $field:ident: $label:literal,)*) => {
        /// The counts of one or more runs. The test of a hundred seeds fails if any of them stays zero.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        pub struct FaultCounts {
            $($(#[$doc])* pub $field: u64,)*
        }

        impl FaultCounts {
            /// Each count with its label.
            pub fn rows(&self) -> Vec<(&'static str, u64)> {
                vec![$(($label, self.$field)),*]
            }

            pub fn add(&mut self, other: &Self) {
                $(self.$field += other.$field;)*
            }
        }
    };
}

fault_counts! {
    messages_lost: "messages lost",
    messages_delayed: "messages delayed",
    messages_duplicated: "messages duplicated",
    messages_cut: "messages blocked by a partition",
    partitions: "partitions",
    one_way_partitions: "one-way partitions",
    crashes: "crashes",
    crashes_during_log_write: "crashes during a log write",
    /// Clean shutdowns.
    stops: "clean stops",
    restarts: "restarts",
    connections_broken: "agent connections broken",
    batches_lost: "unsynced batches lost",
    syncs_failed: "syncs failed",
    writes_failed: "writes failed",
    reads_corrupt: "corrupt reads",
    files_failed: "file writes failed",
    chunks_corrupt: "corrupt file reads",
    disks_filled: "disks filled",
    writes_to_full_disk: "writes to a full disk",
    /// Times that one server's disk became slow.
    disks_slowed: "slow disks",
    /// Periods in which all disks were very slow.
    stalls: "stalls of all disks",
    /// Periods in which the network between the servers was very slow.
    congestions: "network congestions",
    /// Rounds that commit late while an agent is lost and returns.
    rounds_delayed: "delays of rounds",
    agent_herds: "restarts of all agents",
    leaders_throttled: "throttled leaders",
    pauses: "pauses",
    followers_lagged: "lagging followers",
    nodes_deleted: "live Nodes deleted",
    disks_rolled_back: "disks rolled back",
    clones: "cloned clusters",
    archives_slowed: "slow archives",
    archives_damaged: "damaged archive files",
    archives_expired: "expiries of the archive",
    expiries_under_hold: "expiries before a hold",
    moments_recovered: "earlier moments recovered",
    proofs_recovered: "proved recovery points recovered",
    old_servers: "old servers kept out",
    clock_jumps: "clock jumps",
    /// Crashes of all servers at once.
    power_failures: "power failures",
    /// Partitions of every server from every other.
    total_partitions: "total partitions",
    all_disks_filled: "fillings of all disks",
    all_clocks_wrong: "jumps of all clocks",
    lasting_faults: "lasting faults",
    dispensable_stopped: "dispensable servers stopped",
    /// Crashes of the leader, and partitions that cut it off.
    leader_losses: "leader losses",
    members_added: "members added",
    members_removed: "members removed",
    leader_transfers: "leader transfers",
    /// Restarts with the next release.
    upgrades: "servers upgraded",
    /// A consequence of faults: a server was down for longer than the log is retained.
    snapshots_installed: "snapshots installed",
    /// Not a fault, but work that faults interrupt: events whose superseded object versions were pruned.
    pruned: "events pruned",
    /// Restores completed while clients wrote.
    restores: "restores",
    repairs: "mistakes repaired under an operator",
    cures: "offered commands run",
    /// Holds placed on history while clients wrote.
    holds: "holds",
    policies: "retention policies set",
    prunings_by_size: "prunings for the size bound",
    /// Acknowledged renewals of a Lease.
    renewals: "Lease renewals",
    /// Renewals that a server no longer has at the end of the run, summed over all servers.
    renewals_expired: "renewals expired",
    holder_changes: "Lease holder changes",
    custom_writes: "writes of custom resources",
    definitions_deleted: "definitions deleted",
}

//! What a seed draws before its run starts.

use crate::injected_bugs::InjectedBug;
use eventstore::MAX_SUPPORTED_VERSION;
use fakes::SimRng;

/// The streams of a seed's random numbers. Those of clients and machines are the first of a range.
pub mod stream {
    pub const OPTIONS: u64 = 1;
    pub const NETWORK: u64 = 2;
    pub const FAULTS: u64 = 3;
    pub const OPERATOR: u64 = 4;
    pub const IMAGES: u64 = 5;
    pub const LASTING: u64 = 6;
    pub const CLIENTS: u64 = 10;
    pub const DISKS: u64 = 1_000;
    pub const ENTROPY: u64 = 2_000;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Release {
    Current,
    /// The cluster starts at the previous format level, and its servers are upgraded during the faults.
    Upgraded,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rollbacks {
    None,
    /// One disk at a time, while all other servers are up to date, so that nothing may be lost.
    Harmless,
    /// Any disks, during any other fault.
    Any,
}

#[derive(Clone, Copy, Debug)]
pub struct Options {
    pub seed: u64,
    pub servers: usize,
    pub steps: u64,
    pub release: Release,
    pub rollbacks: Rollbacks,
    pub changes_members: bool,
    pub snapshot_log_bytes: u64,
    pub keep_entries: u64,
    pub bug: Option<InjectedBug>,
}

impl Options {
    pub fn draw(seed: u64) -> Self {
        let rng = SimRng::new(seed, stream::OPTIONS);
        let servers = rng.one_of(&[1, 3, 3, 3, 3, 3, 3, 3, 5, 5]);
        let changes_members = rng.below(4) == 0;
        let release = match rng.below(12) {
            0 | 1 => Release::Upgraded,
            _ => Release::Current,
        };
        let rollbacks = match release {
            Release::Current if rng.below(10) > 0 => Rollbacks::Any,
            _ if servers > 1 && !changes_members && rng.below(2) == 0 => Rollbacks::Harmless,
            _ => Rollbacks::None,
        };
        Self {
            seed,
            servers,
            steps: rng.between(6, 30),
            release,
            rollbacks,
            changes_members,
            snapshot_log_bytes: rng.one_of(&[8 << 10, 32 << 10, 1 << 20]),
            keep_entries: rng.one_of(&[1, 10, 100]),
            bug: None,
        }
    }

    /// The highest format level that the first servers support.
    pub fn first_level(&self) -> u32 {
        match self.release {
            Release::Current => MAX_SUPPORTED_VERSION,
            Release::Upgraded => MAX_SUPPORTED_VERSION - 1,
        }
    }
}

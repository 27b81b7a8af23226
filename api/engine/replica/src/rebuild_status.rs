//! The state of a damaged server's rebuild, which status, metrics and the other members read.

use crate::Replica;
use eventstore_disk::StoreConfig;
use std::fmt;
use std::sync::{Mutex, MutexGuard, PoisonError};

/// What a damaged server is doing about its damage.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Phase {
    #[default]
    Idle,
    /// The obstacle, and what to do about it.
    Blocked(String),
    Copying {
        donor: String,
        percent: u64,
    },
    Verifying {
        donor: String,
    },
    Failed {
        donor: String,
        error: String,
    },
}

impl Phase {
    pub fn is_rebuilding(&self) -> bool {
        matches!(self, Self::Copying { .. } | Self::Verifying { .. })
    }
}

/// The rest of a sentence that begins with the server's name.
impl fmt::Display for Phase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Idle => write!(f, "is looking for a healthy server to rebuild from"),
            Self::Blocked(why) => write!(f, "cannot rebuild yet, because {why}"),
            Self::Copying { donor, percent } => {
                write!(f, "is rebuilding from {donor}: {percent} % copied")
            }
            Self::Verifying { donor } => {
                write!(f, "is rebuilding from {donor}: verifying the copy")
            }
            Self::Failed { donor, error } => {
                write!(f, "failed to rebuild from {donor}, and will retry: {error}")
            }
        }
    }
}

/// The state of rebuilding, for status and metrics.
#[derive(Clone, Debug, Default)]
pub struct RebuildStatus {
    pub phase: Phase,
    /// The attempts since the server started.
    pub succeeded: u64,
    pub failed: u64,
    /// Tells the other members not to begin a rebuild.
    pub(crate) claimed: bool,
}

pub(crate) struct Rebuild {
    status: Mutex<RebuildStatus>,
    /// The settings with which a copy is opened.
    pub(crate) store_config: StoreConfig,
}

impl Rebuild {
    pub fn new(store_config: StoreConfig) -> Self {
        Self {
            status: Mutex::default(),
            store_config,
        }
    }

    pub fn set_phase(&self, phase: Phase) {
        self.lock().phase = phase;
    }

    pub fn lock(&self) -> MutexGuard<'_, RebuildStatus> {
        self.status.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Replica {
    pub fn rebuild_status(&self) -> RebuildStatus {
        self.0.rebuild.lock().clone()
    }
}

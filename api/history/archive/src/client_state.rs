//! What has been learnt through one client of a store. All clones of an archive share it.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// What a store does with a write that may only create a file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ConditionalWrites {
    #[default]
    Unknown,
    Enforced,
    /// It accepts the write although the file exists.
    Ignored,
    /// It accepts a write only without the condition.
    Unsupported,
}

impl ConditionalWrites {
    pub fn warning(self) -> Option<String> {
        let fault = match self {
            Self::Unknown | Self::Enforced => return None,
            Self::Ignored => "ignores the condition of conditional writes",
            Self::Unsupported => "takes no conditional writes",
        };
        Some(format!(
            "the archive's store {fault}, so two writers at once can overwrite each other's files. Give --archive and \
             'reckon backup create' separate prefixes, and run 'reckon backup verify' regularly"
        ))
    }
}

#[derive(Debug)]
pub(crate) struct ClientState {
    conditional_writes: Mutex<ConditionalWrites>,
    is_retired: AtomicBool,
}

impl ClientState {
    pub fn new(conditional_writes: ConditionalWrites) -> Arc<Self> {
        Arc::new(Self {
            conditional_writes: Mutex::new(conditional_writes),
            is_retired: AtomicBool::new(false),
        })
    }

    pub fn conditional_writes(&self) -> ConditionalWrites {
        *self.lock()
    }

    pub fn set_conditional_writes(&self, found: ConditionalWrites) {
        *self.lock() = found;
    }

    /// The opener makes a new client for its next user. This one goes on serving those that have it.
    pub fn retire(&self) {
        self.is_retired.store(true, Ordering::Relaxed);
    }

    pub fn is_retired(&self) -> bool {
        self.is_retired.load(Ordering::Relaxed)
    }

    fn lock(&self) -> MutexGuard<'_, ConditionalWrites> {
        self.conditional_writes
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

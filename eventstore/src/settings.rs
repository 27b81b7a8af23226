//! The cluster-wide settings in the replicated state. A database and a backup's base store them as one value.

use crate::{Calendar, RetentionPolicy};
use serde::{Deserialize, Serialize};

/// Frozen: format 1. Below level 7 they are the default.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    /// `None` until a policy is recorded.
    pub policy: Option<RetentionPolicy>,
    pub calendar: Calendar,
}

impl Settings {
    /// The settings for a base at a past revision. The policy is today's, because earlier ones are known only from their events.
    #[must_use]
    pub fn as_of(&self, revision: u64) -> Self {
        Self {
            policy: self.policy.clone(),
            calendar: self.calendar.until(revision),
        }
    }
}

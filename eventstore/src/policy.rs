//! The retention policy: how long the cluster keeps its history. It is replicated state, and the leader moves the horizons by it.

use crate::{Rejection, Retention, Text};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// Frozen: format 1. The default keeps everything.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RetentionPolicy {
    pub all: Retain,
    /// Resources whose versions are kept for a shorter time than `all`.
    pub resources: BTreeMap<Text, Retain>,
    /// Plain renewals of Leases. While this is `Forever`, a renewal is recorded as an ordinary event.
    pub renewals: Retain,
    /// The most bytes of history on each server.
    pub max_bytes: Option<u64>,
    /// The most bytes of history that the writes to one namespace may add in an hour.
    pub namespace_bytes_per_hour: Option<u64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Retain {
    #[default]
    Forever,
    AgeS(u64),
    /// Keep this many of the newest revisions.
    Revisions(u64),
}

impl RetentionPolicy {
    pub(crate) fn check(&self) -> Result<(), Rejection> {
        if self.resources.len() > Retention::MAX_RESOURCES {
            return Err(Rejection::NotNow(format!(
                "at most {} resources can have a retention of their own",
                Retention::MAX_RESOURCES
            )));
        }
        Ok(())
    }
}

/// The syntax of `--history-retention`.
impl fmt::Display for Retain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Forever => f.write_str("forever"),
            Self::AgeS(age_s) => write!(f, "{age_s}s"),
            Self::Revisions(revisions) => write!(f, "{revisions}revisions"),
        }
    }
}

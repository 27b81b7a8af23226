//! Warnings about what a server has observed outside its cluster. Each lasts only while its observation is repeated.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::time::Instant;

/// A server has at most one warning on each.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Topic {
    AgentAhead,
    Successor,
    Predecessor,
    VirtualIp,
}

#[derive(Default)]
pub struct Notices(Mutex<BTreeMap<Topic, (String, Instant)>>);

impl Notices {
    /// Logs the warning, unless the topic has one already.
    pub fn raise(&self, topic: Topic, warning: String, lifetime: Duration) {
        let (mut all, now) = (
            self.0.lock().unwrap_or_else(PoisonError::into_inner),
            Instant::now(),
        );
        if all.get(&topic).is_none_or(|(_, until)| *until < now) {
            tracing::warn!("{warning}");
        }
        all.insert(topic, (warning, now + lifetime));
    }

    pub(crate) fn current(&self) -> Vec<String> {
        let all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.values()
            .filter(|(_, until)| *until >= Instant::now())
            .map(|(warning, _)| warning.clone())
            .collect()
    }
}

//! Lets the layers above add their state to the exchange between peers, and read that of the other members.

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::Replica;
use crate::report::State;

impl Replica {
    /// Adds a value to this server's reports for the next 10 s.
    pub fn publish(&self, name: &'static str, section: &impl Serialize) {
        if let Ok(value) = serde_json::to_value(section) {
            self.reports().publish(name, value);
        }
    }

    /// What the members that are heard have published under `name`, with their names. The values are about as old as one round of the
    /// exchange. Members that have diverged are left out.
    pub fn sections<T: DeserializeOwned>(&self, name: &str) -> Vec<(String, T)> {
        let peers = self.node().peers().into_iter();
        let sections = peers.filter_map(|peer| {
            let value = State::of(&peer)?.sections.remove(name)?;
            Some((peer.member.peer.name, serde_json::from_value(value).ok()?))
        });
        sections.collect()
    }
}

//! Lets the layers above add their state to the exchange between peers, and read that of the other members.

use seams::Peer;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::Replica;
use crate::report::State;

/// What the members that are heard have sent under one name.
pub struct Sections<T> {
    /// By the member's name.
    pub received: Vec<(String, T)>,
    /// The members whose reports have no sections, as before release 0.6. They must be polled.
    pub older: Vec<Peer>,
}

impl Replica {
    /// Adds a value to this server's reports for the next 10 s.
    pub fn publish(&self, name: &'static str, section: &impl Serialize) {
        if let Ok(value) = serde_json::to_value(section) {
            self.reports().publish(name, value);
        }
    }

    /// The values are about as old as one round of the exchange. Members that have diverged are left out.
    pub fn sections<T: DeserializeOwned>(&self, name: &str) -> Sections<T> {
        let mut sections = Sections {
            received: Vec::new(),
            older: Vec::new(),
        };
        for peer in self.node().peers() {
            match State::of(&peer) {
                Some(mut state) => {
                    let value = state.sections.remove(name);
                    let section = value.and_then(|it| serde_json::from_value(it).ok());
                    sections
                        .received
                        .extend(section.map(|it| (peer.member.peer.name, it)));
                }
                None if crate::peers::needs_poll(&peer) => sections.older.push(peer.member.peer),
                None => {}
            }
        }
        sections
    }
}

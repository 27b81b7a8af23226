//! The stored revocations, and which certificates they cover.

use crate::authority::{Issued, NODE_USER_PREFIX, Now};
use eventstore::{Expectation, Expected, Intent, Key, Time, View};
use replica::keys::REVOCATIONS;
use replica::membership::stored;
use replica::{Draft, Replica};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fmt;

/// Revocations are never removed.
const REVOCATIONS_MAX: usize = 100_000;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Target {
    /// The certificates with this common name that were issued until then, except servers'. A node is the user `system:node:NAME`.
    User(String),
    /// The same for servers' certificates.
    Server(String),
    Serial(String),
    /// Only the revocation's keys, because a new server may have this name.
    RemovedServer(String),
}

impl fmt::Display for Target {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::User(name) => match name.strip_prefix(NODE_USER_PREFIX) {
                Some(node) => write!(formatter, "node/{node}"),
                None => write!(formatter, "user/{name}"),
            },
            Self::Server(name) | Self::RemovedServer(name) => write!(formatter, "server/{name}"),
            Self::Serial(serial) => write!(formatter, "serial/{serial}"),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Revocation {
    pub target: Target,
    /// Digests of public keys that no certificate may have any more. Anyone can fetch a server's certificate, so a new one for a stolen
    /// key would serve the thief too.
    pub keys: Vec<String>,
    /// Unix milliseconds; later than every earlier revocation's.
    pub at_ms: i64,
    pub by: String,
    pub reason: String,
}

impl Revocation {
    pub fn covers(&self, certificate: &Issued) -> bool {
        let is_named = |name: &str| certificate.name == name && certificate.issued_ms <= self.at_ms;
        self.keys.contains(&certificate.key)
            || match &self.target {
                Target::User(name) => !certificate.is_server && is_named(name),
                Target::Server(name) => certificate.is_server && is_named(name),
                Target::Serial(serial) => certificate.serial == *serial,
                Target::RemovedServer(_) => false,
            }
    }

    pub fn may_cover_a_server(&self) -> bool {
        !matches!(self.target, Target::User(_))
    }

    /// What the certificate's holder is told.
    pub fn message(&self) -> String {
        let at = Time::from_ms(self.at_ms);
        match &self.target {
            // "was removed from the cluster" is wire format (`raft::RejectionKind::from_wire`).
            Target::RemovedServer(name) => format!(
                "{name} was removed from the cluster, and its certificate was revoked at {at}"
            ),
            target => format!("the client certificate was revoked at {at} ({target})"),
        }
    }
}

#[derive(Debug, Default)]
pub struct RevocationList {
    /// The revision of the last revocation.
    pub revision: u64,
    /// Oldest first.
    pub all: Vec<Revocation>,
    stored: usize,
    /// The latest revocation of each target and key, by its index.
    targets: BTreeMap<Target, usize>,
    keys: BTreeMap<String, usize>,
}

impl RevocationList {
    pub fn of(view: &View) -> Self {
        let all = view.list(REVOCATIONS, None);
        Self {
            revision: view.last_change(REVOCATIONS),
            stored: view.count(REVOCATIONS),
            ..Self::new(all.filter_map(|object| stored::spec(object)).collect())
        }
    }

    pub fn new(all: Vec<Revocation>) -> Self {
        let mut list = Self::default();
        for (index, revocation) in all.iter().enumerate() {
            list.targets.insert(revocation.target.clone(), index);
            let keys = revocation.keys.iter();
            list.keys.extend(keys.map(|key| (key.clone(), index)));
        }
        Self { all, ..list }
    }

    pub fn find(&self, certificate: &Issued) -> Option<&Revocation> {
        if self.all.is_empty() {
            return None;
        }
        let name = if certificate.is_server {
            Target::Server(certificate.name.clone())
        } else {
            Target::User(certificate.name.clone())
        };
        let candidates = [
            self.of_key(&certificate.key),
            self.of_target(&Target::Serial(certificate.serial.clone())),
            self.of_target(&name),
        ];
        let mut candidates = candidates.into_iter().flatten();
        candidates.find(|revocation| revocation.covers(certificate))
    }

    pub fn of_target(&self, target: &Target) -> Option<&Revocation> {
        self.all.get(*self.targets.get(target)?)
    }

    pub fn of_key(&self, key: &str) -> Option<&Revocation> {
        self.all.get(*self.keys.get(key)?)
    }

    /// The time for a new certificate. Clients check it by their wall clocks, which the log's clock may be ahead of. Whatever the clocks
    /// say, it counts as issued after the revocations of this list.
    pub fn time_of_issue(&self, replica: &Replica) -> Now {
        let ms = replica.now().ms().min(wall_ms(replica));
        Now {
            unix_s: ms / 1_000,
            issued_ms: ms.max(self.after_ms()),
        }
    }

    /// The time for a new revocation, which must cover all that [`Self::time_of_issue`] has given.
    pub fn time_of_revocation(&self, replica: &Replica) -> i64 {
        let ms = replica.now().ms().max(wall_ms(replica));
        ms.max(self.after_ms())
    }

    fn after_ms(&self) -> i64 {
        self.all.last().map_or(0, |last| last.at_ms + 1)
    }

    /// Revocations are numbered, so one that was planned without knowing another is rejected.
    pub fn append(&self, revocation: &Revocation) -> Result<Draft, String> {
        if self.stored >= REVOCATIONS_MAX {
            return Err(format!(
                "the cluster already has {REVOCATIONS_MAX} revocations"
            ));
        }
        let key = Key::new(REVOCATIONS, "", format!("{:08}", self.stored + 1));
        let change = stored::put(key.clone(), "Revocation", revocation);
        let is = Expected::Absent;
        let expectations = vec![Expectation { key, is }];
        Ok(Draft::objects(Intent::Create, expectations, vec![change]))
    }
}

fn wall_ms(replica: &Replica) -> i64 {
    replica.seams().clock.wall_ms() as i64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_revocation_covers_a_name_until_its_time_and_a_serial_or_key_for_ever() {
        let revocation = |target, keys: &[&str], at_ms| Revocation {
            target,
            keys: keys.iter().map(ToString::to_string).collect(),
            at_ms,
            by: String::new(),
            reason: String::new(),
        };
        let list = RevocationList::new(vec![
            revocation(Target::User("ann".into()), &[], 10),
            revocation(Target::User("ann".into()), &[], 20),
            revocation(Target::Server("one".into()), &["stolen"], 30),
            revocation(Target::Serial("ab".into()), &[], 40),
            revocation(Target::RemovedServer("two".into()), &["old"], 50),
        ]);
        // Name, whether a server's, serial, key, time of issue; the time of the revocation that covers it.
        for (name, is_server, serial, key, issued_ms, expected) in [
            ("ann", false, "1", "k", 15, Some(20)),
            ("ann", false, "1", "k", 20, Some(20)),
            ("ann", false, "1", "k", 21, None),
            ("ann", true, "1", "k", 15, None),
            ("one", false, "1", "k", 15, None),
            ("one", true, "1", "k", 15, Some(30)),
            ("one", true, "1", "k", 99, None),
            ("one", true, "1", "stolen", 99, Some(30)),
            ("bob", false, "ab", "k", 99, Some(40)),
            ("two", true, "1", "old", 15, Some(50)),
            ("two", true, "1", "new", 15, None),
        ] {
            let certificate = Issued {
                name: name.to_owned(),
                is_server,
                serial: serial.to_owned(),
                key: key.to_owned(),
                issued_ms,
                ends_s: 0,
                hosts: Default::default(),
            };
            let found = list.find(&certificate).map(|found| found.at_ms);
            assert_eq!(found, expected, "{certificate:?}");
        }
        let kinds = list
            .all
            .iter()
            .map(|it| raft::RejectionKind::from_wire(&it.message()));
        let stops_for_good = kinds.map(|kind| kind == raft::RejectionKind::Removed);
        assert!(stops_for_good.eq([false, false, false, false, true]));
    }
}

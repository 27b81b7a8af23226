//! Counts accesses until their records are due. The first is due at once, and its repeats after ever longer intervals.

use super::{Sender, record_key};
use eventstore::{Actor, Key, Time};
use protocol::{AccessRecord, AccessVerb, Refusal};
use sha2::{Digest, Sha256};
use shares::{Pool, Share};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::Instant;
use types::access::User;

/// Distinct accesses that are remembered, shared between users. Further ones count towards a gap.
const MAX_ENTRIES: usize = 30_000;
const FIRST_INTERVAL: Duration = Duration::from_secs(5);
const GROWTH: u32 = 4;
/// An access is forgotten once an interval of this length has had no repeat.
const MAX_INTERVAL: Duration = Duration::from_hours(1);
const OVERFLOW: &str = "there were too many distinct accesses";
const MAX_DETAIL_BYTES: usize = 1_024;

/// A digest of all that tells two accesses apart.
type Id = [u8; 32];

pub(super) struct Tally {
    entries: BTreeMap<Id, Entry>,
    due: BTreeSet<(Instant, Id)>,
    pool: Pool,
    server: String,
}

struct Entry {
    unwritten: Unwritten,
    interval: Duration,
    _share: Share,
}

/// One access. Its repeats are equal, apart from the client and its port.
#[derive(Clone)]
pub(super) struct Counted {
    pub sender: Sender,
    /// The record is filed under each of these.
    pub keys: Vec<Key>,
    pub refusal: Option<Refusal>,
    verb: AccessVerb,
    detail: String,
}

#[derive(Clone)]
pub(super) struct Unwritten {
    pub access: Counted,
    count: u64,
    first: Time,
    last: Time,
}

impl Counted {
    pub fn new(sender: Sender, verb: AccessVerb, object: &Key, detail: &str) -> Self {
        Self {
            sender,
            keys: vec![record_key(&verb, object)],
            refusal: None,
            verb,
            detail: detail[..detail.floor_char_boundary(MAX_DETAIL_BYTES)].to_owned(),
        }
    }

    fn gap(server: &str, detail: &str) -> Self {
        let actor = Actor::Server {
            name: server.into(),
        };
        let nothing = Key::new("", "", "");
        Self::new(Sender::new(actor, None), AccessVerb::Gap, &nothing, detail)
    }

    fn id(&self) -> Id {
        let actor = &self.sender.actor;
        let host = match actor {
            Actor::User { address, .. } => address.rsplit_once(':').map(|(host, _)| host),
            _ => None,
        };
        let sender = (
            actor.name(),
            actor.impersonator(),
            host,
            &self.sender.credential,
        );
        let access = (&self.keys, &self.detail, &self.refusal);
        Sha256::digest(eventstore::encode(&(sender, access))).into()
    }
}

impl Unwritten {
    /// For an unknown number of lost records.
    pub fn gap(server: &str, detail: &str, now: Time) -> Self {
        Self {
            access: Counted::gap(server, detail),
            count: 0,
            first: now,
            last: now,
        }
    }

    pub fn first(&self) -> Time {
        self.first
    }

    pub fn record(&self, server: &str) -> AccessRecord {
        AccessRecord {
            verb: self.access.verb.clone(),
            detail: self.access.detail.clone(),
            count: self.count,
            first: self.first.milli(),
            last: self.last.milli(),
            server: server.to_owned(),
            refusal: self.access.refusal.clone(),
        }
    }
}

impl Tally {
    pub fn new(server: &str) -> Self {
        Self {
            entries: BTreeMap::new(),
            due: BTreeSet::new(),
            pool: Pool::new(MAX_ENTRIES),
            server: server.to_owned(),
        }
    }

    pub fn count(&mut self, access: Counted, time: Time, now: Instant) {
        let id = access.id();
        if let Some(Entry { unwritten, .. }) = self.entries.get_mut(&id) {
            if unwritten.count == 0 {
                unwritten.first = time;
            }
            unwritten.last = time;
            unwritten.count += 1;
            return;
        }

        let user = User {
            name: access.sender.actor.name().to_string(),
            ..User::default()
        };
        let share = match access.verb {
            AccessVerb::Gap => Some(self.pool.empty_share("")),
            _ => self.pool.try_take(user.share_holder(), 1),
        };
        let Some(share) = share else {
            return self.count(Counted::gap(&self.server, OVERFLOW), time, now);
        };

        let entry = Entry {
            unwritten: Unwritten {
                access,
                count: 1,
                first: time,
                last: time,
            },
            interval: Duration::ZERO,
            _share: share,
        };
        self.entries.insert(id, entry);
        self.due.insert((now, id));
    }

    pub fn has_due(&self, now: Instant) -> bool {
        self.due.first().is_some_and(|(at, _)| *at <= now)
    }

    /// At most `limit` of the records that are due.
    pub fn take_due(&mut self, now: Instant, limit: usize) -> Vec<Unwritten> {
        let mut taken = Vec::new();
        while taken.len() < limit && self.has_due(now) {
            let Some((id, mut entry)) = self
                .due
                .pop_first()
                .and_then(|(_, id)| self.entries.remove_entry(&id))
            else {
                continue;
            };
            let record = entry.take();
            if record.is_some() || entry.interval < MAX_INTERVAL {
                entry.interval = (entry.interval * GROWTH).clamp(FIRST_INTERVAL, MAX_INTERVAL);
                self.due.insert((now + entry.interval, id));
                self.entries.insert(id, entry);
            }
            taken.extend(record);
        }
        taken
    }

    /// The time of the oldest access that has been counted and not taken.
    pub fn oldest(&self) -> Option<Time> {
        let waiting = self.entries.values().map(|entry| &entry.unwritten);
        waiting
            .filter(|it| it.count > 0)
            .map(Unwritten::first)
            .min()
    }

    /// Whether or not they are due.
    pub fn take_all(&mut self) -> Vec<Unwritten> {
        self.entries.values_mut().filter_map(Entry::take).collect()
    }
}

impl Entry {
    fn take(&mut self) -> Option<Unwritten> {
        let taken = (self.unwritten.count > 0).then(|| self.unwritten.clone());
        self.unwritten.count = 0;
        taken
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(tally: &mut Tally, user: &str, name: &str, now: Instant) {
        read_as(tally, super::super::user(user, None), name, now);
    }

    fn read_as(tally: &mut Tally, sender: Sender, name: &str, now: Instant) {
        let secret = Key::new("secrets", "shop", name);
        let access = Counted::new(sender, AccessVerb::Read, &secret, "get");
        tally.count(access, Time::from_s(1), now);
    }

    #[test]
    fn repeats_are_counted_for_each_credential() {
        let (mut tally, now) = (Tally::new("s"), Instant::now());
        for credential in ["JTI=a", "JTI=b", "JTI=a"] {
            let sender = super::super::user("ann", Some(credential));
            read_as(&mut tally, sender, "db", now);
        }

        let records = tally.take_all().into_iter();
        let counts = BTreeMap::from_iter(
            records.map(|it| (it.access.sender.credential.unwrap().to_string(), it.count)),
        );
        let expected = [("JTI=a".to_owned(), 2), ("JTI=b".to_owned(), 1)];
        assert_eq!(counts, BTreeMap::from(expected));
    }

    #[test]
    fn a_read_each_second_for_an_hour_takes_seven_records_and_is_then_forgotten() {
        let (mut tally, start, mut counts) = (Tally::new("s"), Instant::now(), Vec::new());
        for second in 0..3 * 3_600 {
            let now = start + Duration::from_secs(second);
            if second < 3_600 {
                read(&mut tally, "ann", "db", now);
            }
            counts.extend(tally.take_due(now, 10).iter().map(|record| record.count));
        }
        assert_eq!(counts, [1, 5, 20, 80, 320, 1_280, 1_894]);
        assert!(tally.entries.is_empty() && tally.due.is_empty());
    }

    #[test]
    fn a_flood_leaves_a_counted_gap_and_room_for_other_users() {
        let (mut tally, now) = (Tally::new("s"), Instant::now());
        (0..=MAX_ENTRIES).for_each(|number| read(&mut tally, "flood", &number.to_string(), now));
        read(&mut tally, "ann", "db", now);
        let records = tally.take_all();
        assert_eq!(
            records
                .iter()
                .map(|record| record.count as usize)
                .sum::<usize>(),
            MAX_ENTRIES + 2
        );
        assert_eq!(
            records
                .iter()
                .filter(|record| record.access.verb == AccessVerb::Gap)
                .count(),
            1
        );
        assert!(
            records
                .iter()
                .any(|record| record.access.keys[0].name == "read secrets db")
        );
    }
}

//! Counts accesses until their records are due. The first is due at once, and its repeats after ever longer intervals.

use eventstore::{Actor, Key, Time};
use protocol::{AccessRecord, AccessVerb};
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
const MAX_INTERVAL: Duration = Duration::from_secs(3_600);
const OVERFLOW: &str = "there were too many distinct accesses";

/// A digest of the user, the host, the record's key and the detail.
type Id = [u8; 32];

pub(super) struct Tally {
    entries: BTreeMap<Id, Entry>,
    due: BTreeSet<(Instant, Id)>,
    pool: Pool,
    server: Actor,
}

struct Entry {
    unwritten: Unwritten,
    interval: Duration,
    _share: Share,
}

#[derive(Clone)]
pub(super) struct Unwritten {
    pub actor: Actor,
    pub key: Key,
    verb: AccessVerb,
    detail: String,
    count: u64,
    times: [Time; 2],
}

impl Unwritten {
    /// For an unknown number of lost records.
    pub fn gap(server: &str, detail: &str, now: Time) -> Self {
        let (actor, key) = (
            Actor::Server {
                name: server.into(),
            },
            super::record_key(&AccessVerb::Gap, &Key::new("", "", "")),
        );
        Self {
            actor,
            key,
            verb: AccessVerb::Gap,
            detail: detail.to_owned(),
            count: 0,
            times: [now; 2],
        }
    }

    pub fn first(&self) -> Time {
        self.times[0]
    }

    pub fn record(&self, server: &str) -> AccessRecord {
        let [first, last] = self.times.map(Time::milli);
        AccessRecord {
            verb: self.verb.clone(),
            detail: self.detail.clone(),
            count: self.count,
            first,
            last,
            server: server.to_owned(),
        }
    }
}

impl Tally {
    pub fn new(server: &str) -> Self {
        Self {
            entries: BTreeMap::new(),
            due: BTreeSet::new(),
            pool: Pool::new(MAX_ENTRIES),
            server: Actor::Server {
                name: server.into(),
            },
        }
    }

    pub fn count(
        &mut self,
        actor: &Actor,
        verb: AccessVerb,
        object: &Key,
        detail: &str,
        (time, now): (Time, Instant),
    ) {
        let key = super::record_key(&verb, object);
        let (name, impersonator, host) = match actor {
            Actor::User {
                user,
                impersonator,
                address,
                ..
            } => (
                user.as_str(),
                impersonator.as_deref(),
                address.rsplit_once(':').map(|(host, _)| host),
            ),
            _ => ("", None, None),
        };
        let id: Id = <sha2::Sha256 as sha2::Digest>::digest(eventstore::encode(&(
            name,
            impersonator,
            host,
            &key,
            detail,
        )))
        .into();
        if let Some(Entry { unwritten, .. }) = self.entries.get_mut(&id) {
            unwritten.times = [
                if unwritten.count == 0 {
                    time
                } else {
                    unwritten.times[0]
                },
                time,
            ];
            unwritten.count += 1;
            return;
        }
        let user = User {
            name: name.to_owned(),
            impersonator: impersonator.map(str::to_owned),
            ..User::default()
        };
        let share = match verb {
            AccessVerb::Gap => Some(self.pool.empty_share("")),
            _ => self.pool.try_take(user.share_holder(), 1),
        };
        let Some(share) = share else {
            return self.count(
                &self.server.clone(),
                AccessVerb::Gap,
                &Key::new("", "", ""),
                OVERFLOW,
                (time, now),
            );
        };
        let unwritten = Unwritten {
            actor: actor.clone(),
            key,
            verb,
            detail: detail.to_owned(),
            count: 1,
            times: [time; 2],
        };
        self.entries.insert(
            id,
            Entry {
                unwritten,
                interval: Duration::ZERO,
                _share: share,
            },
        );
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
        tally.count(
            &super::super::user(user),
            AccessVerb::Read,
            &Key::new("secrets", "shop", name),
            "get",
            (Time::from_s(1), now),
        );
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
                .filter(|record| record.verb == AccessVerb::Gap)
                .count(),
            1
        );
        assert!(
            records
                .iter()
                .any(|record| record.key.name == "read secrets db")
        );
    }
}

//! The stored record of the periods in which each server has recorded accesses, and what follows from it for a search.

use std::collections::BTreeSet;

use eventstore::{Hidden, Key, Time, View};
use replica::membership::stored;
use serde::{Deserialize, Serialize};

const RESOURCE: &str = Hidden::Coverage.name();
/// A running server renews its record this often.
pub(crate) const RENEWAL_MS: i64 = 3_600_000;
/// A search looks this far past its end for records that were written late.
pub const MAX_DELAY_MS: i64 = 24 * 3_600_000;
/// Beyond this, the two oldest become one.
const MAX_GAPS: usize = 100;

/// Written by the first server that records its coverage, and once more when the level rises. A stored format.
#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct ClusterCoverage {
    /// None if the cluster has had such records from its creation.
    pub unknown_before: Option<Time>,
    /// None below level 10.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub credentials: Option<Beginning>,
}

/// From when something has been recorded. A stored format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Beginning {
    /// None for the cluster's creation.
    pub time: Option<Time>,
}

/// A stored format.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct ServerCoverage {
    pub server: String,
    /// Its last process ran with `--no-access-history`.
    pub is_off: bool,
    /// When that process began.
    pub started: Time,
    /// Every earlier access is in the log, or in one of `gaps`.
    pub complete_until: Time,
    pub renewed: Time,
    pub gaps: Vec<AccessGap>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct AccessGap {
    pub from: Time,
    pub to: Time,
    /// Otherwise some records were lost.
    pub is_off: bool,
}

/// How a server's process has begun.
#[derive(Clone, Copy)]
pub(crate) struct Start {
    pub time: Time,
    pub is_off: bool,
    /// The process before it had not written all its records.
    pub follows_crash: bool,
}

pub struct AccessQuestion {
    /// None for the beginning of history.
    pub from: Option<Time>,
    pub to: Time,
    /// The members that have just written all their records.
    pub flushed: BTreeSet<String>,
    pub members: BTreeSet<String>,
}

/// What the servers have recorded.
#[derive(Debug, Default)]
pub struct Recorded {
    /// None below level 9.
    pub accesses: Option<Beginning>,
    /// Of the credentials' ids, and of all sorts of refusal. None below level 10.
    pub credentials: Option<Beginning>,
    /// Those that overlap the question, each with its server.
    pub gaps: Vec<(String, AccessGap)>,
}

impl ClusterCoverage {
    pub fn key() -> Key {
        Key::new(RESOURCE, "", "cluster")
    }

    pub fn of(view: &View) -> Option<Self> {
        stored::spec(view.get(&Self::key())?)
    }
}

impl ServerCoverage {
    pub fn key(server: &str) -> Key {
        Key::new(RESOURCE, "", format!("server-{server}"))
    }

    /// The record of a new process.
    pub fn after(previous: Option<Self>, server: &str, start: Start) -> Self {
        let mut record = previous.clone().unwrap_or_default();
        if let Some(previous) = previous.filter(|it| it.is_off || start.follows_crash) {
            record.add_gap(AccessGap {
                from: previous.complete_until,
                to: start.time,
                is_off: previous.is_off,
            });
        }
        Self {
            server: server.to_owned(),
            is_off: start.is_off,
            started: start.time,
            complete_until: start.time,
            renewed: start.time,
            gaps: record.gaps,
        }
    }

    /// `unwritten` is the time of the oldest access that is not in the log yet.
    pub fn renew(&mut self, now: Time, unwritten: Option<Time>) {
        if !self.is_off && now.since_ms(self.complete_until) > MAX_DELAY_MS {
            self.add_gap(AccessGap {
                from: self.complete_until,
                to: now,
                is_off: false,
            });
        }
        self.advance(now, unwritten);
    }

    /// Like `renew`, for the first record of a process, which may have run for long at an earlier level.
    pub fn advance(&mut self, now: Time, unwritten: Option<Time>) {
        self.renewed = now;
        if !self.is_off {
            self.complete_until = unwritten.map_or(now, |oldest| oldest.min(now));
        }
    }

    fn add_gap(&mut self, gap: AccessGap) {
        match self.gaps.last_mut() {
            Some(last) if last.is_off == gap.is_off && gap.from <= last.to => {
                last.to = last.to.max(gap.to);
            }
            _ => self.gaps.push(gap),
        }
        if self.gaps.len() > MAX_GAPS {
            let oldest = self.gaps.remove(0);
            self.gaps[0].from = oldest.from;
            self.gaps[0].is_off = false;
        }
    }

    /// The time since `complete_until`, unless the server has just written it out.
    fn open_gap(&self, question: &AccessQuestion) -> Option<AccessGap> {
        let to = if !question.members.contains(&self.server) {
            // It stopped, or was removed, before its next renewal.
            self.renewed.plus_ms(RENEWAL_MS)
        } else if !self.is_off && question.flushed.contains(&self.server) {
            return None;
        } else {
            question.to.max(self.complete_until)
        };
        Some(AccessGap {
            from: self.complete_until,
            to,
            is_off: self.is_off,
        })
    }
}

pub fn recorded(view: &View, question: &AccessQuestion) -> Recorded {
    let servers = view.list(RESOURCE, None);
    let servers = servers.filter(|object| object.key != ClusterCoverage::key());
    let servers = Vec::from_iter(servers.filter_map(|object| stored::spec(object)));

    let cluster = ClusterCoverage::of(view);
    Recorded {
        accesses: cluster.as_ref().map(|it| Beginning {
            time: it.unknown_before,
        }),
        credentials: cluster.and_then(|it| it.credentials),
        gaps: overlapping(&servers, question),
    }
}

fn overlapping(servers: &[ServerCoverage], question: &AccessQuestion) -> Vec<(String, AccessGap)> {
    let mut found = Vec::new();
    for record in servers {
        for gap in record.gaps.iter().copied().chain(record.open_gap(question)) {
            if gap.from <= question.to && question.from <= Some(gap.to) {
                found.push((record.server.clone(), gap));
            }
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_S: i64 = 3_600;

    /// Each step is a second and one of `on`, `off`, `crashed` (a start after a crash) and `renew`.
    fn record_after(steps: &[(i64, &str)]) -> ServerCoverage {
        let mut record: Option<ServerCoverage> = None;
        for (second, step) in steps {
            let start = Start {
                time: Time::from_s(*second),
                is_off: *step == "off",
                follows_crash: *step == "crashed",
            };
            match (*step, &mut record) {
                ("renew", Some(record)) => record.renew(start.time, None),
                _ => record = Some(ServerCoverage::after(record, "a", start)),
            }
        }
        record.unwrap()
    }

    fn question(from: i64, to: i64, state: &str) -> AccessQuestion {
        let named = |is_named: bool| BTreeSet::from_iter(is_named.then(|| "a".to_owned()));
        AccessQuestion {
            from: Some(Time::from_s(from)),
            to: Time::from_s(to),
            flushed: named(state == "up"),
            members: named(state != "removed"),
        }
    }

    #[test]
    fn a_search_lacks_only_the_periods_that_were_not_recorded_whole() {
        let off_for_a_while = [(10, "on"), (20, "off"), (25, "off"), (30, "on")];
        let crash = [(10, "on"), (20, "renew"), (30, "crashed")];
        // The steps, the searched period, the server's state, and the numbers of lost and of turned-off periods.
        for (steps, from, to, state, expected) in [
            (&[(10, "on"), (20, "on")][..], 0, 99, "up", (0, 0)),
            (&off_for_a_while, 0, 19, "up", (0, 0)),
            (&off_for_a_while, 0, 99, "up", (0, 1)),
            (&off_for_a_while, 31, 99, "up", (0, 0)),
            (&[(10, "off"), (20, "renew")], 12, 15, "up", (0, 1)),
            (&[(10, "off")], 0, 9, "up", (0, 0)),
            (&crash, 0, 19, "up", (0, 0)),
            (&crash, 25, 26, "up", (1, 0)),
            (&crash, 31, 99, "up", (0, 0)),
            (&crash, 31, 99, "down", (1, 0)),
            (&crash, 0, 19, "down", (0, 0)),
            (&crash, 31, 99, "removed", (1, 0)),
            (&crash, 2 * HOUR_S, 3 * HOUR_S, "removed", (0, 0)),
            (&[(10, "on"), (25 * HOUR_S, "renew")], 50, 60, "up", (1, 0)),
        ] {
            let gaps = overlapping(&[record_after(steps)], &question(from, to, state));
            let turned_off = gaps.iter().filter(|(_, gap)| gap.is_off).count();
            let counts = (gaps.len() - turned_off, turned_off);
            assert_eq!(counts, expected, "{steps:?} {from}..{to} {state}");
        }
    }

    #[test]
    fn merged_gaps_still_cover_the_oldest() {
        let crashes =
            (1..=MAX_GAPS as i64 + 5).flat_map(|n| [(10 * n, "on"), (10 * n + 1, "crashed")]);
        let record = record_after(&Vec::from_iter(crashes));
        assert_eq!(record.gaps.len(), MAX_GAPS);
        assert_eq!(record.gaps[0].from, Time::from_s(10));
    }
}

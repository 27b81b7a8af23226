//! What history has been told about the servers, and the next event that it lacks. Pure.

use eventstore::Time;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// Of elections, and of each member, in one period.
const MAX_EVENTS: u32 = 6;
/// `why` looks back as far, so that it finds a limit that was in force when an outage began.
const PERIOD_MS: i64 = diagnosis::server_events::BEFORE_MS;
/// An event this soon after a limit has ended may be one that the limit held back.
const LATE_MS: i64 = 60_000;

/// The `spec` of the hidden object. The limits are stored, so that they hold across leaders.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(super) struct Record {
    /// Of the last leader that was recorded.
    term: u64,
    elections: Limit,
    /// By id, the members that have had an event.
    members: BTreeMap<u64, MemberRecord>,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct MemberRecord {
    is_unreachable: bool,
    limit: Limit,
}

/// The events of one subject in the period that began with the first of them.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Limit {
    start: Time,
    events: u32,
}

/// What the leader sees now.
pub(super) struct Observation {
    /// None if this leader needs no event.
    pub leader: Option<Leader>,
    pub members: Vec<Member>,
}

pub(super) struct Leader {
    pub name: String,
    pub term: u64,
}

pub(super) struct Member {
    pub id: u64,
    pub name: String,
    pub contact: Contact,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Contact {
    Answers,
    /// Silent for too short a time to tell.
    Unknown,
    Lost,
}

impl Limit {
    /// Counts an event, and returns what its text must add about the limit. None if the event is over the limit.
    fn count(&mut self, now: Time) -> Option<String> {
        let elapsed_ms = now.since_ms(self.start);
        let is_reached = self.events >= MAX_EVENTS;
        if self.events == 0 || !(0..PERIOD_MS).contains(&elapsed_ms) {
            *self = Self {
                start: now,
                events: 1,
            };
            if is_reached && elapsed_ms < PERIOD_MS + LATE_MS {
                return Some("; it may have happened earlier, during the limit".to_owned());
            }
            return Some(String::new());
        }
        if is_reached {
            return None;
        }

        self.events += 1;
        if self.events < MAX_EVENTS {
            return Some(String::new());
        }
        let end = self.start.plus_ms(PERIOD_MS).milli();
        Some(format!(
            "; limit of {MAX_EVENTS} events reached, so further ones are not recorded until {end}"
        ))
    }
}

impl Record {
    /// Takes in the first difference that is within its limit, and returns the text of its event.
    pub(super) fn advance(&mut self, seen: &Observation, now: Time) -> Option<String> {
        self.members
            .retain(|id, _| seen.members.iter().any(|it| it.id == *id));

        let leader = seen.leader.as_ref();
        let election = leader.and_then(|it| self.take_leader(it, now));
        election.or_else(|| seen.members.iter().find_map(|it| self.take_member(it, now)))
    }

    fn take_leader(&mut self, leader: &Leader, now: Time) -> Option<String> {
        if self.term == leader.term {
            return None;
        }

        let note = self.elections.count(now)?;
        self.term = leader.term;
        let term = raft::term_number(leader.term);
        Some(format!("new leader: {}, in term {term}{note}", leader.name))
    }

    fn take_member(&mut self, member: &Member, now: Time) -> Option<String> {
        let mut record = self.members.get(&member.id).copied().unwrap_or_default();
        let state = match member.contact {
            Contact::Lost if !record.is_unreachable => "unreachable",
            Contact::Answers if record.is_unreachable => "reachable again",
            Contact::Lost | Contact::Answers | Contact::Unknown => return None,
        };

        let note = record.limit.count(now)?;
        record.is_unreachable = member.contact == Contact::Lost;
        self.members.insert(member.id, record);
        Some(format!("server {state}: {}{note}", member.name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `1@4 2- 3?`: server 1 leads in term 4, 2 is lost, and 3 has only just fallen silent.
    fn observation(text: &str) -> Observation {
        let name = |word: &str| format!("s{}", &word[..1]);
        let leader = text.split(' ').find_map(|word| {
            Some(Leader {
                name: name(word),
                term: word.split_once('@')?.1.parse().unwrap(),
            })
        });
        let member = |word: &str| Member {
            id: word[..1].parse().unwrap(),
            name: name(word),
            contact: match &word[1..] {
                "-" => Contact::Lost,
                "?" => Contact::Unknown,
                _ => Contact::Answers,
            },
        };
        Observation {
            leader,
            members: text.split(' ').map(member).collect(),
        }
    }

    /// A row has the second, the observation and its events. The record is stored and read again after each event.
    fn check(rows: &[(i64, &str, &[&str])]) -> Record {
        let mut record = Record::default();
        for (second, seen, expected) in rows {
            let (mut events, now) = (Vec::new(), Time::from_s(*second));
            while let Some(text) = record.advance(&observation(seen), now) {
                record = serde_json::from_value(serde_json::json!(record)).unwrap();
                events.push(text);
            }
            assert_eq!(events, *expected, "{second}: {seen}");
        }
        record
    }

    #[test]
    fn each_change_has_one_event() {
        let record = check(&[
            (0, "1 2 3", &[]),
            (1, "1 2 3?", &[]),
            (2, "1? 2@2 3", &["new leader: s2, in term 2"]),
            (7, "1- 2@2 3", &["server unreachable: s1"]),
            (8, "1- 2@2 3", &[]),
            (9, "1? 2 3@3", &["new leader: s3, in term 3"]),
            (14, "1- 2 3@3", &[]),
            (
                15,
                "1 2- 3@4",
                &[
                    "new leader: s3, in term 4",
                    "server reachable again: s1",
                    "server unreachable: s2",
                ],
            ),
            (9_000, "1 3@4", &[]),
        ]);
        assert_eq!(Vec::from_iter(record.members.into_keys()), [1]);
    }

    #[test]
    fn a_flapping_server_meets_its_own_limit_and_is_caught_up_afterwards() {
        let (gone, back) = ("server unreachable: s2", "server reachable again: s2");
        let limit = format!(
            "{back}; limit of 6 events reached, so further ones are not recorded until 1970-01-01T00:10:10.000Z"
        );
        let late = format!("{gone}; it may have happened earlier, during the limit");
        check(&[
            (10, "1 2- 3", &[gone]),
            (20, "1 2 3", &[back]),
            (30, "1 2- 3", &[gone]),
            (40, "1 2 3", &[back]),
            (50, "1 2- 3", &[gone]),
            (60, "1 2 3", &[limit.as_str()]),
            (70, "1 2- 3", &[]),
            (80, "1 2 3-", &["server unreachable: s3"]),
            (609, "1@2 2- 3-", &["new leader: s1, in term 2"]),
            (610, "1@2 2- 3-", &[late.as_str()]),
            (620, "1@2 2 3-", &[back]),
        ]);
    }

    #[test]
    fn repeated_elections_are_limited_across_leaders() {
        let mut record = Record::default();
        let mut elect = |term: i64, second: i64| {
            let seen = observation(&format!("{}@{term}", term % 3 + 1));
            record.advance(&seen, Time::from_s(second))
        };

        let events = Vec::from_iter((1..100).filter_map(|term| elect(term, term)));
        assert_eq!(events.len(), 6);
        assert!(events[5].starts_with("new leader: s1, in term 6; limit of 6 events reached"));
        assert_eq!(elect(100, 9_000).unwrap(), "new leader: s2, in term 100");
    }
}

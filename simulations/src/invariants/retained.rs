//! No horizon passes a hold, or history that the retention still covers. Ages are measured in true time, so a server that believes a wrong
//! clock is caught.

use super::Violation;
use eventstore::{
    Envelope, Event, EventKind, Retain, RetentionPolicy, Text, Time, VERSION_RETENTION,
};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

const INVARIANT: &str = "history is kept for its retention";
/// The log's clock may run fast by 1 %.
const MIN_AGE_PERCENT: u32 = 99;
/// How long an entry may wait between its stamp and the log, behind a stalled disk.
const APPEND_DELAY: Duration = Duration::from_secs(5);
/// How long a horizon that was computed under one policy may be in flight when the next is set.
const IN_FLIGHT: Duration = Duration::from_secs(15);
/// After a stop of all servers, only their wall clocks tell how long it was. They are believed up to this bound.
const COUNTED_STOP: Duration = Duration::from_secs(600);

pub struct Retained {
    /// The servers' `--history-retention`, which replaces the policy's `all` if it is given.
    flag: Retain,
    policy: RetentionPolicy,
    /// The earlier policies, and when each was replaced: when that event was read, and its stamp.
    replaced: Vec<(RetentionPolicy, Instant, Time)>,
    holds: BTreeMap<Text, u64>,
    /// For the first revision of each event, the index of its entry.
    indexes: BTreeMap<u64, u64>,
    /// For a log index, the last time at which no server's log had reached it.
    absent_at: BTreeMap<u64, Instant>,
    /// The last event's term and time, and when it was read.
    last: Option<(u64, Time, Instant)>,
    /// For the first revision of a term, how much more time the log's clock has counted before it than has passed.
    overcounted: BTreeMap<u64, Duration>,
    /// Earlier levels of the log believe any wall clock.
    guards_ages: bool,
}

impl Retained {
    pub fn new(flag: Retain) -> Self {
        Self {
            flag,
            policy: RetentionPolicy::default(),
            replaced: Vec::new(),
            holds: BTreeMap::new(),
            indexes: BTreeMap::new(),
            absent_at: BTreeMap::new(),
            last: None,
            overcounted: BTreeMap::new(),
            guards_ages: false,
        }
    }

    /// Notes the highest index that any server's log has had so far.
    pub fn observe_log(&mut self, last_index: u64) {
        self.absent_at.insert(last_index + 1, Instant::now());
    }

    pub fn event(&mut self, event: &Event) -> Result<(), Violation> {
        let envelope = &event.envelope;
        self.indexes.insert(envelope.first, envelope.position.index);
        self.note_stop(envelope);
        match &envelope.happened {
            EventKind::Bootstrapped { level, .. } | EventKind::VersionRaised { level } => {
                self.guards_ages = *level >= VERSION_RETENTION;
            }
            EventKind::RetentionSet(policy) => {
                let replaced = std::mem::replace(&mut self.policy, policy.clone());
                self.replaced
                    .push((replaced, Instant::now(), envelope.time));
            }
            EventKind::Held { name, revision } => drop(self.holds.insert(name.clone(), *revision)),
            EventKind::Released { name, .. } => drop(self.holds.remove(name)),
            EventKind::Pruned(horizons) => {
                let all = |policy: &RetentionPolicy| match self.flag {
                    Retain::Forever => policy.all,
                    flag => flag,
                };
                self.check("all resources", horizons.all, envelope, all)?;
                for (resource, horizon) in &horizons.resources {
                    let own = |policy: &RetentionPolicy| policy.resources.get(resource).copied();
                    self.check(resource, *horizon, envelope, |it| {
                        own(it).unwrap_or(all(it))
                    })?;
                }
            }
            EventKind::RenewalsExpired { before } => {
                self.check("renewals", *before, envelope, |policy| policy.renewals)?;
            }
            _ => {}
        }
        Ok(())
    }

    /// Notes a jump of the log's clock that a new leader is allowed to make.
    fn note_stop(&mut self, envelope: &Envelope) {
        let current = (envelope.position.term, envelope.time, Instant::now());
        let Some((term, time, read_at)) = self.last.replace(current) else {
            return;
        };
        let stepped_ms = match envelope.happened {
            EventKind::ClockStepped { by_ms } => by_ms,
            _ => 0,
        };
        let counted =
            Duration::from_millis((envelope.time.since_ms(time) - stepped_ms).max(0) as u64);
        let excess = counted.saturating_sub(read_at.elapsed());
        if term != envelope.position.term && (counted <= COUNTED_STOP || !self.guards_ages) {
            self.overcounted.insert(envelope.first, excess);
        }
    }

    /// `horizon` is 0 if it did not move.
    fn check(
        &self,
        what: &str,
        horizon: u64,
        envelope: &Envelope,
        retain: impl Fn(&RetentionPolicy) -> Retain,
    ) -> Result<(), Violation> {
        let Some(pruned) = horizon.checked_sub(1) else {
            return Ok(());
        };
        let (age, newest) = (self.greatest_age(pruned), envelope.last);
        let allows = |policy: &RetentionPolicy| match retain(policy) {
            Retain::Forever => false,
            Retain::Revisions(revisions) => horizon + revisions <= newest,
            Retain::AgeS(age_s) => self.may_have_age(pruned, age_s),
        };
        // An entry that was appended in time is read late if its leader loses the majority before the commit.
        let mut recent = self.replaced.iter().filter(|(_, read_at, stamp)| {
            read_at.elapsed() <= IN_FLIGHT
                || (0..=IN_FLIGHT.as_millis() as i64).contains(&envelope.time.since_ms(*stamp))
        });
        let is_held = self.holds.values().any(|held| *held < horizon);
        if !is_held && (allows(&self.policy) || recent.any(|(policy, ..)| allows(policy))) {
            return Ok(());
        }
        let (retain, holds) = (retain(&self.policy), &self.holds);
        let detail = format!(
            "at revision {newest} the horizon of {what} moved past revision {pruned}, which is at most {age:?} old; the retention is {retain}, and the holds are {holds:?}"
        );
        Err(Violation::new(INVARIANT, detail))
    }

    /// Whether a revision may be this old.
    pub fn may_have_age(&self, revision: u64, age_s: u64) -> bool {
        self.greatest_age(revision) >= Duration::from_secs(age_s) * MIN_AGE_PERCENT / 100
    }

    /// The earliest revision that a hold keeps.
    pub fn hold(&self) -> Option<u64> {
        self.holds.values().copied().min()
    }

    /// An upper bound on the true time since a revision's entry was stamped, plus the allowed jumps.
    fn greatest_age(&self, revision: u64) -> Duration {
        let index = self.indexes.range(..=revision).next_back();
        let absent = index.and_then(|(_, index)| self.absent_at.range(..=*index).next_back());
        let jumps = self
            .overcounted
            .range(revision + 1..)
            .map(|(_, excess)| excess);
        let slack = APPEND_DELAY + jumps.sum::<Duration>();
        absent.map_or(Duration::MAX, |(_, at)| at.elapsed() + slack)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use eventstore::{Actor, Cause, Digest, Horizons, Intent, Position, ProposalId};
    use uuid::Uuid;

    fn event(revision: u64, term: u64, time_s: u64, happened: EventKind) -> Event {
        let envelope = Envelope {
            first: revision,
            last: revision,
            position: Position {
                term,
                index: revision,
            },
            slot: 0,
            time: Time::from_s(time_s as i64),
            id: ProposalId {
                uuid: Uuid::nil(),
                attempt: 0,
            },
            actor: Actor::Server { name: "one".into() },
            cause: Cause::default(),
            intent: Intent::Prune,
            happened,
        };
        Event {
            envelope,
            digest: Digest::default(),
            objects: Vec::new(),
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_replaced_policy_covers_only_a_pruning_in_flight() {
        // Rows: (seconds from the new policy to the pruning's stamp, and to its reading; valid)
        for (stamped_s, read_s, valid) in [(1, 1, true), (1, 60, true), (60, 60, false)] {
            let mut retained = Retained::new(Retain::Forever);
            for (revision, all) in [(1, Retain::Revisions(1)), (2, Retain::Forever)] {
                let set = EventKind::RetentionSet(RetentionPolicy {
                    all,
                    ..RetentionPolicy::default()
                });
                retained.event(&event(revision, 1, 0, set)).unwrap();
            }
            tokio::time::sleep(Duration::from_secs(read_s)).await;
            let pruned = EventKind::Pruned(Horizons {
                all: 2,
                resources: Vec::new(),
            });
            let result = retained.event(&event(3, 1, stamped_s, pruned));
            assert_eq!(result.is_ok(), valid, "{stamped_s} {read_s}: {result:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn ages_count_in_true_time() {
        const YEAR_S: u64 = 365 * 86_400;
        // Rows: (true seconds until the pruning, seconds by the log's clock, its term, a hold, valid with a retention of 120 s)
        for (true_s, counted_s, term, is_held, valid) in [
            (120, 120, 1, false, true),
            (120, 120, 1, true, false),
            (100, 100, 1, false, false),
            (100, 100, 2, false, false),
            (10, 300, 1, false, false),
            (10, 300, 2, false, true),
            (10, YEAR_S, 2, false, false),
        ] {
            let mut retained = Retained::new(Retain::AgeS(120));
            retained.observe_log(0);
            let second = match is_held {
                true => EventKind::Held {
                    name: "audit".into(),
                    revision: 1,
                },
                false => EventKind::Objects(Vec::new()),
            };
            let raised = EventKind::VersionRaised {
                level: VERSION_RETENTION,
            };
            retained.event(&event(1, 1, 0, raised)).unwrap();
            retained.event(&event(2, 1, 0, second)).unwrap();
            tokio::time::sleep(Duration::from_secs(true_s)).await;
            let pruned = EventKind::Pruned(Horizons {
                all: 2,
                resources: Vec::new(),
            });
            let result = retained.event(&event(3, term, counted_s, pruned));
            assert_eq!(
                result.is_ok(),
                valid,
                "{true_s} {counted_s} {term} {is_held}: {result:?}"
            );
        }
    }
}

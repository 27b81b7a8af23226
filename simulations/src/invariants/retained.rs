//! No horizon passes a hold, or history that the retention and the size bound still cover. Ages are measured in true time, so a server that believes a wrong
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
/// A server prunes to 90 % of the size bound, and may take history for twice its stored size. Its measure is also a sample.
const MIN_SIZE_PERCENT: u64 = 40;
/// The same for a resource's old versions, of which a server keeps 40 % of the bound.
const MIN_OLD_VERSIONS_PERCENT: u64 = 17;
/// An upper bound on the keys and checksums that are stored with an event, and with each of its objects.
const OVERHEAD_BYTES: usize = 150;
/// After a stop of all servers, only their wall clocks tell how long it was. They are believed up to this bound.
const COUNTED_STOP: Duration = Duration::from_secs(600);

pub struct Retained {
    /// The servers' `--history-retention`, which replaces the policy's `all` if it is given.
    flag: Retain,
    policy: RetentionPolicy,
    holds: BTreeMap<Text, u64>,
    /// For the first revision of each event, the index of its entry.
    indexes: BTreeMap<u64, u64>,
    /// For the first revision of each event, an upper bound on its stored size.
    sizes: BTreeMap<u64, u64>,
    /// For each resource, an upper bound on the size of the version that each of its changes has replaced.
    replaced: BTreeMap<Text, BTreeMap<u64, u64>>,
    /// How often a horizon has moved further than the rules allow, because of the size bound.
    pub prunings_by_size: u64,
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
            holds: BTreeMap::new(),
            indexes: BTreeMap::new(),
            sizes: BTreeMap::new(),
            replaced: BTreeMap::new(),
            prunings_by_size: 0,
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
        self.sizes.insert(envelope.first, greatest_size(event));
        for change in &event.objects {
            if let Some(before) = &change.before {
                let replaced = self
                    .replaced
                    .entry(change.key.resource.clone())
                    .or_default();
                replaced.insert(
                    change.revision,
                    (OVERHEAD_BYTES + before.bytes.len()) as u64,
                );
            }
        }
        self.note_stop(envelope);
        match &envelope.happened {
            EventKind::Bootstrapped { level, .. } | EventKind::VersionRaised { level } => {
                self.guards_ages = *level >= VERSION_RETENTION;
            }
            EventKind::RetentionSet(policy) => self.policy = policy.clone(),
            EventKind::Held { name, revision } => drop(self.holds.insert(name.clone(), *revision)),
            EventKind::Released { name, .. } => drop(self.holds.remove(name)),
            EventKind::Pruned(horizons) => {
                let all = match self.flag {
                    Retain::Forever => self.policy.all,
                    flag => flag,
                };
                match self.check("all resources", horizons.all, envelope, all) {
                    Err(_) if self.size_allows(horizons.all) => self.prunings_by_size += 1,
                    result => result?,
                }
                for (resource, horizon) in &horizons.resources {
                    let own = self.policy.resources.get(resource).copied();
                    match self.check(resource, *horizon, envelope, own.unwrap_or(all)) {
                        Err(_) if self.size_allows_own(resource, *horizon) => {
                            self.prunings_by_size += 1
                        }
                        result => result?,
                    }
                }
            }
            EventKind::RenewalsExpired { before } => {
                self.check("renewals", *before, envelope, self.policy.renewals)?;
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
        retain: Retain,
    ) -> Result<(), Violation> {
        let Some(pruned) = horizon.checked_sub(1) else {
            return Ok(());
        };
        let (age, newest) = (self.greatest_age(pruned), envelope.last);
        let is_allowed = match retain {
            Retain::Forever => false,
            Retain::Revisions(revisions) => horizon + revisions <= newest,
            Retain::AgeS(age_s) => self.may_have_age(pruned, age_s),
        };
        if is_allowed && !self.passes_hold(horizon) {
            return Ok(());
        }
        let holds = &self.holds;
        let max_bytes = self.policy.max_bytes;
        let detail = format!(
            "at revision {newest} the horizon of {what} moved past revision {pruned}, which is at most {age:?} old; the retention is {retain}, the size bound is {max_bytes:?}, and the holds are {holds:?}"
        );
        Err(Violation::new(INVARIANT, detail))
    }

    fn passes_hold(&self, horizon: u64) -> bool {
        self.hold().is_some_and(|held| held < horizon)
    }

    /// Whether the size bound may call for this horizon: enough history remains.
    fn size_allows(&self, horizon: u64) -> bool {
        let remaining: u64 = self.sizes.range(horizon..).map(|(_, bytes)| bytes).sum();
        let is_reached = |max_bytes: u64| remaining >= max_bytes * MIN_SIZE_PERCENT / 100;
        self.policy.max_bytes.is_some_and(is_reached) && !self.passes_hold(horizon)
    }

    /// The same for a resource's own horizon: enough of its old versions remain.
    fn size_allows_own(&self, resource: &str, horizon: u64) -> bool {
        let replaced = self.replaced.get(resource).into_iter();
        let remaining: u64 = replaced
            .flat_map(|sizes| sizes.range(horizon..))
            .map(|(_, bytes)| bytes)
            .sum();
        let is_reached = |max_bytes: u64| remaining >= max_bytes * MIN_OLD_VERSIONS_PERCENT / 100;
        self.policy.max_bytes.is_some_and(is_reached) && !self.passes_hold(horizon)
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

/// The size of an event that is stored without compression.
fn greatest_size(event: &Event) -> u64 {
    let objects = event.objects.iter().map(|folded| {
        let object = folded.after.as_ref().or(folded.before.as_ref());
        OVERHEAD_BYTES + object.map_or(0, |object| object.bytes.len())
    });
    let envelope = OVERHEAD_BYTES + eventstore::encode(&event.envelope).len();
    (envelope + objects.sum::<usize>()) as u64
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
    async fn only_the_present_policy_allows_a_pruning() {
        let policy = |all, max_bytes| RetentionPolicy {
            all,
            max_bytes,
            ..RetentionPolicy::default()
        };
        // Rows: (the policy that replaces a retention of one revision, valid)
        for (present, valid) in [
            (policy(Retain::Revisions(1), None), true),
            (policy(Retain::Forever, None), false),
            (policy(Retain::Forever, Some(500)), true),
            (policy(Retain::Forever, Some(5_000)), false),
        ] {
            let mut retained = Retained::new(Retain::Forever);
            let policies = [policy(Retain::Revisions(1), None), present.clone()];
            for (revision, policy) in (1..).zip(policies) {
                let set = EventKind::RetentionSet(policy);
                retained.event(&event(revision, 1, 0, set)).unwrap();
            }
            let pruned = EventKind::Pruned(Horizons {
                all: 2,
                resources: Vec::new(),
            });
            let result = retained.event(&event(3, 1, 0, pruned));
            assert_eq!(result.is_ok(), valid, "{present:?}: {result:?}");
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
            let second = if is_held {
                EventKind::Held {
                    name: "audit".into(),
                    revision: 1,
                }
            } else {
                EventKind::Objects(Vec::new())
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

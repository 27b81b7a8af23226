//! One round: the queued keys are decided over one immutable world. The controller loop proposes the result.
//!
//! A round is bounded in keys, proposals and weight, and a namespace in its share of the weight; keys that do not fit keep their position. A panic is caught for its key, because it
//! would otherwise crash each leader in turn. A round reads nothing but its arguments, so that it can be replayed.

use super::digest::Digester;
use super::fair_order::namespace_of;
use super::refusal::truncated;
use super::work_queue::WorkItem;
use crate::runtime::events::record_event_once;
use crate::runtime::{Decision, Draft, Reconciler, Reconcilers, RoundState, Waiting, WorkQueue};
use crate::world::{World, resource};
use eventstore::{DecisionRecord, Intent, Key, RoundDigest, Text, Time};
use std::collections::{BTreeMap, VecDeque};
use std::panic::{AssertUnwindSafe, catch_unwind};
use types::events::{EventSpec, Severity};

/// The logic's version, which a round's event records: another one may decide otherwise. Raise it when a decision changes.
/// `tests/scripts/DECISIONS` pins the scripts' decisions to it.
pub const LOGIC: u32 = 23;

/// Deciding a larger object counts against a round even if it writes nothing.
const LARGE_OBJECT_BYTES: usize = 32 << 10;

/// What one round may take. The first key past a limit is not decided.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    pub keys: usize,
    pub proposals: usize,
    /// The weight of the drafts, and of the large objects that were decided.
    pub bytes: usize,
    pub namespace_bytes: usize,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            keys: 10_000,
            proposals: 5_000,
            bytes: 128 << 20,
            namespace_bytes: 32 << 20,
        }
    }
}

#[derive(Clone, Debug, Default)]
pub struct RoundOutcome {
    /// Each key decided, in order, whether or not anything came of it: what replay needs.
    pub decided: Vec<(&'static str, Key)>,
    /// Of the decisions, for the round's event.
    pub digest: RoundDigest,
    /// The drafts of one decision are consecutive.
    pub drafts: Vec<Decided>,
    /// What is being waited on, by key: replaces what an earlier round said of a key in `decided`. The shell forgets those whose object is
    /// gone from the world.
    pub waiting: Vec<(&'static str, Key, Waiting)>,
    /// When the next timer is due.
    pub next_at: Option<Time>,
}

/// A draft with whose it is.
#[derive(Clone, Debug)]
pub struct Decided {
    pub reconciler: &'static str,
    pub key: Key,
    /// The revision that woke it: the proposal's cause.
    pub woken_by: u64,
    /// See `Reconciler::stops_at_refusal`.
    pub stops_at_refusal: bool,
    pub draft: Draft,
}

pub fn run_round(
    reconcilers: &Reconcilers,
    world: &World,
    queue: &mut WorkQueue,
    now: Time,
    limits: Limits,
) -> RoundOutcome {
    run_observed_round(reconcilers, world, queue, now, limits, &mut |_, _| {})
}

/// `begins` is told of each decision before it is made.
pub fn run_observed_round(
    reconcilers: &Reconcilers,
    world: &World,
    queue: &mut WorkQueue,
    now: Time,
    limits: Limits,
    begins: &mut dyn FnMut(&'static str, &Key),
) -> RoundOutcome {
    queue.begin_round(reconcilers, world, now);
    let mut outcome = RoundOutcome::default();
    let mut state = RoundState::default();
    let mut digester = Digester::default();
    let (mut bytes, mut shares, mut postponed) = (0, BTreeMap::<Text, usize>::new(), Vec::new());
    let mut taken = VecDeque::from(in_order(
        reconcilers,
        world,
        queue.take(reconcilers, world, limits.keys),
    ));
    while outcome.drafts.len() < limits.proposals && bytes < limits.bytes {
        let Some(next) = taken.pop_front() else { break };
        let Some(reconciler) = reconcilers.get(next.queue_key.0) else {
            continue;
        };
        let share = shares
            .entry(namespace_of(&next.queue_key.1).clone())
            .or_default();
        if *share >= limits.namespace_bytes && !reconciler.high_priority() {
            postponed.push(next);
            continue;
        }
        let (woken_by, (index, key)) = (next.woken_by(), next.queue_key);
        begins(reconciler.name(), &key);
        let decision = decide(reconciler, world, &key, &mut state, now);
        let weight = weight_of(&decision, world, &key);
        (bytes, *share) = (bytes + weight, *share + weight);
        let digest = digester.add(&decision);
        let record = DecisionRecord { woken_by, digest };
        outcome.digest.decisions.push(record);
        // A decision that asks for a time in the past would spin the loop.
        let requeue_at = decision.requeue_at.map(|at| at.max(now.plus_ms(1)));
        queue.decided((index, key.clone()), requeue_at, woken_by);
        outcome.decided.push((reconciler.name(), key.clone()));
        if let Some(waiting) = decision.waiting {
            outcome
                .waiting
                .push((reconciler.name(), key.clone(), waiting));
        }
        for draft in decision.drafts {
            outcome.drafts.push(Decided {
                reconciler: reconciler.name(),
                key: key.clone(),
                woken_by,
                stops_at_refusal: reconciler.stops_at_refusal(),
                draft,
            });
        }
    }
    outcome.digest.all = digester.finish();
    queue.put_back(postponed.into_iter().chain(taken));
    shares
        .keys()
        .for_each(|namespace| queue.end_turn(namespace));
    outcome.next_at = queue.next_at();
    outcome
}

/// The turns as they came, but each reconciler's own keys among themselves in the order that it wants them decided in.
fn in_order(reconcilers: &Reconcilers, world: &World, mut taken: Vec<WorkItem>) -> Vec<WorkItem> {
    for (index, reconciler) in reconcilers.iter().enumerate() {
        let places: Vec<usize> = (0..taken.len())
            .filter(|place| taken[*place].queue_key.0 == index)
            .collect();
        if places.len() < 2 {
            continue;
        }
        let mut order = places.clone();
        order.sort_by_cached_key(|place| reconciler.order(world, &taken[*place].queue_key.1));
        let mut emptied: Vec<Option<WorkItem>> = taken.into_iter().map(Some).collect();
        let moved: Vec<Option<WorkItem>> =
            order.iter().map(|place| emptied[*place].take()).collect();
        for (place, moved) in places.iter().zip(moved) {
            emptied[*place] = moved;
        }
        taken = emptied.into_iter().flatten().collect();
    }
    taken
}

/// Decides one key; a panic becomes `Waiting::Broken`, and an Event.
pub(crate) fn decide(
    reconciler: &dyn Reconciler,
    world: &World,
    key: &Key,
    state: &mut RoundState,
    now: Time,
) -> Decision {
    if let Some(until) = world.set_aside_until(reconciler.name(), key, now) {
        return give_up(
            reconciler.name(),
            world,
            key,
            Waiting::SetAside { until },
            now,
        )
        .requeue(until);
    }
    // The world is immutable and the round's state only ever counts more than was placed, so what a panic leaves is still sound.
    catch_unwind(AssertUnwindSafe(|| {
        reconciler.decide(world, key, state, now)
    }))
    .unwrap_or_else(|panic| {
        let why = panic
            .downcast_ref::<&str>()
            .map(|text| (*text).to_owned())
            .or_else(|| panic.downcast_ref::<String>().cloned());
        let broken = Waiting::Broken {
            why: why.unwrap_or_else(|| "a panic without a message".to_owned()),
        };
        give_up(reconciler.name(), world, key, broken, now)
    })
}

/// The decision for an object that cannot be reconciled as it is.
pub(crate) fn give_up(
    component: &str,
    world: &World,
    key: &Key,
    why: Waiting,
    now: Time,
) -> Decision {
    Decision {
        drafts: Vec::from_iter(warning(component, world, key, &why, now)),
        ..Decision::wait(why)
    }
}

/// Tells `kubectl describe` why nothing happens to an object. Once, so that deciding again decides nothing; and never of an Event, for what
/// panics on one would on the next.
fn warning(
    component: &str,
    world: &World,
    key: &Key,
    broken: &Waiting,
    now: Time,
) -> Option<Draft> {
    let about = world
        .get(key)
        .filter(|_| &*key.resource != resource::EVENTS)?;
    let event = EventSpec {
        component,
        severity: Severity::Warning,
        reason: match broken {
            Waiting::Broken { .. } => "FailedReconcile",
            other => other.name(),
        },
        message: truncated(broken.to_string()),
    };
    let event = record_event_once(world, about, &event, now)?;
    Some(Draft {
        intent: Intent::Reconcile {
            what: "tell of a decision that is set aside".into(),
        },
        expectations: Vec::new(),
        writes: vec![event],
    })
}

fn weight_of(decision: &Decision, world: &World, key: &Key) -> usize {
    let large = world
        .get(key)
        .filter(|cached| cached.object.bytes.len() > LARGE_OBJECT_BYTES);
    large.map_or(0, |cached| cached.weight())
        + decision.drafts.iter().map(Draft::weight).sum::<usize>()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::runtime::Triggers;
    use eventstore::Expectation;

    /// Decides by the name of its key: `panics`, `proposes`, anything else does nothing.
    struct Scripted {
        name: &'static str,
        first: bool,
    }

    impl Reconciler for Scripted {
        fn name(&self) -> &'static str {
            self.name
        }

        fn high_priority(&self) -> bool {
            self.first
        }

        fn triggers(&self) -> Triggers {
            Triggers::for_resource("things")
        }

        fn decide(&self, _: &World, key: &Key, _: &mut RoundState, _: Time) -> Decision {
            match &*key.name {
                "panics" => panic!("no such luck"),
                "proposes" => Decision::propose(Draft {
                    intent: Intent::Create,
                    expectations: Vec::<Expectation>::new(),
                    writes: Vec::new(),
                }),
                _ => Decision::nothing(),
            }
        }
    }

    /// Two reconcilers, and a world with four objects for them.
    fn setup() -> (Reconcilers, World, WorkQueue) {
        let reconcilers = Reconcilers::new(vec![
            Box::new(Scripted {
                name: "late",
                first: false,
            }),
            Box::new(Scripted {
                name: "early",
                first: true,
            }),
        ]);
        let objects = ["a", "panics", "proposes", "z"].map(|name| {
            let object = serde_json::json!({ "metadata": { "name": name } });
            (Key::new("things", "", name), object)
        });
        (reconcilers, World::of(&objects, &[]), WorkQueue::default())
    }

    #[test]
    fn keys_that_do_not_fit_keep_their_position() {
        let all = [
            "early a",
            "early panics",
            "early proposes",
            "early z",
            "late a",
            "late panics",
            "late proposes",
            "late z",
        ];
        for (limits, rounds) in [
            (Limits::default(), vec![&all[..]]),
            (
                Limits {
                    keys: 3,
                    ..Limits::default()
                },
                vec![&all[..3], &all[3..6], &all[6..]],
            ),
            (
                Limits {
                    proposals: 1,
                    ..Limits::default()
                },
                vec![&all[..3], &all[3..7], &all[7..]],
            ),
        ] {
            check_turns(limits, &rounds);
        }
    }

    fn check_turns(limits: Limits, rounds: &[&[&str]]) {
        let (reconcilers, world, mut queue) = setup();
        queue.enqueue_all(&reconcilers, &world);
        for expected in rounds {
            let outcome = run_round(&reconcilers, &world, &mut queue, Time::default(), limits);
            let decided: Vec<String> = outcome
                .decided
                .iter()
                .map(|(name, key)| format!("{name} {}", key.name))
                .collect();
            assert_eq!(decided, *expected, "{limits:?}");
        }
        assert!(queue.is_empty());
    }

    #[test]
    fn a_panic_affects_only_its_key() {
        let (reconcilers, world, mut queue) = setup();
        queue.enqueue_all(&reconcilers, &world);
        let outcome = run_round(
            &reconcilers,
            &world,
            &mut queue,
            Time::default(),
            Limits::default(),
        );
        let broken = Waiting::Broken {
            why: "no such luck".to_owned(),
        };
        let waiting: Vec<_> = outcome
            .waiting
            .iter()
            .map(|(name, key, waiting)| (*name, &*key.name, waiting.clone()))
            .collect();
        assert_eq!(
            waiting,
            [
                ("early", "panics", broken.clone()),
                ("late", "panics", broken)
            ]
        );
        assert_eq!((outcome.decided.len(), outcome.drafts.len()), (8, 2));
        assert!(
            queue.is_empty(),
            "what is broken is not tried again by itself"
        );
    }

    #[test]
    fn a_timer_fires_at_its_time() {
        let (reconcilers, world, mut queue) = setup();
        let key = Key::new("things", "", "proposes");
        queue.requeue(&reconcilers, "late", &key, 7, Time::from_s(10));
        assert_eq!(
            (
                queue.next_at(),
                queue.ready(Time::from_s(9)),
                queue.ready(Time::from_s(10))
            ),
            (Some(Time::from_s(10)), false, true)
        );
        let early = run_round(
            &reconcilers,
            &world,
            &mut queue,
            Time::from_s(9),
            Limits::default(),
        );
        assert_eq!(
            (early.decided.len(), early.next_at),
            (0, Some(Time::from_s(10)))
        );
        let rung = run_round(
            &reconcilers,
            &world,
            &mut queue,
            Time::from_s(10),
            Limits::default(),
        );
        assert_eq!(
            (rung.drafts.len(), rung.drafts[0].woken_by, rung.next_at),
            (1, 7, None)
        );
    }
}

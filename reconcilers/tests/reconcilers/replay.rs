//! Replay of one round: the stored configuration, and the comparisons with a digest and with events.

use crate::testbed::{Bed, node, pod};
use eventstore::{
    Actor, Cause, ChangeRecord, Envelope, EventKind, Intent, Key, Position, ProposalId, Time,
};
use reconcilers::{
    Comparison, Config, Decided, Limits, RoundOutcome, World, all_indexes, replay, run_round,
};
use serde_json::json;
use uuid::Uuid;

/// A round that binds one pod, and that is not applied.
fn bind_round() -> (Bed, RoundOutcome) {
    let mut bed = Bed::new();
    bed.put(&Key::new("nodes", "", "n1"), &node("n1", "4"));
    bed.settle();
    bed.put(
        &Key::new("pods", "default", "a"),
        &pod("a", &json!({}), "1"),
    );
    let outcome = run_round(
        &bed.reconcilers,
        &bed.world,
        &mut bed.queue,
        bed.now,
        Limits::default(),
    );
    assert_eq!(outcome.drafts.len(), 1);
    (bed, outcome)
}

fn scheduler_position(outcome: &RoundOutcome) -> usize {
    let mut decided = outcome.decided.iter();
    decided
        .position(|(name, _)| *name == "default-scheduler")
        .unwrap()
}

fn event_of(decided: &Decided, intent: Intent) -> Envelope {
    let changes = decided.draft.writes.iter().map(|(key, _)| ChangeRecord {
        key: key.clone(),
        revision: 0,
        before: 0,
        uid: Uuid::nil(),
        created: Time::default(),
        deletion: None,
        hash: None,
    });
    Envelope {
        first: 0,
        last: 0,
        position: Position::default(),
        slot: 0,
        time: Time::default(),
        id: ProposalId {
            uuid: Uuid::nil(),
            attempt: 0,
        },
        actor: Actor::Reconciler {
            name: decided.reconciler.into(),
            term: 1,
        },
        cause: Cause::default(),
        intent,
        happened: EventKind::Objects(changes.collect()),
    }
}

#[test]
fn the_configuration_is_read_back_from_the_world() {
    let mut bed = Bed::new();
    assert_eq!(bed.world.config(), None);
    let custom = Config {
        cluster_cidr: "10.1.0.0/16".parse().ok(),
        load_balancer: false,
        ..bed.config.clone()
    };
    for config in [Config::default(), custom] {
        bed.objects(vec![config.to_change()]);
        for world in [
            &bed.world,
            &World::from_view(bed.state.view(), &all_indexes()),
        ] {
            assert_eq!(Config::read(world.config().unwrap()).unwrap(), config);
            assert!(world.get(&World::config_key()).is_none());
        }
    }
}

#[test]
fn a_difference_from_the_digest_names_its_decision() {
    let (bed, outcome) = bind_round();
    let mut round = bed.record(&outcome);
    let replayed = replay(&bed.reconcilers, &bed.world, &round);
    assert_eq!(replayed.digest, outcome.digest.all);
    round.clock = round.clock.plus_ms(1_000);
    assert_eq!(
        replay(&bed.reconcilers, &bed.world, &round).compare_with_digest(&outcome.digest),
        Comparison::Different([scheduler_position(&outcome)].into())
    );
}

#[test]
fn a_round_without_a_digest_is_compared_by_its_events() {
    let (bed, outcome) = bind_round();
    let (round, bind) = (bed.record(&outcome), &outcome.drafts[0]);
    let replayed = replay(&bed.reconcilers, &bed.world, &round);
    let same = bind.draft.intent.clone();
    let elsewhere = Intent::Bind {
        node: "n2".into(),
        reason: "".into(),
    };
    let report = Intent::Reconcile {
        what: "report FailedUpdate".into(),
    };
    let different = Comparison::Different([scheduler_position(&outcome)].into());
    for (intents, expected) in [
        (vec![&same], &Comparison::Equal),
        (vec![], &Comparison::Inconclusive),
        (vec![&report], &Comparison::Inconclusive),
        (vec![&elsewhere], &different),
        (vec![&same, &same], &different),
        (vec![&same, &report], &different),
    ] {
        let events = Vec::from_iter(
            intents
                .iter()
                .map(|intent| event_of(bind, (*intent).clone())),
        );
        assert_eq!(
            replayed.compare_with_events(&round, &events),
            *expected,
            "{intents:?}"
        );
    }
}

//! The work queue's parked keys and back-off.

use crate::testbed::Bed;
use eventstore::{Key, Time};
use reconcilers::{
    Decision, Limits, Reconciler, Reconcilers, RoundState, Triggers, World, run_round,
};
use serde_json::json;

const NAME: &str = "test";

/// Asks to be decided again after the milliseconds in its object's annotation `after`.
struct Timed;

impl Reconciler for Timed {
    fn name(&self) -> &'static str {
        NAME
    }

    fn triggers(&self) -> Triggers {
        Triggers::for_resource("configmaps")
    }

    fn decide(&self, world: &World, key: &Key, _: &mut RoundState, now: Time) -> Decision {
        match world
            .get(key)
            .unwrap()
            .meta
            .annotation("after")
            .unwrap()
            .parse()
        {
            Ok(ms) => Decision::nothing().requeue(now.plus_ms(ms)),
            Err(_) => Decision::nothing(),
        }
    }
}

fn bed() -> Bed {
    let mut bed = Bed::new();
    bed.take_over(Reconcilers::new(vec![Box::new(Timed)]));
    bed
}

fn change(bed: &mut Bed, name: &str, after: &str) -> Key {
    let key = Key::new("configmaps", "default", name);
    let annotations = json!({ "after": after, "revision": bed.world.revision.to_string() });
    bed.put(
        &key,
        &json!({ "metadata": { "name": name, "annotations": annotations } }),
    );
    key
}

/// Runs a round, and returns the names of its keys.
fn round(bed: &mut Bed) -> String {
    let outcome = run_round(
        &bed.reconcilers,
        &bed.world,
        &mut bed.queue,
        bed.now,
        Limits::default(),
    );
    Vec::from_iter(outcome.decided.iter().map(|(_, key)| &*key.name)).join(" ")
}

/// Backs off, and returns the delay in milliseconds.
fn back_off(bed: &mut Bed, key: &Key) -> i64 {
    bed.queue.back_off(&bed.reconcilers, NAME, key, 0, bed.now);
    bed.queue.next_at().unwrap().since_ms(bed.now)
}

#[test]
fn a_parked_key_is_decided_after_unpark_only_if_it_was_woken() {
    // Its timer, whether it changes before and while it is parked, and the keys decided after `unpark`.
    for (after, before, meanwhile, expected) in [
        ("never", false, false, ""),
        ("never", true, false, "a"),
        ("never", false, true, "a"),
        ("500", false, false, "a"),
        ("5000", false, false, ""),
    ] {
        let mut bed = bed();
        let a = change(&mut bed, "a", after);
        assert_eq!(round(&mut bed), "a");
        if before {
            change(&mut bed, "a", after);
        }
        bed.queue.park(&bed.reconcilers, NAME, &a);
        if meanwhile {
            change(&mut bed, "a", after);
        }
        bed.advance(1_000);
        assert!(!bed.queue.ready(bed.now));
        change(&mut bed, "other", "never");
        assert_eq!(round(&mut bed), "other");
        bed.queue.unpark(&bed.reconcilers, NAME, &a);
        assert_eq!(round(&mut bed), expected, "{after} {before} {meanwhile}");
        assert_eq!(bed.queue.next_at().is_some(), after != "never");
    }
}

#[test]
fn back_off_doubles_up_to_a_minute_and_ends_with_a_decision_that_is_not_refused() {
    let mut bed = bed();
    let a = change(&mut bed, "a", "never");
    for expected in [
        250, 500, 1_000, 2_000, 4_000, 8_000, 16_000, 32_000, 60_000, 60_000,
    ] {
        assert_eq!(round(&mut bed), "a");
        assert_eq!(back_off(&mut bed, &a), expected);
        bed.advance(expected - 1);
        assert_eq!(round(&mut bed), "");
        bed.advance(1);
    }
    assert_eq!(round(&mut bed), "a");
    change(&mut bed, "a", "never");
    assert_eq!(round(&mut bed), "a");
    assert_eq!(back_off(&mut bed, &a), 250);
}

#[test]
fn back_off_survives_parking_and_delays_neither_a_change_nor_an_earlier_timer() {
    let mut bed = bed();
    for (after, expected) in [
        ("never", 250),
        ("never", 500),
        ("100", 100),
        ("9000", 2_000),
    ] {
        let a = change(&mut bed, "a", after);
        assert_eq!(round(&mut bed), "a");
        bed.queue.park(&bed.reconcilers, NAME, &a);
        assert_eq!(round(&mut bed), "");
        bed.queue.unpark(&bed.reconcilers, NAME, &a);
        assert_eq!(back_off(&mut bed, &a), expected);
    }
}

#[test]
fn a_new_leader_decides_every_key_and_a_change_does_not_wait_for_that() {
    let mut bed = bed();
    let names = Vec::from_iter((0..300).map(|number| format!("old-{number:03}")));
    for name in &names {
        change(&mut bed, name, "never");
    }
    bed.take_over(Reconcilers::new(vec![Box::new(Timed)]));
    assert_eq!(round(&mut bed), names[..128].join(" "));
    change(&mut bed, "new", "never");
    assert_eq!(
        round(&mut bed),
        format!("new {}", names[128..256].join(" "))
    );
    assert!(bed.queue.ready(bed.now));
    assert_eq!(round(&mut bed), names[256..].join(" "));
    assert!(!bed.queue.ready(bed.now));
}

#[test]
fn a_deleted_event_leaves_no_timer() {
    let mut bed = Bed::new();
    bed.settle();
    let (key, idle) = (Key::new("events", "default", "a"), bed.queue.next_at());
    bed.put(
        &key,
        &json!({ "metadata": { "name": "a" }, "involvedObject": {} }),
    );
    bed.settle();
    assert_ne!(bed.queue.next_at(), idle);
    bed.delete(&key, None);
    bed.settle();
    assert_eq!(bed.queue.next_at(), idle);
}

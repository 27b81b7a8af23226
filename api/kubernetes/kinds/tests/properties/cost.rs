//! A request's cost is linear in its size.
//!
//! One large request is compared with many small ones of the same total size, in this thread's CPU time, which load does not inflate.

use crate::checks::POD;
use kinds::kind::Context;
use kinds::patch::apply::{Apply, apply};
use kinds::patch::{PatchType, managed, patch};
use kinds::resources::strategy;
use schema::decode::{Body, FieldValidation, decode};
use schema::defaults;
use serde_json::{Value, json};

const SMALL: usize = 250;
const LARGE: usize = 6_000;
/// Sorting and caches make the large request up to about twice as dear. A quadratic step makes it up to 24 times as dear.
const RATIO_MAX: u64 = 3;
/// The kernel counts CPU time in steps of up to this.
const TICK_NS: u64 = 10_000_000;
const NOW: &str = "2026-01-01T00:00:00Z";

/// A pod with one long list. `value` varies what the list's items hold.
type Shape = fn(&mut dyn Iterator<Item = usize>, &str) -> Value;

fn thread_cpu_ns() -> u64 {
    let time = rustix::time::clock_gettime(rustix::time::ClockId::ThreadCPUTime);
    (time.tv_sec * 1_000_000_000 + time.tv_nsec).unsigned_abs()
}

fn pod(spec: Value) -> Value {
    json!({"kind": "Pod", "apiVersion": "v1", "metadata": {"name": "p", "namespace": "n"}, "spec": spec})
}

/// The pure steps of the write path after decoding. Returns the object and whether it is valid.
fn admit(old: Option<&Value>, mut new: Value) -> (Value, bool) {
    let context = Context {
        client_rules: Some(kinds::resources::client_rules::validate),
        now: NOW.to_owned(),
        user: String::new(),
        suffix: String::new(),
        level: eventstore::MAX_SUPPORTED_VERSION,
        is_restore: false,
    };
    defaults::default(POD.schema(), &mut new);
    POD.strategy.default(&mut new);
    managed::update(&POD, old, &mut new, "update", "", NOW);
    let outcome = match old {
        None => strategy::create(&POD, &mut new, &context),
        Some(old) => strategy::update(&POD, old, &mut new, &context),
    };
    (new, outcome.is_ok())
}

/// The CPU time of each request, summed over `rounds` pods of `size` items.
fn costs(shape: Shape, size: usize, rounds: usize) -> [(&'static str, u64); 5] {
    let mut costs = [
        "create",
        "invalid create",
        "apply",
        "apply over it",
        "strategic patch",
    ]
    .map(|name| (name, 0));
    let how = Apply {
        manager: "apply",
        force: true,
        subresource: "",
        now: NOW,
        validation: FieldValidation::Warn,
    };
    let first = shape(&mut (0..size), "a").to_string().into_bytes();
    let repeated = shape(&mut (0..size).map(|index| index / 2), " ")
        .to_string()
        .into_bytes();
    // Half of the items go, and the others change and turn around.
    let second = shape(&mut (0..size).rev().step_by(2), "b")
        .to_string()
        .into_bytes();
    let create = |body: &[u8]| {
        admit(
            None,
            decode(POD.schema(), Body::Json(body), how.validation)
                .unwrap()
                .0,
        )
    };
    let (live, is_valid) = admit(None, apply(&POD, None, &first, how).unwrap().0);
    assert!(is_valid);
    let requests: [&dyn Fn(); 5] = [
        &|| assert!(create(&first).1),
        &|| assert!(!create(&repeated).1),
        &|| drop(apply(&POD, None, &first, how).unwrap()),
        &|| drop(apply(&POD, Some(&live), &second, how).unwrap()),
        &|| {
            drop(admit(
                Some(&live),
                patch(
                    POD.schema(),
                    PatchType::Strategic,
                    &live,
                    &second,
                    how.validation,
                )
                .unwrap()
                .0,
            ))
        },
    ];
    for (request, (_, cost)) in requests.iter().zip(&mut costs) {
        let start = thread_cpu_ns();
        (0..rounds).for_each(|_| request());
        *cost = thread_cpu_ns() - start;
    }
    costs
}

fn assert_linear(shape: Shape) {
    let (small, large) = (costs(shape, SMALL, LARGE / SMALL), costs(shape, LARGE, 1));
    for ((request, small), (_, large)) in small.into_iter().zip(large) {
        println!(
            "{request}: {} ms in small pods, {} ms in one",
            small / 1_000_000,
            large / 1_000_000
        );
        assert!(
            large <= RATIO_MAX * (small + TICK_NS),
            "{request} is not linear"
        );
    }
}

/// Names share a long prefix, so that comparing each with all others is costly.
fn name(index: usize) -> String {
    format!("n{index:060}")
}

#[test]
fn many_environment_variables() {
    assert_linear(|items, value| {
        let env: Value = items
            .map(|index| json!({"name": name(index), "value": value}))
            .collect();
        pod(json!({"containers": [{"name": "c", "image": value, "env": env}]}))
    });
}

#[test]
fn many_containers() {
    assert_linear(|items, value| {
        let containers: Value = items
            .map(|index| json!({"name": name(index), "image": value}))
            .collect();
        pod(json!({"containers": containers}))
    });
}

#[test]
fn many_ports_finalizers_and_labels() {
    assert_linear(|items, value| {
        let items = Vec::from_iter(items);
        let ports: Value = items
            .iter()
            .map(|index| json!({"containerPort": index + 1, "hostPort": index + 1}))
            .collect();
        let mut pod = pod(json!({"containers": [{"name": "c", "image": value, "ports": ports}]}));
        pod["metadata"]["finalizers"] = items
            .iter()
            .map(|index| format!("a/{}", name(*index)))
            .collect();
        pod["metadata"]["labels"] = items.iter().map(|index| (name(*index), value)).collect();
        pod
    });
}

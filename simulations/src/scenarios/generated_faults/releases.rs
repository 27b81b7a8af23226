//! Makes good and bad releases beside another user's fault, and watches each as `apply --wait --undo-on-failure` does.

use std::ops::Range;
use std::time::Duration;

use protocol::Faults;
use release_gate::{Limits, Verdict, Watch};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::application::{self, Application, in_container, named, object};
use super::faults::{self, Edit, Fault};
use super::{Stage, node};
use crate::fakes::SimRng;
use crate::scenarios::run_scenario;

const LIMITS: Limits = Limits {
    wait: Duration::from_secs(120),
    quiet: None,
    undoes: true,
};
/// Longer than the gate's own interval, because each answer costs a diagnosis.
const ASK_EVERY_S: u64 = 8;
/// A tier that nothing calls, and that calls nothing.
const APART: &str = "reports";

fn release(sort: &'static str, object: Value) -> Fault {
    Fault {
        sort,
        object: object.clone(),
        edit: Edit::Apply(vec![object]),
    }
}

fn with_habit(sort: &'static str, tier: &str, habit: &str) -> Fault {
    let variable = json!({"env": [{"name": "HABIT", "value": habit}]});
    release(sort, object("Deployment", tier, &in_container(variable)))
}

fn job(sort: &'static str, habit: &str) -> Fault {
    let resources = json!({"requests": {"memory": "16Mi"}, "limits": {"memory": "64Mi"}});
    let container = json!({"name": "main", "image": "batch", "resources": resources, "env": [{"name": "HABIT", "value": habit}]});
    let template = json!({"metadata": {"labels": {"app": "batch"}}, "spec": {"restartPolicy": "Never", "containers": [container]}});
    release(
        sort,
        object(
            "Job",
            "migrate",
            &json!({"spec": {"backoffLimit": 0, "template": template}}),
        ),
    )
}

fn good(tier: &'static str) -> Vec<Fault> {
    let deploy = |sort, tier, fields| release(sort, object("Deployment", tier, &fields));
    vec![
        deploy(
            "a new image",
            tier,
            in_container(json!({"image": "app:1.1"})),
        ),
        deploy("more replicas", tier, json!({"spec": {"replicas": 3}})),
        deploy("a parked workload", APART, json!({"spec": {"replicas": 0}})),
        with_habit("a slow start", tier, "starts-slowly"),
        with_habit("one restart", tier, "exits-once"),
        release(
            "a new banner",
            object("ConfigMap", tier, &json!({"data": {"banner": "sale"}})),
        ),
        job("a migration", "completes"),
    ]
}

/// All show within 60 s of the rollout's end.
fn bad(tier: &'static str) -> Vec<Fault> {
    let mut releases = faults::all(tier);
    releases
        .retain(|it| it.object == named("Deployment", tier) && matches!(it.edit, Edit::Apply(_)));
    let ports = json!([{"name": "http", "port": 80, "targetPort": 9090}]);
    releases.extend([
        with_habit("a late crash", tier, "crashes-late"),
        job("a failing migration", "fails"),
        release(
            "a feature flag",
            object("ConfigMap", tier, &json!({"data": {"beta": "on"}})),
        ),
        release(
            "a target port",
            object("Service", tier, &json!({"spec": {"ports": ports}})),
        ),
    ]);
    releases
}

/// Another user's fault, which a bad release does not hide behind. None for a third of the cases.
fn other_fault(stage: &Stage, own: &Fault, is_good: bool) -> Option<Fault> {
    let mut tiers = vec![APART];
    if is_good {
        tiers.extend(&stage.application.tiers);
    } else if own.is_in_the_template() {
        tiers.push(stage.application.tiers[0]);
    }
    tiers.retain(|it| own.object["metadata"]["name"] != *it);
    let mut sorts = faults::all(stage.rng.pick(&tiers)?);
    sorts.retain(|it| {
        it.is_in_the_template()
            || ["a feature flag", "a Service's selector", "a narrowed role"].contains(&it.sort)
    });
    let fault = sorts.swap_remove(stage.rng.below(sorts.len() as u64) as usize);
    (stage.rng.below(3) > 0).then_some(fault)
}

/// Returns whether the gate would undo the release.
async fn run(seed: u64, is_good: bool) -> bool {
    let rng = SimRng::new(seed, 2);
    let mut application = Application::draw(&rng);
    application
        .objects
        .extend(application::tier(&rng, APART, None, false));
    let tier = application.victim();
    let mut releases = if is_good { good(tier) } else { bad(tier) };
    let own = releases.swap_remove((seed / 2) as usize % releases.len());
    let mut stage = Stage::new(rng, application).await;
    sleep(Duration::from_secs(15)).await;
    let mut other = other_fault(&stage, &own, is_good);
    let other_at_s = stage.rng.one_of(&[0, 0, 5, 12, 40]);
    let case = format!(
        "seed {seed}, {}, beside {:?} at {other_at_s} s",
        own.sort,
        other
            .as_ref()
            .map(|it| (it.sort, &it.object["metadata"]["name"]))
    );
    if let Some(other) = other.take_if(|_| other_at_s == 0) {
        stage.inject("other", &other).await;
        stage.settle().await;
    }
    let revision = stage.inject("releaser", &own).await;
    let began = Instant::now();
    let mut watch = Watch::new(LIMITS);
    let faults = loop {
        let path = format!(
            "/reckon/v1/faults?affectedBy={revision}&probes={}",
            watch.needs_probes()
        );
        let faults: Faults = serde_json::from_value(stage.get(&path).await).unwrap();
        if watch.observe(began.elapsed(), Some(&faults)).is_none() {
            break faults;
        }
        for _ in 0..ASK_EVERY_S {
            if let Some(other) = other.take_if(|_| began.elapsed().as_secs() >= other_at_s) {
                stage.inject("other", &other).await;
            }
            node::report(&stage).await;
            sleep(Duration::from_secs(1)).await;
        }
    };
    let verdict = release_gate::verdict(&faults, revision);
    let is_undone = verdict == Verdict::Guilty;
    match is_undone != is_good {
        true => println!("right {case}: {verdict:?}"),
        false => println!(
            "wrong {case}: {verdict:?} for {revision}: {}",
            json!(faults)
        ),
    }
    assert!(is_good || !verdict.is_success(), "{case} passes");
    is_undone
}

/// The even seeds make good releases.
fn check(seeds: Range<u64>) {
    let mut good = Vec::new();
    let mut bad = Vec::new();
    for seed in seeds {
        let is_good = seed.is_multiple_of(2);
        let results = if is_good { &mut good } else { &mut bad };
        run_scenario(async { results.push(run(seed, is_good).await) });
    }
    let undone = |results: &[bool]| results.iter().filter(|it| **it).count();
    println!(
        "undone: {} of {} good releases, and {} of {} bad ones",
        undone(&good),
        good.len(),
        undone(&bad),
        bad.len()
    );
    assert_eq!(undone(&good), 0);
    assert!(undone(&bad) * 100 >= bad.len() * 95);
}

#[test]
fn the_gate_undoes_only_bad_releases() {
    check(6..10);
}

#[test]
#[ignore = "long"]
fn full_the_gate_judges_200_releases() {
    check(super::seeds(1_000..1_200));
}

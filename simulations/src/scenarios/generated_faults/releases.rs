//! Makes good and bad releases beside neighbours and another user's fault, and watches each as `apply --wait --undo-on-failure` does.

use std::time::Duration;

use protocol::{Certainty, Faults};
use release_gate::{Allowances, Gate, Limits, Verdict};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::application::{self, Application, in_container, in_pod, named, object};
use super::faults::{self, Edit, Fault};
use super::{Stage, neighbours, node};
use crate::fakes::SimRng;
use crate::scenarios::run_scenario;

const LIMITS: Limits = Limits {
    wait: Duration::from_secs(150),
    quiet: None,
    undoes: true,
};
/// Longer than the gate's own interval, because each answer costs a diagnosis.
const ASK_EVERY_S: u64 = 6;
/// A tier that calls nothing. Its only caller is in another namespace, and has no probe.
const APART: &str = "reports";
/// When a late node or image comes. That is after the quiet period.
const ARRIVAL_S: u64 = 90;
/// The time after the quiet period in which a failure that shows at once must be undone.
const PROMPT_S: u64 = 15;

/// These cut the connection of a caller that goes on working.
const CUTS: [&str; 2] = ["a policy that cuts a caller", "a port that a caller uses"];
/// The bad releases that are a wait, that stay in progress, or that fail only later.
const SLOW_TO_SHOW: [&str; 8] = [
    "a missing image",
    "a large request",
    "a node selector",
    "a Secret that never was",
    "an unknown account",
    "a probe's port",
    "a late crash",
    "a failing migration",
];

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

/// Two new tiers. The first crashes until the second, which starts slowly, answers.
fn first_installation(rng: &SimRng) -> Fault {
    let mut objects = Vec::new();
    for (name, next, habit) in [
        ("billing", Some("vault"), "needs-next"),
        ("vault", None, "starts-slowly"),
    ] {
        let mut tier = application::tier(rng, name, next, false);
        let container = &mut tier[0]["spec"]["template"]["spec"]["containers"][0];
        let variables = container["env"].as_array_mut().unwrap();
        variables.push(json!({"name": "HABIT", "value": habit}));
        objects.extend(tier);
    }

    Fault {
        sort: "a slow first start",
        object: named("Deployment", "billing"),
        edit: Edit::Apply(objects),
    }
}

fn good(rng: &SimRng, tier: &'static str) -> Vec<Fault> {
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
        first_installation(rng),
        deploy(
            "a new node",
            tier,
            in_pod(&json!({"nodeSelector": {"pool": "late"}})),
        ),
        deploy(
            "a late image",
            tier,
            in_container(json!({"image": node::LATE_IMAGE})),
        ),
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
        release(
            CUTS[0],
            object(
                "NetworkPolicy",
                APART,
                &json!({"spec": {"ingress": [{"ports": [{"port": 80}]}]}}),
            ),
        ),
        release(
            CUTS[1],
            object("Service", APART, &json!({"spec": {"ports": ports}})),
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

/// What the gate did with one release.
struct Outcome {
    sort: &'static str,
    case: String,
    verdict: Verdict,
    /// A sandbox or a node has confirmed the release as the cause of a fault.
    is_tested_cause: bool,
    /// From the end of a quiet period that began when the failure could first be told from a rollout.
    delay_s: u64,
    /// Another user has broken a tier that the released one needs, so that it cannot become ready.
    is_held_up: bool,
    /// The answer has both the release and another user's later fault for a failing dependant, and no trial can tell them apart.
    is_tied: bool,
}

async fn run(seed: u64, is_good: bool) -> Outcome {
    let rng = SimRng::new(seed, 2);
    let mut application = Application::draw(&rng);
    application
        .objects
        .extend(application::tier(&rng, APART, None, false));
    application.objects.extend(neighbours::draw(&rng, APART));
    let tier = application.victim();
    let mut releases = if is_good { good(&rng, tier) } else { bad(tier) };
    let own = releases.swap_remove((seed / 2) as usize % releases.len());

    let mut stage = Stage::new(rng, application).await;
    stage.backs_off = true;
    sleep(Duration::from_secs(15)).await;

    let mut other = other_fault(&stage, &own, is_good);
    let other_at_s = stage.rng.one_of(&[0, 0, 5, 12, 40]);
    let beside = other
        .as_ref()
        .map(|it| (it.sort, it.object["metadata"]["name"].clone()));
    let case = format!(
        "seed {seed}, {}, beside {beside:?} at {other_at_s} s",
        own.sort
    );
    if let Some(other) = other.take_if(|_| other_at_s == 0) {
        stage.inject("other", &other).await;
        stage.settle().await;
    }

    let revision = stage.inject("releaser", &own).await;
    let began = Instant::now();
    let mut later_fault = None;
    let mut gate = Gate::new(revision, LIMITS, Allowances::default());
    let faults = loop {
        let probes = gate.watch.needs_probes();
        let path = format!("/reckon/v1/faults?affectedBy={revision}&probes={probes}");
        let faults: Faults = serde_json::from_value(stage.get(&path).await).unwrap();
        if gate.observe(began.elapsed(), Some(&faults)).is_none() {
            break faults;
        }

        for _ in 0..ASK_EVERY_S {
            let elapsed_s = began.elapsed().as_secs();
            if let Some(other) = other.take_if(|_| elapsed_s >= other_at_s) {
                later_fault = Some(stage.inject("other", &other).await);
            }
            if elapsed_s >= ARRIVAL_S && !stage.has_late_image {
                stage.has_late_image = true;
                node::add(&stage, "late").await;
            }
            node::report(&stage).await;
            sleep(Duration::from_secs(1)).await;
        }
    };

    let verdict = gate.verdict(&faults);
    println!("{case}: {verdict:?} after {} s", began.elapsed().as_secs());
    if verdict.is_success() != is_good {
        println!("revision {revision}: {}", json!(faults));
    }

    let mut causes = faults
        .groups
        .iter()
        .filter_map(|it| it.diagnosis.causes.first());
    let is_ours = |it: &protocol::Culprit| {
        it.certainty == Certainty::Recorded && it.change.event.revision == revision
    };
    let is_tied = |group: &protocol::FaultGroup| {
        let diagnosis = &group.diagnosis;
        let suspects = diagnosis.causes.iter().map(|it| &it.change);
        let listed = suspects.chain(&diagnosis.nearby).chain(&diagnosis.later);
        let listed = Vec::from_iter(listed.map(|it| it.event.revision));
        listed.contains(&revision) && later_fault.is_some_and(|it| listed.contains(&it))
    };
    // A container's first restart may be its last.
    let shows_s = if own.is_in_the_template() {
        node::BACK_OFF_S as u64
    } else {
        0
    };
    let quiet_end_s = shows_s + gate.watch.quiet_period().as_secs();
    let mut needed = stage.application.tiers.iter().skip_while(|it| **it != tier);
    Outcome {
        sort: own.sort,
        case,
        verdict,
        is_tested_cause: causes.any(is_ours),
        is_tied: verdict == Verdict::Unexplained
            && faults.groups.iter().all(is_tied)
            && !faults.groups.is_empty(),
        delay_s: began.elapsed().as_secs().saturating_sub(quiet_end_s),
        is_held_up: beside.is_some_and(|(_, name)| needed.any(|it| name == *it))
            && !stage.is_healthy(tier).await,
    }
}

/// What is wrong with an outcome.
fn complaint(outcome: &Outcome, is_good: bool) -> Option<String> {
    let Outcome { sort, verdict, .. } = outcome;
    let complaint = match verdict {
        Verdict::Guilty if is_good => "a good release is undone".to_owned(),
        // To pass a release that may be the cause would be a success without evidence.
        _ if is_good && !verdict.is_success() && !outcome.is_held_up && !outcome.is_tied => {
            "a good release fails".to_owned()
        }
        _ if verdict.is_success() && outcome.is_tested_cause => {
            "the tested cause passes".to_owned()
        }
        _ if verdict.is_success() && !is_good => "a bad release passes".to_owned(),
        _ if CUTS.contains(sort) && *verdict != Verdict::Broken => {
            "a cut is not told as one".to_owned()
        }
        Verdict::Guilty if !SLOW_TO_SHOW.contains(sort) && outcome.delay_s > PROMPT_S => {
            format!(
                "the undo comes {} s after the quiet period",
                outcome.delay_s
            )
        }
        _ => return None,
    };
    Some(format!("{}: {verdict:?}: {complaint}", outcome.case))
}

/// The even seeds make good releases.
fn check(seeds: impl IntoIterator<Item = u64>) {
    let mut good = Vec::new();
    let mut bad = Vec::new();
    for seed in seeds {
        let is_good = seed.is_multiple_of(2);
        let outcomes = if is_good { &mut good } else { &mut bad };
        run_scenario(async { outcomes.push(run(seed, is_good).await) });
    }

    let of_good = good.iter().filter_map(|it| complaint(it, true));
    let of_bad = bad.iter().filter_map(|it| complaint(it, false));
    let complaints = Vec::from_iter(of_good.chain(of_bad));

    let count =
        |all: &[Outcome], verdict: Verdict| all.iter().filter(|it| it.verdict == verdict).count();
    let passed = good.iter().filter(|it| it.verdict.is_success()).count();
    let (undone, cuts) = (count(&bad, Verdict::Guilty), count(&bad, Verdict::Broken));
    let prompt = bad
        .iter()
        .filter(|it| it.verdict == Verdict::Guilty && it.delay_s <= PROMPT_S);
    println!(
        "of {} good releases {passed} pass and {} are undone; of {} bad ones {undone} are undone, {} of them promptly, and {cuts} are told as cuts",
        good.len(),
        count(&good, Verdict::Guilty),
        bad.len(),
        prompt.count(),
    );
    let tied = good.iter().filter(|it| it.is_tied).count();
    let held_up = good
        .iter()
        .filter(|it| it.is_held_up && !it.verdict.is_success())
        .count();
    println!(
        "of the good ones that fail, {held_up} need a tier that is broken, and {tied} are tied with another suspect"
    );

    assert!(tied * 20 <= good.len());
    assert!(complaints.is_empty(), "{}", complaints.join("\n"));
    assert!((undone + cuts) * 100 >= bad.len() * 95);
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

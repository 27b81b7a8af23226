//! Breaks the application among harmless changes, asks `why`, and runs every undo that it prints.

use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;

use http::Method;
use serde_json::{Value, json};
use tokio::time::sleep;
use types::json::{items, text};

use super::Stage;
use super::application::{Application, in_container, object, path_of};
use super::faults::{self, Fault, LATENT};
use crate::fakes::SimRng;
use crate::scenarios::run_scenario;
use crate::workload::Answer;

const CULPRIT: &str = "culprit";
/// Longer than a controller's back-off after the few refusals of a case.
const RECOVERY_S: u64 = 240;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Plot {
    Single,
    /// Minutes later, another user's harmless release brings it to light.
    Latent,
    /// The front end has a bad release too.
    Double,
    WithoutChange,
    NeverWorked,
}

const PLOTS: [Plot; 10] = [
    Plot::Single,
    Plot::Single,
    Plot::Single,
    Plot::Single,
    Plot::Single,
    Plot::Latent,
    Plot::Latent,
    Plot::Double,
    Plot::WithoutChange,
    Plot::NeverWorked,
];

/// The generator's own record of a case.
#[derive(Default)]
struct Truth {
    sorts: Vec<&'static str>,
    /// Of the guilty changes.
    revisions: Vec<u64>,
    /// It is one change, and a sandbox can show its fault.
    deserves_undo: bool,
    /// The kind of the object that was never installed.
    missing: Option<&'static str>,
}

#[derive(Default)]
struct Score {
    first: u64,
    causes: u64,
    deserving: u64,
    undone: u64,
    errors: Vec<String>,
}

/// `number` chooses the sort of fault.
async fn run(seed: u64, plot: Plot, number: usize, score: &mut Score) {
    let rng = SimRng::new(seed, 1);
    let mut application = Application::draw(&rng);
    let front = application.tiers[0];
    let victim = application.victim();
    let mut truth = Truth::default();
    if plot == Plot::NeverWorked {
        let kind = rng.one_of(&[
            "ConfigMap",
            "Secret",
            "ServiceAccount",
            "PersistentVolumeClaim",
            "PriorityClass",
        ]);
        let names = [victim, "data", "serving"];
        application
            .objects
            .retain(|it| it["kind"] != kind || !names.contains(&text(&it["metadata"]["name"])));
        truth.missing = Some(kind);
    }
    let mut stage = Stage::new(rng, application).await;
    if plot != Plot::NeverWorked {
        break_it(&mut stage, plot, number, &mut truth).await;
    }
    let case = format!("seed {seed}, {plot:?}, {:?}", (&truth.sorts, truth.missing));
    let asked = if stage.is_healthy(front).await {
        victim
    } else {
        front
    };
    assert!(!stage.is_healthy(asked).await, "{case} broke nothing");
    let path = format!(
        "/reckon/v1/why?resource=apps/deployments&namespace=shop&name={asked}&diagnose=true"
    );
    let answer = stage.get(&path).await;
    let survey = stage.get("/reckon/v1/faults?namespace=shop").await;
    let mut diagnoses = vec![&answer["diagnosis"]];
    diagnoses.extend(items(&survey["groups"]).iter().map(|it| &it["diagnosis"]));
    score.judge(&case, plot, &truth, victim, &diagnoses);
    let errors = carry_out(&stage, &truth, &diagnoses).await;
    let alarms = stage
        .false_alarms
        .iter()
        .map(|it| format!("plan objects to {it}"));
    score.errors.extend(
        errors
            .into_iter()
            .chain(alarms)
            .map(|it| format!("{case}: {it}")),
    );
}

async fn break_it(stage: &mut Stage, plot: Plot, number: usize, truth: &mut Truth) {
    let front = stage.application.tiers[0];
    let victim = stage.application.victim();
    let mut sorts = faults::all(victim);
    sorts.retain(|it| match plot {
        Plot::Latent => LATENT.contains(&it.sort),
        // The judge could not undo the deletion of a claim without being asked.
        Plot::Double => it.object["kind"] != "PersistentVolumeClaim",
        _ => true,
    });
    let fault = sorts.swap_remove(number % sorts.len());
    let own_at = stage.rng.below(5);
    for count in 0..5 {
        stage
            .harmless_change((count == own_at).then_some(&fault.object), true)
            .await;
    }
    assert!(
        stage.is_healthy(front).await,
        "the application never worked"
    );
    let mut inject = async |stage: &mut Stage, fault: &Fault| {
        truth.sorts.push(fault.sort);
        truth.revisions.push(stage.inject(CULPRIT, fault).await);
    };
    match plot {
        Plot::WithoutChange => stage.failing_alone = Some(victim),
        _ => inject(stage, &fault).await,
    }
    if plot == Plot::Double {
        let mut releases = faults::all(front);
        releases.retain(Fault::is_in_the_template);
        let second = stage.rng.pick(&releases).unwrap();
        inject(stage, second).await;
    }
    truth.deserves_undo = truth.revisions.len() == 1 && fault.shows_in_a_sandbox();
    // The node reports only afterwards, so this one lies between the fault and most symptoms.
    stage.harmless_change(None, false).await;
    if plot == Plot::Latent {
        sleep(Duration::from_secs(120)).await;
        let variable = json!({"env": [{"name": "RELEASE", "value": "2"}]});
        let release = stage
            .rng
            .one_of(&[&variable, &variable, &json!({"image": "app:1.99"})])
            .clone();
        stage
            .submit(
                "releaser",
                "apply",
                &[object("Deployment", victim, &in_container(release))],
            )
            .await;
        stage.settle().await;
    } else if stage.is_healthy(victim).await
        && (plot == Plot::Double || stage.is_healthy(front).await)
    {
        stage.replace_pods(victim).await;
    }
    for count in 0..4 {
        stage
            .harmless_change((count == 1).then_some(&fault.object), false)
            .await;
    }
}

/// Runs every printed undo, and then undoes the other guilty changes. The application must be whole afterwards.
async fn carry_out(stage: &Stage, truth: &Truth, diagnoses: &[&Value]) -> Vec<String> {
    let mut errors = Vec::new();
    let mut undone = BTreeSet::new();
    for repair in diagnoses
        .iter()
        .map(|it| &it["repair"])
        .filter(|it| it["kind"] == "undo")
    {
        let commands = Vec::from_iter(items(&repair["commands"]).iter().map(text));
        let arguments = commands[0].strip_prefix("reckon undo ").unwrap();
        let restarts = arguments.ends_with(" --restart");
        let revision: u64 = arguments.trim_end_matches(" --restart").parse().unwrap();
        if !truth.revisions.contains(&revision) {
            errors.push(format!(
                "the undo of an innocent change is advised: {commands:?}"
            ));
        } else if undone.insert(revision) {
            errors.extend(undo(stage, revision, restarts).await.err());
            let deletions = commands[1..]
                .iter()
                .map(|it| it.strip_prefix("kubectl delete pod -n shop ").unwrap());
            for pod in deletions.flat_map(str::split_whitespace) {
                let path = format!("/api/v1/namespaces/shop/pods/{pod}");
                stage.harness.call(0, Method::DELETE, &path, None).await;
            }
        }
    }
    if undone.is_empty() {
        return errors;
    }
    for other in truth.revisions.iter().filter(|it| !undone.contains(it)) {
        if undo(stage, *other, true).await.is_err() {
            return errors;
        }
    }
    for object in &stage.application.objects {
        let answer = stage
            .harness
            .call(0, Method::GET, &path_of(object), None)
            .await;
        if !matches!(answer, Answer::Done(_)) {
            errors.push(format!("{} is gone after the undo", path_of(object)));
        }
    }
    for _ in 0..RECOVERY_S / 4 {
        stage.settle().await;
        let mut is_back = true;
        for tier in &stage.application.tiers {
            is_back &= stage.is_healthy(tier).await;
        }
        if is_back {
            return errors;
        }
        sleep(Duration::from_secs(3)).await;
    }
    errors.push(format!("the undo of {undone:?} has not ended the fault"));
    errors
}

async fn undo(stage: &Stage, revision: u64, restart: bool) -> Result<(), String> {
    let request = json!({"undo": {"revision": revision}, "restart": restart});
    match stage
        .harness
        .call_as(
            "responder",
            0,
            Method::POST,
            "/reckon/v1/restore",
            Some(&request),
        )
        .await
    {
        Answer::Done(result) if result["exitCode"] == 0 => Ok(()),
        Answer::Done(result) => Err(format!("the undo of {revision} is incomplete: {result}")),
        refused => Err(format!("the undo of {revision} failed: {refused}")),
    }
}

impl Score {
    /// The first diagnosis is the answer about one Deployment.
    fn judge(&mut self, case: &str, plot: Plot, truth: &Truth, victim: &str, diagnoses: &[&Value]) {
        let diagnosis = diagnoses[0];
        let causes = items(&diagnosis["causes"]);
        let is_guilty = |it: &Value| {
            truth
                .revisions
                .iter()
                .any(|revision| it["change"]["revision"] == *revision)
        };
        let root = items(&diagnosis["path"])
            .last()
            .map_or(victim, |it| text(&it["key"]["name"]));
        let repair = &diagnosis["repair"];
        let is_first = match plot {
            Plot::WithoutChange => root == victim,
            Plot::NeverWorked => {
                let missing = format!("the {} ", truth.missing.unwrap());
                repair["kind"] == "supply" && text(&repair["reason"]).contains(&missing)
            }
            _ => causes.first().is_some_and(is_guilty),
        };
        println!(
            "{} {case}: {}",
            if is_first { "right" } else { "missed" },
            summary(diagnosis)
        );
        self.first += u64::from(is_first);
        self.causes += u64::from(
            causes
                .first()
                .is_some_and(|it| is_guilty(it) && it["certainty"] == "recorded"),
        );
        self.deserving += u64::from(truth.deserves_undo);
        self.undone += u64::from(truth.deserves_undo && repair["kind"] == "undo");
        // The installation is the only change before something that never worked.
        let is_wrong = |it: &Value| {
            it["certainty"] == "recorded" && !is_guilty(it) && plot != Plot::NeverWorked
        };
        for wrong in diagnoses
            .iter()
            .filter(|it| items(&it["causes"]).iter().any(is_wrong))
        {
            self.errors
                .push(format!("{case}: a wrong cause in {}", summary(wrong)));
        }
    }
}

fn summary(diagnosis: &Value) -> String {
    let path = items(&diagnosis["path"])
        .iter()
        .map(|it| text(&it["key"]["name"]).to_owned());
    let causes = items(&diagnosis["causes"]).iter().map(|it| {
        let change = &it["change"];
        json!([
            it["certainty"],
            change["actor"]["name"],
            change["key"]["resource"],
            change["diff"][0]["path"],
            it["evidence"],
            it["caveats"]
        ])
    });
    let parts = path.chain(
        causes
            .chain([diagnosis["repair"].clone()])
            .map(|it| it.to_string()),
    );
    Vec::from_iter(parts).join(" ")
}

fn check(cases: impl Iterator<Item = (u64, Plot, usize)>) {
    let mut score = Score::default();
    let mut count = 0;
    for (seed, plot, number) in cases {
        run_scenario(run(seed, plot, number, &mut score));
        count += 1;
    }
    println!(
        "{} of {count} name the right thing first, {} of them as the cause; {} of {} that a sandbox can show get an undo",
        score.first, score.causes, score.undone, score.deserving
    );
    assert!(score.errors.is_empty(), "{}", score.errors.join("\n"));
    assert!(score.first * 10 >= count * 9 && score.causes > 0);
    assert!(score.undone * 10 >= score.deserving * 8);
}

/// Each plot goes through its sorts of fault in turn.
fn drawn(seeds: Range<u64>) -> impl Iterator<Item = (u64, Plot, usize)> {
    let plot = |seed: u64| PLOTS[seed as usize % PLOTS.len()];
    seeds.map(move |seed| {
        (
            seed,
            plot(seed),
            (0..seed).filter(|it| plot(*it) == plot(seed)).count(),
        )
    })
}

#[test]
fn why_finds_each_sort_of_fault() {
    let singles = (0..faults::all("").len()).map(|number| (number as u64, Plot::Single, number));
    check(singles.chain(drawn(46..50)));
}

#[test]
#[ignore = "long"]
fn full_why_finds_270_of_300_faults() {
    check(drawn(super::seeds(1_000..1_300)));
}

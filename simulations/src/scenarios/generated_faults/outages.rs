//! Breaks the application among harmless changes, asks `why`, and runs all advice that it prints.

use std::ops::Range;
use std::time::Duration;

use serde_json::{Value, json};
use tokio::time::sleep;
use types::json::{items, text};

use super::application::{Application, in_container, named, object};
use super::faults::{self, Fault, LATENT};
use super::{Stage, responder};
use crate::fakes::SimRng;
use crate::scenarios::run_scenario;

const CULPRIT: &str = "culprit";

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
    /// It is one change of the victim's own spec.
    is_own_spec: bool,
    /// The kind of the object that was never installed.
    missing: Option<&'static str>,
}

#[derive(Default)]
struct Score {
    first: u64,
    causes: u64,
    deserving: u64,
    undone: u64,
    /// The cases with a `Try:` or a `Restart:`, and those in which the advice ended the fault.
    untested: Share,
    /// The cases of the victim's own spec, and those in which advice ended the fault.
    own_spec: Share,
    errors: Vec<String>,
}

#[derive(Default)]
struct Share {
    all: u64,
    ended: u64,
}

impl Share {
    fn count(&mut self, has_ended: bool) {
        self.all += 1;
        self.ended += u64::from(has_ended);
    }

    fn is_at_least(&self, percent: u64) -> bool {
        self.ended * 100 >= self.all * percent
    }
}

/// `number` chooses the sort of fault.
async fn run(seed: u64, plot: Plot, number: usize, score: &mut Score) {
    let rng = SimRng::new(seed, 1);
    let mut application = Application::draw(&rng);
    let front = application.tiers[0];
    let victim = application.victim();
    application.add_autoscaler();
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

    let outcome = responder::follow(&stage, &truth.revisions, &diagnoses).await;
    if outcome.has_untested {
        score.untested.count(outcome.has_ended);
        if !outcome.has_ended {
            println!("futile {case}: {}", outcome.commands.join("; "));
        }
    }
    if truth.is_own_spec {
        score.own_spec.count(outcome.has_ended);
    }

    let errors = outcome.errors;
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
    for kind in ["ConfigMap", "HorizontalPodAutoscaler"] {
        if stage.rng.below(2) == 0 {
            stage
                .harmless_change(Some(&named(kind, victim)), true)
                .await;
        }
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
    truth.is_own_spec = plot == Plot::Single && fault.is_in_the_spec();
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

        // The answer ends with a search of history from this revision on.
        let searched = diagnosis["changesSince"].as_u64().unwrap_or(u64::MAX);
        let is_shown = |revision: u64| causes.iter().any(|it| it["change"]["revision"] == revision);
        for lost in truth
            .revisions
            .iter()
            .filter(|it| **it < searched && !is_shown(**it))
        {
            self.errors
                .push(format!("{case}: nothing leads to revision {lost}"));
        }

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
    println!(
        "untested advice ended {} of {} faults; advice ended {} of {} that the victim's own spec caused",
        score.untested.ended, score.untested.all, score.own_spec.ended, score.own_spec.all
    );
    assert!(score.errors.is_empty(), "{}", score.errors.join("\n"));
    assert!(score.first * 10 >= count * 9 && score.causes > 0);
    assert!(score.undone * 10 >= score.deserving * 8);
    assert!(score.untested.all > 0 && score.untested.is_at_least(90));
    assert!(score.own_spec.all > 0 && score.own_spec.is_at_least(80));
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
#[ignore = "long"]
fn full_why_finds_each_sort_of_fault() {
    let singles = (0..faults::all("").len()).map(|number| (number as u64, Plot::Single, number));
    check(singles.chain(drawn(46..50)));
}

#[test]
#[ignore = "long"]
fn full_why_finds_270_of_300_faults() {
    check(drawn(super::seeds(1_000..1_300)));
}

//! Runs one case, and holds what the undo and its wait say against the twin, and against the pods that are ready.

use std::collections::BTreeMap;
use std::time::Duration;

use http::Method;
use protocol::{RestoreRequest, RestoreResult};
use release_gate::{Round, Service, ServiceWatch};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};

use super::application::CORE;
use super::circumstances::Circumstances;
use super::{Twins, done, observed};

const WAIT: Duration = Duration::from_secs(90);
const PAUSE: Duration = Duration::from_secs(14);

#[derive(Default)]
pub struct Score {
    /// The cases without a conflict, a lost claim or a circumstance, and those of them that agree after one command.
    pub plain: usize,
    pub agreeing: usize,
    /// By circumstance: the cases, and those in which the wait succeeded.
    pub met: BTreeMap<&'static str, (usize, usize)>,
    pub stopped_for_harm: usize,
    pub errors: Vec<String>,
}

impl Twins {
    async fn undo(&self, request: &Value) -> RestoreResult {
        let path = "/reckon/v1/restore";
        let answer = self.mistaken.call("responder", Method::POST, path, request);
        serde_json::from_value(done(answer.await)).unwrap()
    }

    /// Whether `--wait` says that the service is back.
    async fn wait(&mut self, request: &Value, result: &RestoreResult) -> bool {
        let request: RestoreRequest = serde_json::from_value(request.clone()).unwrap();
        let mut watch = ServiceWatch::new(&request, result, WAIT);
        if watch.foregone().is_some() {
            return false;
        }

        let path = format!("/reckon/v1/faults?{}", release_gate::after_undo(result));
        let began = Instant::now();
        let mut rounds = 0;
        loop {
            if rounds == self.circumstances.relief {
                self.relieve().await;
            }
            if let Some((writer, _)) = self
                .circumstances
                .second_writer
                .filter(|(_, at)| *at == rounds)
            {
                self.write_again(writer).await;
            }
            self.mistaken.settle().await;

            let round = Round {
                faults: Some(serde_json::from_value(self.mistaken.get(&path).await).unwrap()),
                again: Some(self.undo(&json!(watch.recheck())).await),
            };
            if watch.observe(began.elapsed(), &round).is_none() {
                let verdict = watch.verdict(&round);
                if verdict != Service::Back {
                    let obstacles = watch.obstacles(&round);
                    let faults = round.faults.as_ref().map(|it| (&it.watched, &it.unseen));
                    println!("{verdict:?}: {obstacles:?}, {}", json!(faults));
                }
                return verdict == Service::Back;
            }
            rounds += 1;
            sleep(PAUSE).await;
        }
    }

    /// Answers each question with yes, and replaces all pods.
    async fn force(&mut self, request: &Value, stopped: &RestoreResult) {
        let mut request = request.clone();
        let objects = stopped.questions.iter().filter_map(|it| it.object.as_ref());
        request["revert"] = json!(Vec::from_iter(objects));
        self.undo(&request).await;
        self.mistaken.settle().await;

        let pods = format!("{CORE}/pods");
        done(
            self.mistaken
                .call("dev", Method::DELETE, &pods, &Value::Null)
                .await,
        );
        self.mistaken.settle().await;
    }
}

pub async fn run(seed: u64, circumstances: Circumstances, score: &mut Score) {
    let mut twins = Twins::new(seed, circumstances).await;
    let before = observed::ready_pods(&twins.mistaken);
    twins.stage().await;
    let now = observed::ready_pods(&twins.mistaken);
    let has_lost_pods = |twins: &Twins| {
        let after = observed::ready_pods(&twins.mistaken);
        let ready = |counts: &BTreeMap<String, usize>, name| counts.get(name).copied().unwrap_or(0);
        now.keys()
            .any(|it| ready(&after, it) < ready(&now, it).min(ready(&before, it)))
    };

    let case = format!("seed {seed}: {}", twins.describe());
    let mut errors = Vec::new();
    let mut request = json!({"undo": {"revision": twins.record.revision}, "restart": true});
    let mut result = twins.undo(&request).await;
    if twins.record.has_lost_claim {
        match result.cures.first().filter(|_| result.exit_code == 1) {
            Some(cure) => {
                request = cure.request.clone();
                result = twins.undo(&request).await;
            }
            None => errors.push("no cure is offered for the claim".to_owned()),
        }
    }
    println!("answer {seed}: {}", json!(result));
    let said = json!([
        result.not_back,
        result.kept,
        result.stale_pods,
        result.unchecked
    ]);

    twins.mistaken.settle().await;
    if has_lost_pods(&twins) {
        errors.push("the undo has cost ready pods, and asked nothing".to_owned());
    }
    if result.stopped && result.conflicts.is_empty() {
        score.stopped_for_harm += 1;
        twins.force(&request, &result).await;
        if !has_lost_pods(&twins) {
            errors.push(format!("the forced undo does not show the harm: {said}"));
        }
    }

    // `Undone` says nothing of a rollout that has no room yet, or of what a second writer does afterwards.
    let is_hindered = twins.circumstances.sick.is_some() || twins.circumstances.is_full;
    let has_writer = twins.circumstances.second_writer.is_some();
    let mut after_undo = None;
    if has_writer && !is_hindered {
        // A controller whose pods were refused tries again after a backoff.
        sleep(WAIT).await;
        twins.mistaken.settle().await;
        after_undo = Some(twins.differences().await);
    }

    let is_back = result.exit_code == 0 && twins.wait(&request, &result).await;
    let differences = twins.differences().await;
    if is_back && !differences.is_empty() {
        errors.push(format!("a false success of --wait, with {differences:?}"));
    }

    if !has_writer {
        twins.relieve().await;
        twins.mistaken.settle().await;
        after_undo = Some(twins.differences().await);
    }
    if let Some(left) = after_undo.filter(|it| result.is_complete() && !it.is_empty()) {
        errors.push(format!("a false Undone, with {left:?}"));
    }

    let agrees = is_back && differences.is_empty();
    let is_undisturbed = twins.circumstances == Circumstances::default();
    if twins.record.has_lost_claim && is_undisturbed && !agrees {
        errors.push(format!("the cure has not helped: {said}"));
    }
    let word = if agrees { "agrees" } else { "differs" };
    println!("{word} {case}: back {is_back}, {said}, {differences:?}");

    if is_undisturbed && !twins.record.has_conflict && !twins.record.has_lost_claim {
        score.plain += 1;
        score.agreeing += usize::from(agrees);
    }
    for name in twins.circumstances.names() {
        let (cases, successes) = score.met.entry(name).or_default();
        *cases += 1;
        *successes += usize::from(is_back);
    }
    score
        .errors
        .extend(errors.iter().map(|it| format!("{case}: {it}")));
}

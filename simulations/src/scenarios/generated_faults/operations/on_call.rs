//! Asks `why` once about what users see failing, and runs its advice with `--wait`. The node's model says whether that has repaired.

use std::time::Duration;

use http::Method;
use protocol::{RestoreRequest, RestoreResult, UndoSelection};
use release_gate::{Round, Service, ServiceWatch};
use serde_json::{Value, json};
use tokio::time::{Instant, sleep};
use types::json::{items, text};

use crate::scenarios::generated_faults::application::path_of;
use crate::scenarios::generated_faults::{Stage, responder};
use crate::workload::Answer;

const WAIT: Duration = Duration::from_secs(300);
/// Longer than the command's own interval, because each round costs a diagnosis and a dry run.
const ROUND: Duration = Duration::from_secs(20);

#[derive(Default)]
pub struct Outcome {
    /// For a case that is not repaired: the causes, the advice, and what came of it.
    pub answer: String,
    pub commands: Vec<String>,
    /// The events that the advice selected, and the objects that it wrote.
    pub undone: Vec<u64>,
    written: Vec<protocol::Key>,
    /// Of the wait, if an undo got that far.
    pub verdict: Option<Service>,
    pub is_repaired: bool,
    pub errors: Vec<String>,
}

impl Outcome {
    pub fn has_written(&self, object: &Value) -> bool {
        let path = path_of(object);
        self.written.iter().any(|key| {
            let plural = key.resource.rsplit('/').next().unwrap_or_default();
            path.ends_with(&format!("/{plural}/{}", key.name))
        })
    }
}

pub async fn respond(stage: &Stage) -> Outcome {
    let asked = failing_tier(stage).await;
    let path = format!(
        "/reckon/v1/why?resource=apps/deployments&namespace=shop&name={asked}&diagnose=true"
    );
    let diagnosis = &stage.get(&path).await["diagnosis"];
    let mut outcome = Outcome {
        answer: summary(diagnosis),
        ..Outcome::default()
    };

    let mut last_undo = None;
    for command in items(&diagnosis["repair"]["commands"]).iter().map(text) {
        outcome.commands.push(command.to_owned());
        let Some(arguments) = command.strip_prefix("reckon undo ") else {
            outcome
                .errors
                .extend(responder::run(stage, command).await.err());
            continue;
        };
        last_undo = undo(stage, request_of(arguments), &mut outcome).await;
    }

    if let Some((request, result)) = last_undo {
        outcome.verdict = Some(wait(stage, &request, &result).await);
    }
    if outcome.verdict == Some(Service::Back) && !is_whole(stage).await {
        let error = format!("{:?} is a false success", outcome.commands);
        outcome.errors.push(error);
    }
    outcome.is_repaired = !outcome.commands.is_empty() && recovers(stage).await;
    outcome
}

/// Whether the application is whole within a controller's back-off.
pub async fn recovers(stage: &Stage) -> bool {
    let began = Instant::now();
    loop {
        stage.settle().await;
        let is_whole = is_whole(stage).await;
        if is_whole || began.elapsed() >= WAIT {
            return is_whole;
        }
        sleep(ROUND / 4).await;
    }
}

async fn is_whole(stage: &Stage) -> bool {
    for tier in &stage.application.tiers {
        if !stage.is_healthy(tier).await {
            return false;
        }
    }
    for path in stage.application.objects.iter().map(path_of) {
        let answer = stage.harness.call(0, Method::GET, &path, None).await;
        if !matches!(answer, Answer::Done(_)) {
            return false;
        }
    }
    true
}

/// The front end, or else the victim. A fault that harms no running pod shows once the victim's pods are replaced.
async fn failing_tier(stage: &Stage) -> &'static str {
    let (front, victim) = (stage.application.tiers[0], stage.application.victim());
    if stage.is_healthy(front).await && stage.is_healthy(victim).await {
        stage.replace_pods(victim).await;
    }

    for tier in [front, victim] {
        if !stage.is_healthy(tier).await {
            return tier;
        }
    }
    panic!("nothing is broken");
}

/// After `Try:`, the person runs the command without `--dry-run`.
fn request_of(arguments: &str) -> RestoreRequest {
    let mut request = RestoreRequest::default();
    let mut selection = UndoSelection::default();
    let mut words = arguments.split(' ');
    while let Some(word) = words.next() {
        let mut value = || words.next().unwrap().trim_matches('\'').to_owned();
        match word {
            "--dry-run" => {}
            "--restart" => request.restart = true,
            "--id" => selection.id = Some(value().parse().unwrap()),
            "--field" => selection.only_fields.push(value()),
            "-n" => request.namespace = Some(value()),
            _ if selection.revision.is_none() => selection.revision = Some(word.parse().unwrap()),
            _ => selection.revisions.push(word.parse().unwrap()),
        }
    }

    request.undo = Some(selection);
    request
}

/// It answers no question, but runs the command that the result prints for pods that carry the change. None if the undo fails.
async fn undo(
    stage: &Stage,
    mut request: RestoreRequest,
    outcome: &mut Outcome,
) -> Option<(RestoreRequest, RestoreResult)> {
    loop {
        let result = restore(stage, &request).await?;
        outcome.undone.extend(&result.undone);
        let written = result
            .items
            .iter()
            .flatten()
            .filter(|it| it.purpose.is_none());
        outcome.written.extend(written.map(|it| it.key.clone()));

        if result.exit_code != 0 {
            outcome.answer += &format!(" not back: {}", json!([result.not_back, result.conflicts]));
            return None;
        }
        if result.restart.is_none() || request.restart {
            return Some((request, result));
        }
        request.restart = true;
    }
}

async fn restore(stage: &Stage, request: &RestoreRequest) -> Option<RestoreResult> {
    let (path, body) = ("/reckon/v1/restore", json!(request));
    let answer = stage
        .harness
        .call_as("responder", 0, Method::POST, path, Some(&body));
    match answer.await {
        Answer::Done(result) => Some(serde_json::from_value(result).unwrap()),
        refused => {
            println!("{body} failed: {refused}");
            None
        }
    }
}

async fn wait(stage: &Stage, request: &RestoreRequest, result: &RestoreResult) -> Service {
    let mut watch = ServiceWatch::new(request, result, WAIT);
    if watch.foregone().is_some() {
        return Service::NotBack;
    }

    let (began, query) = (Instant::now(), release_gate::after_undo(result));
    loop {
        stage.settle().await;
        let probes = watch.watch.needs_probes();
        let faults = stage
            .get(&format!("/reckon/v1/faults?{query}&probes={probes}"))
            .await;
        let round = Round {
            faults: Some(serde_json::from_value(faults).unwrap()),
            again: restore(stage, &watch.recheck()).await,
        };

        if watch.observe(began.elapsed(), &round).is_none() {
            return watch.verdict(&round);
        }
        sleep(ROUND).await;
    }
}

fn summary(diagnosis: &Value) -> String {
    let path = items(&diagnosis["path"])
        .iter()
        .map(|it| &it["key"]["name"]);
    let causes = items(&diagnosis["causes"]).iter().map(|it| {
        let change = &it["change"];
        json!([
            it["certainty"],
            change["actor"]["name"],
            change["key"],
            it["evidence"],
            it["caveats"]
        ])
    });
    json!([
        Vec::from_iter(path),
        Vec::from_iter(causes),
        diagnosis["repair"]
    ])
    .to_string()
}

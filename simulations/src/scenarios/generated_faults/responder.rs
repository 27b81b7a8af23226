//! Runs all advice of some diagnoses, as a person on call would, and reports what came of it.

use std::collections::BTreeSet;
use std::time::Duration;

use http::Method;
use serde_json::{Value, json};
use tokio::time::sleep;
use types::json::{items, text};

use super::Stage;
use super::application::{named, path_of};
use crate::workload::Answer;

/// Longer than a controller's back-off after the few refusals of a case.
const RECOVERY_S: u64 = 240;

#[derive(Default)]
pub struct Outcome {
    pub commands: Vec<String>,
    /// One of them came after `Try:` or `Restart:`.
    pub has_untested: bool,
    /// The application is whole, and no advice was about an innocent change.
    pub has_ended: bool,
    pub errors: Vec<String>,
}

/// Afterwards it undoes the `guilty` changes that remain, if the advice has undone one of them.
pub async fn follow(stage: &Stage, guilty: &[u64], diagnoses: &[&Value]) -> Outcome {
    let before = Census::of(stage).await;
    let mut outcome = Outcome::default();
    let mut undone = BTreeSet::new();
    let mut has_tested = false;
    for repair in diagnoses.iter().map(|it| &it["repair"]) {
        let is_tested = repair["kind"] == "undo";
        for command in items(&repair["commands"]).iter().map(text) {
            let revision = undone_by(command);
            if is_tested && revision.is_some_and(|it| !guilty.contains(&it)) {
                let error = format!("the undo of an innocent change is advised: {command}");
                outcome.errors.push(error);
            }
            if revision.is_some_and(|it| !undone.insert(it)) {
                continue;
            }

            let result = run(stage, command).await;
            outcome.errors.extend(result.err().filter(|_| is_tested));
            outcome.commands.push(command.to_owned());
            outcome.has_untested |= !is_tested;
            has_tested |= is_tested;
        }
    }
    if outcome.commands.is_empty() {
        return outcome;
    }

    let mut is_all_undone = guilty.iter().any(|it| undone.contains(it));
    for other in guilty.iter().filter(|it| !undone.contains(it)) {
        is_all_undone =
            is_all_undone && undo(stage, *other, json!({"restart": true})).await.is_ok();
    }

    let after = Census::after_recovery(stage).await;
    let is_whole = after.objects.len() == stage.application.objects.len()
        && after.tiers.len() == stage.application.tiers.len();
    outcome.has_ended = is_whole && undone.iter().all(|it| guilty.contains(it));

    let commands = &outcome.commands;
    if has_tested && is_all_undone && !is_whole {
        let error = format!("{commands:?} has not ended the fault");
        outcome.errors.push(error);
    }
    for lost in before.lost_in(&after) {
        let error = format!("{commands:?} has harmed {lost}");
        outcome.errors.push(error);
    }
    outcome
}

/// The application's objects that exist, and its tiers that work.
struct Census {
    objects: BTreeSet<String>,
    tiers: BTreeSet<String>,
}

impl Census {
    async fn of(stage: &Stage) -> Self {
        let mut objects = BTreeSet::new();
        for path in stage.application.objects.iter().map(path_of) {
            let answer = stage.harness.call(0, Method::GET, &path, None).await;
            if matches!(answer, Answer::Done(_)) {
                objects.insert(path);
            }
        }

        let mut tiers = BTreeSet::new();
        for tier in &stage.application.tiers {
            if stage.is_healthy(tier).await {
                tiers.insert((*tier).to_owned());
            }
        }
        Self { objects, tiers }
    }

    async fn after_recovery(stage: &Stage) -> Self {
        for _ in 0..RECOVERY_S / 4 {
            stage.settle().await;
            let mut is_back = true;
            for tier in &stage.application.tiers {
                is_back &= stage.is_healthy(tier).await;
            }
            if is_back {
                break;
            }
            sleep(Duration::from_secs(3)).await;
        }
        Self::of(stage).await
    }

    fn lost_in<'a>(&'a self, later: &'a Self) -> impl Iterator<Item = &'a String> {
        let objects = self.objects.difference(&later.objects);
        objects.chain(self.tiers.difference(&later.tiers))
    }
}

fn undone_by(command: &str) -> Option<u64> {
    let arguments = command.strip_prefix("reckon undo ")?;
    arguments.split(' ').next()?.parse().ok()
}

/// A dry run shows the conflicts and the pods that carry the change. Its undo then reverts the former, and restarts the latter.
pub async fn run(stage: &Stage, command: &str) -> Result<(), String> {
    if let Some(revision) = undone_by(command) {
        let is_dry_run = command.ends_with(" --dry-run");
        let restart = is_dry_run || command.ends_with(" --restart");
        let flags = json!({"restart": restart, "undo": {"revertConflicts": is_dry_run}});
        return undo(stage, revision, flags).await;
    }

    if let Some(pods) = command.strip_prefix("kubectl delete pod -n shop ") {
        for pod in pods.split_whitespace() {
            let path = format!("/api/v1/namespaces/shop/pods/{pod}");
            stage.harness.call(0, Method::DELETE, &path, None).await;
        }
        return Ok(());
    }

    let name = command.strip_prefix("kubectl rollout restart deployment/");
    let name = name.and_then(|it| it.strip_suffix(" -n shop"));
    let path = path_of(&named("Deployment", name.expect(command)));
    let annotations = json!({"kubectl.kubernetes.io/restartedAt": "as advised"});
    let restart = json!({"spec": {"template": {"metadata": {"annotations": annotations}}}});
    stage
        .send("responder", Method::PATCH, &path, &restart)
        .await;
    Ok(())
}

async fn undo(stage: &Stage, revision: u64, mut request: Value) -> Result<(), String> {
    request["undo"]["revision"] = revision.into();
    let path = "/reckon/v1/restore";
    let call = stage
        .harness
        .call_as("responder", 0, Method::POST, path, Some(&request));
    match call.await {
        Answer::Done(result) if result["exitCode"] == 0 => Ok(()),
        Answer::Done(result) => Err(format!("the undo of {revision} is incomplete: {result}")),
        refused => Err(format!("the undo of {revision} failed: {refused}")),
    }
}

//! `--wait`: follows the selected objects and the health of what they concern, and says whether the service is back.

use std::collections::BTreeSet;
use std::process::ExitCode;
use std::time::Duration;

use anyhow::Result;
use protocol::{Faults, HistoryPage, Key, RepairKind, RestoreRequest, RestoreResult};
use release_gate::{Foregone, Obstacle, Repetition, Round, Service, ServiceWatch};
use tokio::time::{Instant, sleep};

use super::stream;
use crate::commands::event_text;
use crate::commands::health_watch::{self, Subject};
use crate::commands::resource::escape;
use crate::output;
use crate::rest::Client;

/// The obstacles that are printed. Each may need a request.
const MAX_OBSTACLES: usize = 20;
/// The newest changes of an object that are searched for a user's.
const MAX_CHANGES: usize = 50;

/// Adds the flag to the commands that a result offers.
pub fn add_to_commands(answer: &mut RestoreResult, limit_s: u64) {
    let flag = if limit_s == super::DEFAULT_WAIT_S {
        " --wait".to_owned()
    } else {
        format!(" --wait={limit_s}s")
    };

    let questions = answer.questions.iter_mut();
    let answers = questions.flat_map(|it| [&mut it.yes, &mut it.no]);
    let others = answer
        .restart
        .iter_mut()
        .chain(&mut answer.earlier_operation);
    let managers = answer.taken_back.iter_mut();
    let others =
        others.chain(managers.flat_map(|it| it.first.iter_mut().chain(&mut it.afterwards)));
    for offer in answers.chain(&mut answer.cures).chain(others) {
        offer.command += &flag;
    }
}

/// `answer` has no masks.
pub async fn run(
    client: &Client,
    request: &RestoreRequest,
    answer: &RestoreResult,
    limit_s: u64,
) -> Result<ExitCode> {
    output::line("");
    if answer.manifests.is_some() {
        output::line("The service is not back, because a mirror changes nothing.");
        return Ok(ExitCode::FAILURE);
    }

    let mut watch = ServiceWatch::new(request, answer, Duration::from_secs(limit_s));
    if let Some(foregone) = watch.foregone() {
        output::line(match foregone {
            Foregone::StalePods => "The service is not back, because pods still carry the change.",
            Foregone::DeletionsLeft => {
                "The service is not known to be back, because this was only a part of an operation, and other objects that it deleted are still gone."
            }
            Foregone::Unchecked => {
                "The service is not known to be back, because some objects are unchecked."
            }
        });
        return Ok(ExitCode::FAILURE);
    }

    let namespace = request.namespace.as_deref();
    let query = release_gate::after_undo(answer);
    let subject = if query.is_empty() {
        Subject::all_in(client, namespace)
    } else {
        Subject::new(client, namespace, query)
    };

    let (round, failures) = poll(&subject, &mut watch).await;
    let verdict = watch.verdict(&round);
    if let Some(faults) = &round.faults {
        health_watch::report(faults, verdict == Service::Back)?;
    }
    report(client, &watch.obstacles(&round)).await;
    for failure in failures {
        output::eprint_line(&format!("error: {failure:#}"));
    }

    output::line(match verdict {
        Service::Back => health_watch::BACK,
        Service::NotBack => health_watch::NOT_BACK,
        Service::Unknown => {
            "It is not known whether the service is back, because the check is incomplete."
        }
    });
    Ok(if verdict == Service::Back {
        ExitCode::SUCCESS
    } else {
        ExitCode::FAILURE
    })
}

/// Returns the last round, and the failures of its requests.
async fn poll(subject: &Subject<'_>, watch: &mut ServiceWatch<'_>) -> (Round, Vec<anyhow::Error>) {
    let began = Instant::now();
    let mut printed = BTreeSet::new();
    loop {
        let mut round = Round::default();
        let mut failures = Vec::new();
        let answer = subject.faults(&watch.watch).await;
        let is_refused = subject.is_refused(&answer);
        match answer {
            Ok(faults) => round.faults = Some(faults),
            Err(error) => {
                failures.push(anyhow::Error::from(error).context("failed to read the health"))
            }
        }

        let recheck_began = Instant::now();
        let mut recheck = stream::Restore::new(watch.recheck()).without_progress();
        match recheck.run(subject.client).await {
            Ok(again) => round.again = Some(RestoreResult::clone(&again)),
            Err(error) => failures.push(error.context("failed to check the objects again")),
        }

        let repairs = round.faults.iter().flat_map(needed_commands);
        for line in repairs.chain(round.again.iter().flat_map(late_stale_pods)) {
            if printed.insert(line.clone()) {
                output::line(&line);
            }
        }

        let pause = watch.observe(began.elapsed(), &round);
        let Some(pause) = pause.filter(|_| !is_refused) else {
            return (round, failures);
        };
        // The dry run of a large scope must leave the server time for other work.
        sleep(pause.max(recheck_began.elapsed())).await;
    }
}

/// The repairs without which a wait cannot succeed, such as the deletion of a pod that blocks an operator's StatefulSet.
fn needed_commands(faults: &Faults) -> Vec<String> {
    let repairs = faults
        .groups
        .iter()
        .filter_map(|it| it.diagnosis.repair.as_ref());
    let restarts = repairs.filter(|it| it.kind == RepairKind::Restart && !it.commands.is_empty());
    let lines = restarts.map(|it| format!("{}. Run: {}", it.reason, it.commands.join("; ")));
    lines.map(|line| output::escape(&line)).collect()
}

/// The pods that have turned out to carry the change since the first result, and that do not end by themselves.
fn late_stale_pods(again: &RestoreResult) -> Vec<String> {
    let mut lasting = again.stale_pods.clone();
    lasting.retain(|it| !again.of_jobs.contains(&it.key));

    let mut lines = super::text::notes(" may carry the change", &lasting);
    if again.restart.is_some() {
        lines.push("To restart those pods, run this command again with --restart.".to_owned());
    }
    lines
}

async fn report(client: &Client, obstacles: &[Obstacle]) {
    for obstacle in obstacles.iter().take(MAX_OBSTACLES) {
        let line = match obstacle {
            Obstacle::Repeated(key, repetition) => {
                let who = last_user(client, key).await;
                let did = match repetition {
                    Repetition::Deleted => "deleted it again",
                    Repetition::Created => "created it again",
                    Repetition::Changed => "changed it again",
                };
                format!("{} not back: {who} {did}", event_text::key(key))
            }
            Obstacle::Unconfirmed(note) => format!("{} unchecked: {}", note.key, note.why),
            Obstacle::StalePod(note) => {
                format!("{} still carries the change: {}", note.key, note.why)
            }
            Obstacle::WithoutPods(key) => format!(
                "{} not back: it had ready pods before the change, and has none; if that is intended, name it with --keep",
                event_text::key(key)
            ),
        };
        output::line(&output::escape(&line));
    }

    if let more @ 1.. = obstacles.len().saturating_sub(MAX_OBSTACLES) {
        output::line(&format!("There are {more} more such objects."));
    }
}

/// Who last changed more than the object's status, after the restore. A deletion's last steps are a controller's, so a user comes first.
async fn last_user(client: &Client, key: &Key) -> String {
    let path = format!(
        "/reckon/v1/history?resource={}&namespace={}&name={}&limit={MAX_CHANGES}",
        escape(&key.resource),
        escape(&key.namespace),
        escape(&key.name)
    );
    let page = client.read::<HistoryPage>(&path).await.ok();
    let events = page.iter().flat_map(|it| &it.items).map(|it| &it.event);
    let edits = events
        .take_while(|it| it.restore.is_none())
        .filter(|it| it.intent != "Status");

    let by_user = edits
        .clone()
        .find(|it| it.actor.kind == protocol::ActorKind::User);
    match by_user.or(edits.last()) {
        Some(event) => format!(
            "at revision {}, {}",
            event.revision,
            event_text::actor(&event.actor)
        ),
        None => "somebody".to_owned(),
    }
}

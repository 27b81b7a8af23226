//! Diagnoses a workload by the refusal of its pods, or by the pod that is worst off.

use super::case::{Case, Rank, pod_spec};
use super::onset::{self, RECOVERY_MS};
use super::scene::{Checked, Decoded};
use super::{pod, refusal};
use crate::health::rules::{self, CRON_JOBS, JOBS, PODS, container_statuses, holds};
use eventstore::Time;
use serde_json::json;

pub(super) fn diagnose(case: &mut Case, workload: &Decoded) -> Checked<()> {
    let has_symptom = case.open(workload)?.is_some();
    // The status of a Job does not tell that its pods cannot start, and a crash loop has moments in which all is ready.
    if let Some(symptom) = examine(case, workload, has_symptom)? {
        case.diagnosis.symptom.get_or_insert(symptom);
        case.diagnosis.last_outage = None;
    }
    Ok(())
}

/// Returns the symptom that the pods show, if they show one.
pub(super) fn examine(
    case: &mut Case,
    workload: &Decoded,
    has_symptom: bool,
) -> Checked<Option<String>> {
    let (at, is_batch) = (
        case.scene.at,
        [JOBS, CRON_JOBS].contains(&&*workload.key().resource),
    );
    let creators = case.scene.creators(workload, at)?;
    if is_batch
        && !has_symptom
        && creators
            .iter()
            .all(|job| holds(&job.value["status"], "Complete").is_some())
    {
        return Ok(None);
    }
    let pods = case.scene.pods(workload, at)?;
    if (has_symptom || is_batch)
        && let Some(message) = refusal::reported(case, &creators, &pods)?
    {
        case.find_tested(workload, at)?;
        refusal::examine(case, workload, &message)?;
        return Ok(Some("its pods are refused".to_owned()));
    }
    let troubled = pods
        .iter()
        .filter_map(|pod| Some((trouble(pod, is_batch, case.scene.time)?, pod)));
    let troubled = troubled.filter(|(trouble, _)| has_symptom || *trouble <= Trouble::Crashing);
    if let Some((_, pod)) =
        troubled.min_by_key(|(trouble, pod)| (*trouble, pod.stored.stamps.created))
    {
        let (own, of_workload) = pod::examine(case, pod)?;
        case.begins(&own);
        case.begins(&of_workload);
        return Ok(
            pod::symptom(pod).map(|symptom| symptom.replacen("the pod", "one of its pods", 1))
        );
    }
    if has_symptom {
        case.find_tested(workload, at)?;
        case.follow(
            workload.key(),
            &|object| json!([pod_spec(object), object["spec"]["replicas"]]),
            Rank::Related,
            "no pod has started since",
        )?;
    }
    Ok(None)
}

/// The most telling first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Trouble {
    Stuck,
    Crashing,
    NotReady,
    Leaving,
}

fn trouble(pod: &Decoded, is_batch: bool, now: Time) -> Option<Trouble> {
    let (value, is_ready) = (&pod.value, rules::symptom(PODS, &pod.value).is_none());
    let has_failed = value["status"]["phase"] == "Failed";
    let is_stuck = container_statuses(value).any(|status| {
        types::simulated_pod::is_stuck(status) && status["lastState"]["terminated"].is_null()
    });
    let has_restarted = onset::restarts(value) > 0
        && onset::started(value).is_none_or(|start| now.since_ms(start) < RECOVERY_MS);
    match () {
        () if value["status"]["phase"] == "Succeeded" => None,
        () if pod.stored.is_terminating() || (has_failed && !is_batch) => {
            (!is_ready).then_some(Trouble::Leaving)
        }
        () if has_failed || is_stuck || value["spec"]["nodeName"].is_null() => Some(Trouble::Stuck),
        () if has_restarted => Some(Trouble::Crashing),
        () => (!is_ready).then_some(Trouble::NotReady),
    }
}

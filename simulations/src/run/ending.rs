//! The end of a run, after the faults: waits for convergence, checks the whole history, and restores it in both ways.

use super::{Checker, STEP};
use crate::agents::Agents;
use crate::cluster::SimCluster;
use crate::fakes::SimRng;
use crate::faults::Faults;
use crate::invariants::linearizable::KeyHistories;
use crate::invariants::{Violation, converged, linearizable, pruned, reported, restored, watched};
use crate::members::Operator;
use crate::objects::CONFIG_MAPS;
use crate::workload::{Answer, ClientLog, Records, call};
use archive::Archive;
use eventstore::View;
use http::Method;
use serde_json::{Value, json};
use tokio::time::sleep;

/// How long a healed cluster may take to converge.
const CONVERGE_S: u64 = 180;

/// Waits until the current membership change is complete, and every server lists exactly the running servers as voters.
pub(super) async fn finish_membership_change(
    operator: &mut Operator,
    cluster: &mut SimCluster,
    faults: &mut Faults,
    mut check: impl FnMut(&SimCluster) -> Result<(), Violation>,
) -> Result<(), Violation> {
    let mut reason = "a membership change is still in progress".to_owned();
    for _ in 0..CONVERGE_S {
        sleep(STEP).await;
        check(cluster)?;
        faults.heal(cluster).await;
        if operator.drain(cluster).await? {
            match membership_mismatch(cluster) {
                Some(mismatch) => reason = mismatch,
                None => return Ok(()),
            }
        }
    }
    Err(Violation::new("membership matches running servers", reason))
}

fn membership_mismatch(cluster: &SimCluster) -> Option<String> {
    let mut servers = cluster.names();
    servers.sort();
    cluster.alive().find_map(|(_, server, parts)| {
        let members = parts.replica.status().members;
        let voters = members.iter().filter(|member| member.voter);
        let mut voters: Vec<_> = voters.map(|member| member.name.clone()).collect();
        voters.sort();
        let detail = format!(
            "the servers are {servers:?}, but {} lists the members {members:?}",
            server.name
        );
        (voters != servers || members.len() != servers.len()).then_some(detail)
    })
}

/// Waits until the cluster is converged in three consecutive steps.
pub(super) async fn converge(
    cluster: &mut SimCluster,
    faults: &mut Faults,
    agents: &Agents,
    mut check: impl FnMut(&SimCluster) -> Result<(), Violation>,
) -> Result<View, Violation> {
    let mut reason = String::new();
    let mut converged_steps = 0;
    for _ in 0..CONVERGE_S {
        sleep(STEP).await;
        check(cluster)?;
        faults.heal(cluster).await;
        let views: Vec<_> = cluster
            .alive()
            .map(|(_, server, parts)| (server.name.clone(), parts.replica.view()))
            .collect();
        let missing = converged::missing(&views, cluster.members().count());
        match missing.or_else(|| reported::difference(&views.first()?.1, agents.reports())) {
            Some(missing) => (reason, converged_steps) = (missing, 0),
            None => converged_steps += 1,
        }
        if converged_steps >= 3
            && let Some((_, view)) = views.into_iter().next()
        {
            return Ok(view);
        }
    }
    let statuses = cluster.alive().map(|(_, server, parts)| {
        let status = parts.replica.status();
        format!(
            "{} {} in term {}, leader {:?}, revision {}, fault {:?}",
            server.name, status.role, status.term, status.leader, status.revision, status.fault
        )
    });
    let statuses: Vec<_> = statuses.collect();
    Err(converged::violation(format!(
        "not reached within {CONVERGE_S} s after the faults ended: {reason}; {}",
        statuses.join("; ")
    )))
}

/// Checks both kinds of restore: from the archive into a new cluster, at a random revision and at the last one; and through the API into
/// the live cluster, to a random revision and back.
pub(super) async fn check_restores(
    cluster: &mut SimCluster,
    faults: &mut Faults,
    agents: &Agents,
    checker: &mut Checker,
    archive: &Archive,
    rng: &SimRng,
) -> Result<(), Violation> {
    let Some((_, server, parts)) = cluster.alive().next() else {
        return Err(converged::violation("no server is running".to_owned()));
    };
    let (name, store) = (server.name.clone(), parts.replica.store().clone());
    let secrets = &parts.api.registry().secrets().clone();
    let failed = |detail: String| Violation::new("restore matches history", detail);
    let end = store.view().revision;
    // If history is pruned, choose a revision that the advancing horizon will not reach.
    let random_revision = || {
        let first = match store.view().retention.complete_from() {
            0 => 1,
            horizon => horizon.midpoint(end),
        };
        let at = store.event_end(rng.between(first, end));
        at.map_err(|error| failed(error.to_string()))
    };
    restored::archive(archive, &store).await?;
    for at in [random_revision()?, end] {
        restored::check_archive_restore(archive, &store, secrets, at, rng.clone()).await?;
    }
    // The second restore undoes the first. Both add revisions, so a hold keeps their targets from being pruned.
    let at = random_revision()?;
    let hold = json!({"name": "undo", "at": at.to_string()});
    post(cluster, &name, "/reckon/v1/holds", &hold).await?;
    for at in [at, end] {
        let mut then = restored::desired_at(&store, secrets, at)?;
        restored::mark_finished_since(&store, at, &mut then)?;
        restored::keep_present_settings(&store, secrets, &mut then)?;
        let body = json!({"at": at.to_string()});
        let result = post(cluster, &name, "/reckon/v1/restore", &body).await?;
        let view = converge(cluster, faults, agents, |cluster| {
            checker.check_servers(cluster)
        })
        .await?;
        let now = restored::desired_at(&store, secrets, view.revision)?;
        restored::check_equal(&then, &now).map_err(|violation| {
            let said = json!([result["left"], result["warnings"], result["liveState"]]);
            failed(format!("{}; it said: {said}", violation.detail))
        })?;
    }
    Ok(())
}

/// Sends an operator's POST request that must succeed.
async fn post(
    cluster: &SimCluster,
    server: &str,
    path: &str,
    body: &Value,
) -> Result<Value, Violation> {
    let (frontends, net) = (&cluster.frontends, &cluster.net);
    let body = Some(body);
    match call(frontends, net, "operator", server, Method::POST, path, body).await {
        Answer::Done(result) => Ok(result),
        answer => Err(Violation::new(
            "restore matches history",
            format!("{path}: {answer}"),
        )),
    }
}

/// Waits until all informers have received the last change.
pub(super) async fn wait_for_informers(
    client_log: &ClientLog,
    checker: &Checker,
    view: &View,
) -> Result<(), Violation> {
    let last = view.last_change(CONFIG_MAPS);
    let selected = checker.history_checker.selected.values().flatten();
    let last_selected = selected.map(|(revision, _)| *revision).max().unwrap_or(0);
    let has_arrived = |records: &Records| {
        records.received.has_reached(last) && records.selected.has_reached(last_selected)
    };
    for _ in 0..CONVERGE_S {
        if has_arrived(&client_log.lock()) {
            return Ok(());
        }
        sleep(STEP).await;
    }
    let detail = format!("not all informers received revision {last} within {CONVERGE_S} s");
    Err(Violation::new(watched::INVARIANT, detail))
}

/// Waits until every server has pruned the history before the horizon.
pub(super) async fn wait_for_pruning(cluster: &SimCluster) -> Result<(), Violation> {
    let mut reason = String::new();
    for _ in 0..CONVERGE_S {
        let mut all = true;
        for (_, server, parts) in cluster.alive() {
            if let Some(pending) = pruned::pending(parts.replica.store())? {
                (all, reason) = (false, format!("{}: {pending}", server.name));
            }
        }
        if all {
            return Ok(());
        }
        sleep(STEP).await;
    }
    Err(Violation::new("compaction completes", reason))
}

/// Verifies each server's digest chain and pruning, and checks all recorded responses against history. Returns the number
/// of expired renewals.
pub(super) fn check_history(
    cluster: &SimCluster,
    checker: &mut Checker,
    client_log: &ClientLog,
    view: &View,
) -> Result<u64, Violation> {
    for (_, server, parts) in cluster.alive() {
        let store = parts.replica.store();
        let verified = store.verify(1..=view.revision, |_| ());
        verified.map_err(|error| {
            Violation::new("digest chain verifies", format!("{}: {error}", server.name))
        })?;
        pruned::check(store)?;
    }
    let Some((_, _, parts)) = cluster.alive().next() else {
        return Err(converged::violation("no server is running".to_owned()));
    };
    let store = parts.replica.store();
    checker.history_checker.check(store, view, client_log)?;
    let mut expired = 0;
    for (_, _, parts) in cluster.alive() {
        let complete = &checker.history_checker.complete;
        expired += complete.check(parts.replica.store(), 1..=view.revision)?;
    }
    let client_log = client_log.lock();
    let mut keys = client_log.seen_keys();
    keys.extend(view.list(CONFIG_MAPS, None).map(|object| &object.key));
    let mut histories = KeyHistories::new();
    for key in keys {
        histories.insert(
            key.clone(),
            checker.history_checker.key_history(store, key)?,
        );
    }
    linearizable::check(&client_log.operations, &histories)?;
    let horizon = store.view().retention.horizon_of(CONFIG_MAPS);
    client_log.received.check(&histories, horizon)?;
    let selected = &checker.history_checker.selected;
    client_log.selected.check(selected, horizon)?;
    Ok(expired)
}

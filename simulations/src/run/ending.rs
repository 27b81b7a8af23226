//! The end of a run, after the faults: waits for convergence, checks the whole history, and restores it in both ways.

use super::{STEP, Watcher};
use crate::cluster::SimCluster;
use crate::fakes::SimRng;
use crate::faults::Faults;
use crate::invariants::linearizable::Pasts;
use crate::invariants::{Violation, converged, linearizable, pruned, restored, watched};
use crate::members::Operator;
use crate::objects::MAPS;
use crate::workload::{Answer, Told, ask};
use eventstore::View;
use history::archive::Archive;
use http::Method;
use serde_json::{Value, json};
use tokio::time::sleep;

/// How long a healed cluster may take to converge.
const CONVERGE_S: u64 = 180;

/// Lets the operator end what is under way; then the servers that run are the members, as each of them knows.
pub(super) async fn rest(
    operator: &mut Operator,
    cluster: &mut SimCluster,
    faults: &mut Faults,
) -> Result<(), Violation> {
    let mut why = "a membership change is still in progress".to_owned();
    for _ in 0..CONVERGE_S {
        sleep(STEP).await;
        faults.heal(cluster).await;
        if operator.rest(cluster).await? {
            match amiss(cluster) {
                Some(amiss) => why = amiss,
                None => return Ok(()),
            }
        }
    }
    Err(Violation::new("membership matches running servers", why))
}

fn amiss(cluster: &SimCluster) -> Option<String> {
    let mut there = cluster.names();
    there.sort();
    cluster.alive().find_map(|(_, server, parts)| {
        let members = parts.replica.status().members;
        let voters = members.iter().filter(|member| member.voter);
        let mut voters: Vec<_> = voters.map(|member| member.name.clone()).collect();
        voters.sort();
        let what = format!(
            "the servers are {there:?}, but {} lists the members {members:?}",
            server.name
        );
        (voters != there || members.len() != there.len()).then_some(what)
    })
}

/// Waits until all servers stand at one revision with everything done, twice in a row.
pub(super) async fn converge(
    cluster: &mut SimCluster,
    faults: &mut Faults,
    watcher: &mut Watcher,
) -> Result<View, Violation> {
    let mut why = String::new();
    let mut quiet = 0;
    for _ in 0..CONVERGE_S {
        sleep(STEP).await;
        watcher.look(cluster)?;
        faults.heal(cluster).await;
        let views: Vec<_> = cluster
            .alive()
            .map(|(_, server, parts)| (server.name.clone(), parts.replica.view()))
            .collect();
        match converged::missing(&views, cluster.members().count()) {
            Some(missing) => (why, quiet) = (missing, 0),
            None => quiet += 1,
        }
        if quiet >= 3
            && let Some((_, view)) = views.into_iter().next()
        {
            return Ok(view);
        }
    }
    let standing = cluster.alive().map(|(_, server, parts)| {
        let status = parts.replica.status();
        format!(
            "{} {} in term {}, leader {:?}, revision {}, fault {:?}",
            server.name, status.role, status.term, status.leader, status.revision, status.fault
        )
    });
    let standing: Vec<_> = standing.collect();
    Err(converged::violation(format!(
        "not reached within {CONVERGE_S} s after the faults ended: {why}; {}",
        standing.join("; ")
    )))
}

/// What was is made again: by a new cluster's state of the archive, as of some moment and of the end; and by a restore that anybody may ask
/// for, to some moment and back.
pub(super) async fn restore(
    cluster: &mut SimCluster,
    faults: &mut Faults,
    watcher: &mut Watcher,
    archive: &Archive,
    rng: &SimRng,
) -> Result<(), Violation> {
    let Some((_, server, parts)) = cluster.alive().next() else {
        return Err(converged::violation("no server is running".to_owned()));
    };
    let (name, store) = (server.name.clone(), parts.replica.store().clone());
    let secrets = &parts.api.registry().secrets().clone();
    let failed = |what: String| Violation::new("restore matches history", what);
    let end = store.view().revision;
    // Where history is pruned, far enough from the horizon that it stays behind.
    let moment = || {
        let first = match store.horizon() {
            0 => 1,
            horizon => horizon.midpoint(end),
        };
        let at = store.event_end(rng.between(first, end));
        at.map_err(|error| failed(error.to_string()))
    };
    restored::archive(archive, &store).await?;
    for at in [moment()?, end] {
        restored::through_the_archive(archive, &store, secrets, at, rng.clone()).await?;
    }
    // Each restore makes as much history as it finds changed, and the second undoes the first.
    let at = moment()?;
    let hold = json!({"name": "undo", "at": at.to_string()});
    operate(cluster, &name, "/reckon/v1/holds", &hold).await?;
    for at in [at, end] {
        let then = restored::desired_at(&store, secrets, at)?;
        let asked = json!({"at": at.to_string()});
        operate(cluster, &name, "/reckon/v1/restore", &asked).await?;
        let view = converge(cluster, faults, watcher).await?;
        restored::same(
            &then,
            &restored::desired_at(&store, secrets, view.revision)?,
        )?;
    }
    Ok(())
}

/// Asks a server for something that it has no reason to refuse.
async fn operate(
    cluster: &SimCluster,
    server: &str,
    path: &str,
    body: &Value,
) -> Result<(), Violation> {
    let (fronts, net) = (&cluster.fronts, &cluster.net);
    let body = Some(body);
    match ask(fronts, net, "operator", server, Method::POST, path, body).await {
        Answer::Done(_) => Ok(()),
        answer => Err(Violation::new(
            "restore matches history",
            format!("{path}: {answer}"),
        )),
    }
}

/// Waits until all who watch were told of the last change.
pub(super) async fn tell(told: &Told, view: &View) -> Result<(), Violation> {
    let last = view.last_change(MAPS);
    for _ in 0..CONVERGE_S {
        if told.lock().all_know(last) {
            return Ok(());
        }
        sleep(STEP).await;
    }
    let what = format!("not all informers received revision {last} within {CONVERGE_S} s");
    Err(Violation::new(watched::INVARIANT, what))
}

/// Waits until every server has removed what is before the horizon.
pub(super) async fn prune(cluster: &SimCluster) -> Result<(), Violation> {
    let mut why = String::new();
    for _ in 0..CONVERGE_S {
        let mut all = true;
        for (_, server, parts) in cluster.alive() {
            if let Some(left) = pruned::left(parts.replica.store())? {
                (all, why) = (false, format!("{}: {left}", server.name));
            }
        }
        if all {
            return Ok(());
        }
        sleep(STEP).await;
    }
    Err(Violation::new("compaction completes", why))
}

pub(super) fn check_history(
    cluster: &SimCluster,
    watcher: &mut Watcher,
    told: &Told,
    view: &View,
) -> Result<(), Violation> {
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
    watcher.historian.check(store, view, told)?;
    let told = told.lock();
    let mut keys = told.named();
    keys.extend(view.list(MAPS, None).map(|object| &object.key));
    let mut pasts = Pasts::new();
    for key in keys {
        pasts.insert(key.clone(), watcher.historian.past(store, key)?);
    }
    linearizable::check(&told.operations, &pasts)?;
    let watches = told.watched.values().flatten();
    watched::check(watches, &told.reads, &pasts, store.horizon())
}

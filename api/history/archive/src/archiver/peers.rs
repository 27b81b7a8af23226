//! The calls between servers about the archive. They make no request to the store.

use apiserver::registry::outbound;
use replica::Replica;
use replica::peer_calls::{ask_peers, serve_peers};
use tokio::time::sleep;

use super::context::Context;
use crate::identity::Identity;
use crate::reports::{Assignment, Report};
use crate::status::{ArchiveStatus, ask_leader, record_leader_status, update};

/// Takes an [`Assignment`], and returns a [`Report`], both as JSON.
const METHOD: &str = "archive-report";
const FOLLOW_TICKS: u32 = 5;

/// Whether this server leads, and has applied all earlier terms. The history of a fenced one is not the majority's.
pub(super) fn is_archiver(replica: &Replica) -> bool {
    let view = replica.view();
    let status = replica.node().status();
    status.leads()
        && view.position.term == status.term
        && replica.refusal().is_none()
        && view.level > 0
        && !outbound::is_disabled(&view)
}

/// A follower asks the leader how far it has archived. Never returns.
pub(super) async fn follow(context: &Context) {
    loop {
        sleep(context.tick * FOLLOW_TICKS).await;
        if let Some((leader, status)) = ask_leader(&context.replica).await
            && !is_archiver(&context.replica)
        {
            update(&context.shared, |it| {
                record_leader_status(it, &leader, &status)
            });
        }
    }
}

/// The leader names the prover, and collects the reports. Never returns.
pub(super) async fn assign(context: &Context) {
    let Context {
        replica, shared, ..
    } = context;
    serve_peers(replica, METHOD, shared, |shared, json| {
        let assignment = serde_json::from_slice(json).ok();
        let report = assignment.map(|assignment| update(shared, |it| accept(it, assignment)));
        serde_json::to_vec(&report).unwrap_or_default().into()
    });
    loop {
        sleep(context.tick).await;
        if !is_archiver(replica) {
            update(shared, |it| {
                it.reports.peers.clear();
                it.reports.finding = None;
            });
            continue;
        }
        let leader = replica.name().to_owned();
        let identity = Identity::of(&replica.view()).map(|it| it.id);
        let assignment = update(shared, |it| Assignment {
            process: it.process,
            prover: it.reports.follower_to_prove().unwrap_or(leader.clone()),
            leader,
            identity,
            branch: it.branch.clone(),
            archived: it.passed,
            list_from: it.listed_from,
        });
        update(shared, |it| it.reports.accept(assignment.clone()));
        let json = serde_json::to_vec(&assignment).unwrap_or_default();
        let answers = ask_peers(replica, METHOD, json.into()).await.into_iter();
        let peers =
            answers.filter_map(|(name, json)| Some((name, serde_json::from_slice(&json).ok()?)));
        update(shared, |it| it.reports.record(peers.collect(), &assignment));
    }
}

fn accept(status: &mut ArchiveStatus, assignment: Assignment) -> Report {
    status.reports.accept(assignment);
    Report {
        url: status.url.clone(),
        ..status.reports.own.clone()
    }
}

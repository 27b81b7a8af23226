//! What servers tell each other about the archive, in the exchange between peers. It makes no request to the store.

use std::collections::BTreeMap;

use apiserver::registry::outbound;
use replica::Replica;
use serde::{Deserialize, Serialize};
use tokio::time::sleep;
use uuid::Uuid;

use super::context::Context;
use crate::identity::Identity;
use crate::reports::{Assignment, Report};
use crate::status::{ArchiveStatus, LeaderStatus, ask_leader, record_leader_status, update};

const SECTION: &str = "archive";
const FOLLOW_TICKS: u32 = 5;

/// One server's part in the archive. A wire format.
#[derive(Serialize, Deserialize)]
struct Section {
    process: Uuid,
    /// How far the archive reaches, as far as this server knows.
    revision: Option<u64>,
    /// The leader's own, or the one that a follower has accepted.
    assignment: Option<Assignment>,
    /// It is about that assignment's archive.
    report: Report,
}

/// Whether this server leads, and has applied all earlier terms. The history of a fenced one is not the majority's.
pub(super) fn is_archiver(replica: &Replica) -> bool {
    let view = replica.view();
    let status = replica.node().status();
    status.leads()
        && view.position.term == status.term
        && replica.refusal().is_none()
        && replica.has_reached_floor()
        && !outbound::is_disabled(&view)
}

/// A follower learns how far the leader has archived. Never returns.
pub(super) async fn follow(context: &Context) {
    loop {
        sleep(context.tick * FOLLOW_TICKS).await;
        if let Some((leader, status)) = leader_status(&context.replica).await
            && !is_archiver(&context.replica)
        {
            update(&context.shared, |it| {
                record_leader_status(it, &leader, &status)
            });
        }
    }
}

/// A leader without a section is asked: it has just started, or has no archive.
async fn leader_status(replica: &Replica) -> Option<(String, LeaderStatus)> {
    let (_, leader) = replica.node().term_and_leader()?;
    let mut sections = replica.sections::<Section>(SECTION).into_iter();
    match sections.find(|(name, _)| *name == leader.name) {
        Some((name, section)) => Some((name, Some((section.report.url, section.revision)))),
        None => ask_leader(replica).await,
    }
}

/// The leader names the prover and collects the reports, and a follower takes its assignment. Never returns.
pub(super) async fn assign(context: &Context) {
    let Context {
        replica, shared, ..
    } = context;
    loop {
        sleep(context.tick).await;
        let sections = replica.sections::<Section>(SECTION);
        let processes = sections.iter().map(|(name, it)| (name.clone(), it.process));
        update(shared, |it| it.reports.leaders.extend(processes));

        if is_archiver(replica) {
            lead(context, sections);
        } else {
            take_assignment(context, sections);
        }

        let section = update(shared, |it| Section {
            process: it.process,
            revision: it.revision,
            assignment: it.reports.assignment(),
            report: own_report(it),
        });
        replica.publish(SECTION, &section);
    }
}

fn lead(context: &Context, sections: Vec<(String, Section)>) {
    let Context {
        replica, shared, ..
    } = context;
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

    let mut reports = BTreeMap::new();
    for (name, section) in sections {
        if section
            .assignment
            .is_some_and(|it| it.is_about(&assignment))
        {
            reports.insert(name, section.report);
        }
    }
    update(shared, |it| it.reports.record(reports, &assignment));
}

fn take_assignment(context: &Context, sections: Vec<(String, Section)>) {
    let leader = context
        .replica
        .node()
        .term_and_leader()
        .map(|(_, it)| it.name);
    let mut sections = sections.into_iter();
    let of_leader = sections.find(|(name, _)| Some(name) == leader.as_ref());
    // A new leader's section may still have its predecessor's assignment.
    let assignment = of_leader.and_then(|(name, it)| it.assignment.filter(|it| it.leader == name));

    update(&context.shared, |it| {
        it.reports.peers.clear();
        it.reports.finding = None;
        if let Some(assignment) = assignment {
            it.reports.accept(assignment);
        }
    });
}

fn own_report(status: &ArchiveStatus) -> Report {
    Report {
        url: status.url.clone(),
        ..status.reports.own.clone()
    }
}

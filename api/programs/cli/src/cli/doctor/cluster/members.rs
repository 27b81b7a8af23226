//! Whether the servers reach each other and form a majority.

use std::collections::BTreeSet;

use client::commands::quorum::{Liveness, Majority, Quorum};
use client::commands::quorum_note;
use client::rest::RequestError;

use super::survey::{Server, Survey};
use crate::cli::doctor::report::{Check, Row};

const REPAIR_SERVER: &str = "run 'reckon doctor' on that server, which checks its process, firewall and certificate. If it is lost, replace it, beginning with 'reckon member remove'";

/// Compares what this command reaches with what the servers reach, which tells a firewall from a server that is down.
pub fn reachability(survey: &Survey) -> Vec<Row> {
    let quorum = survey.quorum();
    let peers = quorum.as_ref().map_or(&[][..], |it| &it.source.members);
    let row = |server: &Server| {
        let (name, url) = (server.name(), server.member.server.url());
        let peer = peers.iter().find(|peer| peer.name == name);
        let answers_leader = peer.and_then(|peer| peer.answers);
        let Err(error) = &server.member.status else {
            return match peer.filter(|_| answers_leader == Some(false)) {
                Some(peer) => Check::Servers.finding(
                    format!("{name} responds to this command, but not to the leader"),
                    format!("admit TCP to {} from the other servers, and read both logs for a rejected certificate", peer.address),
                ),
                None => Check::Servers.ok(format!("{name} responds at {url}")),
            };
        };
        let message = error.to_string();
        if !matches!(error, RequestError::Unreachable { .. }) {
            let remedy = "use the kubeconfig of an administrator of this cluster";
            return Check::Servers.finding(format!("{name}: {message}"), remedy);
        }
        let firewall = "the other servers reach it, so a firewall, a route or an old address in the kubeconfig keeps this machine from it; run 'reckon doctor' on that server";
        let liveness = quorum.as_ref().map(|it| it.liveness(name));
        match (liveness, server.member.in_kubeconfig) {
            (Some(Liveness::Up), true) => Check::Servers.finding(message, firewall),
            // As for a client behind a load balancer.
            (Some(Liveness::Up), false) => Check::Servers.note(message, firewall),
            (Some(Liveness::Down), _) => Check::Servers.finding(
                format!("{message}; no server reaches it either"),
                REPAIR_SERVER,
            ),
            _ if peer.is_none() && !peers.is_empty() => Check::Servers.finding(
                message,
                "no member has that address; repair the load balancer, or get a new kubeconfig with 'reckon kubeconfig'",
            ),
            _ => Check::Servers.finding(message, REPAIR_SERVER),
        }
    };
    let mut rows = Vec::from_iter(survey.servers.iter().map(row));
    if let Some(view) = quorum.as_ref().map(|it| it.view) {
        let links = quorum_note::broken_links(view.resilience).into_iter();
        rows.extend(links.map(|link| Check::Servers.finding(link, quorum_note::LINK_REMEDY)));
    }
    rows
}

pub fn majority(survey: &Survey) -> Vec<Row> {
    let Some(quorum) = survey.quorum() else {
        return Vec::new();
    };
    let voters = quorum.voters();
    if !survey.has_majority {
        return vec![match quorum.majority {
            Majority::Lost => Check::Majority.finding(
                format!("no majority of the {voters} voters confirms a leader to the servers that respond, so they accept no writes"),
                "bring the other servers back. If a majority is lost for good, follow operate/recovery.md in the manual",
            ),
            Majority::Confirmed | Majority::Electing | Majority::Unknown => Check::Majority.finding(
                "no server that responds to this command is ready",
                "repair the other findings, and run 'reckon status' on each server",
            ),
        }];
    }
    let leader = quorum.source.leader.as_deref().unwrap_or("the leader");
    if matches!(voters, 1 | 2) {
        return vec![Check::Majority.note(
            format!(
                "{leader} has a majority, but the loss of any voter (of {voters}) stops the cluster"
            ),
            "run three servers; 'reckon token create server' prints a token for joining",
        )];
    }
    let confirmed = format!("a majority of the {voters} voters confirms {leader} as the leader");
    let mut rows = vec![Check::Majority.ok(confirmed), losses(&quorum)];

    let not_counted = quorum.resilience().map(quorum_note::not_counted);
    let remedy = "wait if it is catching up; otherwise check its disk, and its link to the leader";
    rows.extend(
        not_counted
            .into_iter()
            .flatten()
            .map(|it| Check::Majority.finding(it, remedy)),
    );
    rows
}

fn losses(quorum: &Quorum) -> Row {
    let at_risk = quorum.voters_at_risk();
    if !at_risk.is_empty() {
        return Check::Majority.finding(
            quorum_note::would_stop(at_risk),
            "repair the findings of the checks 'servers' and 'health' before you restart or upgrade a server",
        );
    }
    match quorum.resilience() {
        Some(resilience) if resilience.unknown.is_empty() => {
            Check::Majority.ok("the cluster can lose any one voter")
        }
        _ => Check::Majority.skipped(format!(
            "what the cluster can lose is unknown: {}",
            quorum_note::WHY_UNKNOWN
        )),
    }
}

pub fn versions(survey: &Survey) -> Option<Row> {
    let versions = survey
        .statuses()
        .filter_map(|it| it.build.version.as_deref());
    let versions = BTreeSet::from_iter(versions);
    (versions.len() > 1).then(|| {
        Check::Health.note(
            format!(
                "the servers run different versions: {}",
                Vec::from_iter(versions).join(", ")
            ),
            "'reckon upgrade status' names the next step",
        )
    })
}

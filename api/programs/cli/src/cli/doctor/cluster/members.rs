//! Whether the servers reach each other and form a majority.

use std::collections::BTreeSet;

use client::rest::RequestError;

use super::survey::{Server, Survey};
use crate::cli::doctor::report::{Check, Row};

/// Compares what this command reaches with what the leader reaches, which tells a firewall from a server that is down.
pub fn reachability(survey: &Survey) -> Vec<Row> {
    let peers = survey.best().map_or(&[][..], |status| &status.members);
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
        let firewall = "it responds to the leader, so a firewall or a route keeps this machine from it; run 'reckon doctor' on that server";
        match (answers_leader, server.member.in_kubeconfig) {
            (Some(true), true) => Check::Servers.finding(message, firewall),
            // As for a client behind a load balancer.
            (Some(true), false) => Check::Servers.note(message, firewall),
            _ if peer.is_none() && !peers.is_empty() => Check::Servers.finding(
                message,
                "no member has that address; repair the load balancer, or get a new kubeconfig with 'reckon kubeconfig'",
            ),
            _ => Check::Servers.finding(
                message,
                "run 'reckon doctor' on that server, which checks its process, firewall and certificate. If it is lost, replace it, beginning with 'reckon member remove'",
            ),
        }
    };
    survey.servers.iter().map(row).collect()
}

pub fn majority(survey: &Survey) -> Option<Row> {
    let best = survey.best()?;
    let voters = best.members.iter().filter(|peer| peer.voter).count();
    if !survey.has_majority {
        return Some(Check::Majority.finding(
            format!("no majority of the {voters} voters confirms a leader, so the cluster accepts no writes"),
            "bring the other servers back. If a majority is lost for good, follow operate/recovery.md in the manual",
        ));
    }
    let leader = best.leader.as_deref().unwrap_or("the leader");
    Some(match voters {
        1 | 2 => Check::Majority.note(
            format!(
                "{leader} has a majority, but the loss of any voter (of {voters}) stops the cluster"
            ),
            "run three servers; 'reckon token create server' prints a token for joining",
        ),
        _ => Check::Majority.ok(format!(
            "a majority of the {voters} voters confirms {leader} as the leader"
        )),
    })
}

pub fn versions(survey: &Survey) -> Option<Row> {
    let versions = survey.statuses().map(|it| it.build.version.as_deref());
    let versions = BTreeSet::from_iter(versions.map(|it| it.unwrap_or("0.2 or earlier")));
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

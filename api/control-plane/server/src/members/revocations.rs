//! `/reckon/v1/revocations`: lists and revokes certificates.
//!
//! A revocation that would leave no majority is refused. One that locks out its author or the administrator's kubeconfig must be forced.

use super::{Settings, body, conflict, join};
use apiserver::request::RequestContext;
use apiserver::response::{Reply, unavailable};
use apiserver::server_write;
use eventstore::{Command, Time, View};
use protocol::{NewRevocation, RevocationRequest};
use replica::membership::{record, stored};
use security::authority::{NODE_USER_PREFIX, issued};
use security::peer_certificates::{self, Answer, Member};
use security::revocation::{Revocation, RevocationList, Target};
use std::time::Duration;
use types::error::StatusError;

/// The user of `admin.kubeconfig`.
const ADMINISTRATOR: &str = "admin";
/// The public keys of service account tokens, with the signing server as their namespace.
const TOKEN_KEYS: &str = eventstore::Hidden::TokenKeys.name();
const TEXT_BYTES_MAX: usize = 512;
/// How long a client that has revoked its own certificate stays connected, so that it gets the answer.
const ANSWER_TIME: Duration = Duration::from_millis(500);

pub(super) async fn list(call: &RequestContext, settings: &Settings) -> Result<Reply, StatusError> {
    let view = call.replica().linearizable(call.deadline).await;
    let view = view.map_err(|error| unavailable(&error))?;
    let list = settings.connections.revocations(&view);
    let revocations = list.all.iter().map(describe).collect();
    Ok(Reply::json(200, &protocol::RevocationList { revocations }))
}

pub(super) async fn create(
    call: &RequestContext,
    settings: &Settings,
) -> Result<Reply, StatusError> {
    let asked: RevocationRequest = body(call)?;
    let target = parse(&asked).map_err(StatusError::bad_request)?;
    let replica = call.replica();
    let by = call.user.impersonator.as_ref().unwrap_or(&call.user.name);
    let members = peer_certificates::ask_all(replica, &settings.trust).await;
    let mut answer = NewRevocation::default();
    let mut reprieve = None;
    server_write::hidden(replica, &mut call.request(), call.deadline, |view| {
        let list = RevocationList::of(view);
        let mut revocation = Revocation {
            target: target.clone(),
            keys: Vec::new(),
            at_ms: list.time_of_revocation(replica),
            by: by.clone(),
            reason: asked.reason.clone(),
        };
        let servers = revoked_servers(&revocation, &members);
        revocation.keys = keys(view, &target, &servers, &members);
        ensure_majority(&list, &servers, &members).map_err(conflict)?;
        if !asked.force {
            ensure_no_lockout(settings, &revocation)?;
        }
        let mut draft = list.append(&revocation).map_err(conflict)?;
        if let Command::Objects(changes) = &mut draft.command {
            let keys = servers.iter();
            let keys = keys.flat_map(|server| view.list(TOKEN_KEYS, Some(server.as_str())));
            changes.extend(keys.map(|key| stored::remove(key.key.clone())));
        }
        if reprieve.is_none() {
            reprieve = settings.connections.reprieve(call.address, &revocation);
        }
        answer = NewRevocation {
            revocation: describe(&revocation),
            warnings: warnings(&servers, &members),
        };
        Ok(Some(draft))
    })
    .await?;

    if let Some(reprieve) = reprieve {
        tokio::spawn(async move {
            tokio::time::sleep(ANSWER_TIME).await;
            drop(reprieve);
        });
    }
    tracing::info!(%target, requester = by, "revoked certificates");
    Ok(Reply::json(201, &answer))
}

fn parse(asked: &RevocationRequest) -> Result<Target, String> {
    for text in [&asked.target, &asked.reason] {
        if text.len() > TEXT_BYTES_MAX || text.contains(char::is_control) {
            return Err(format!(
                "a target and a reason may have {TEXT_BYTES_MAX} bytes each, and no control characters"
            ));
        }
    }
    let parts = asked.target.split_once('/');
    match parts.filter(|(_, name)| !name.is_empty()) {
        Some(("user", name)) => Ok(Target::User(name.to_owned())),
        Some(("node", name)) => Ok(Target::User(format!("{NODE_USER_PREFIX}{name}"))),
        Some(("server", name)) => Ok(Target::Server(name.to_owned())),
        Some(("serial", serial)) => issued::normalize_serial(serial).map(Target::Serial),
        _ => Err(format!(
            "invalid target {:?}: use user/NAME, node/NAME, server/NAME or serial/HEX",
            asked.target
        )),
    }
}

fn describe(revocation: &Revocation) -> protocol::Revocation {
    protocol::Revocation {
        target: revocation.target.to_string(),
        revoked: Time::from_ms(revocation.at_ms).to_string(),
        by: revocation.by.clone(),
        reason: revocation.reason.clone(),
    }
}

/// The named server, or the members whose present certificate has the serial number.
fn revoked_servers(revocation: &Revocation, members: &[Member]) -> Vec<String> {
    if let Target::Server(name) = &revocation.target {
        return vec![name.clone()];
    }
    let certificates = members.iter();
    let certificates = certificates.filter_map(|member| member.report()?.certificate.as_ref());
    let covered = certificates.filter(|certificate| revocation.covers(certificate));
    covered.map(|covered| covered.name.clone()).collect()
}

/// The known keys of those servers, and the key with which a node joined. Each could otherwise get a new certificate.
fn keys(view: &View, target: &Target, servers: &[String], members: &[Member]) -> Vec<String> {
    let records = record::all(view).into_iter();
    let records = records.filter(|record| servers.contains(&record.name));
    let mut keys: Vec<String> = records.filter_map(|record| record.joined?.key).collect();
    let members = members.iter();
    let members = members.filter(|member| servers.contains(&member.name));
    keys.extend(members.filter_map(|it| Some(it.report()?.certificate.as_ref()?.key.clone())));
    if let Target::User(user) = target
        && let Some(node) = user.strip_prefix(NODE_USER_PREFIX)
    {
        keys.extend(join::key_of_node(view, node));
    }
    keys.sort();
    keys.dedup();
    keys
}

fn ensure_majority(
    list: &RevocationList,
    servers: &[String],
    members: &[Member],
) -> Result<(), String> {
    let voters: Vec<&Member> = members.iter().filter(|member| member.is_voter).collect();
    let is_working = |member: &Member| match &member.answer {
        Answer::Report(report) => {
            let certificate = report.certificate.as_ref();
            certificate.is_none_or(|certificate| list.find(certificate).is_none())
        }
        Answer::Unreachable => false,
    };
    let (revoked, others): (Vec<&Member>, Vec<&Member>) = voters
        .iter()
        .partition(|voter| servers.contains(&voter.name));
    let left = others.into_iter().filter(|voter| is_working(voter)).count();
    if revoked.is_empty() || left > voters.len() / 2 {
        return Ok(());
    }
    Err(format!(
        "without {}, {left} of {} voters would be left, which is no majority: bring the others back, or add a server first",
        servers.join(" and "),
        voters.len()
    ))
}

fn ensure_no_lockout(settings: &Settings, revocation: &Revocation) -> Result<(), StatusError> {
    let Revocation { target, by, .. } = revocation;
    let whose = if *target == Target::User(by.clone())
        || settings.connections.would_disconnect(by, revocation)
    {
        "your own certificate"
    } else if *target == Target::User(ADMINISTRATOR.to_owned()) {
        "the certificate of every server's admin.kubeconfig"
    } else {
        return Ok(());
    };
    Err(conflict(format!(
        "{target} includes {whose}: make sure that another administrator has access, then repeat with --force"
    )))
}

fn warnings(servers: &[String], members: &[Member]) -> Vec<String> {
    let warning = |member: &Member| {
        let (name, is_revoked) = (&member.name, servers.contains(&member.name));
        match &member.answer {
            Answer::Report(report) if is_revoked && report.signs => Some(format!(
                "{name} has the CA's key and can issue itself new certificates: if it is compromised, remove it and replace the CA"
            )),
            _ if is_revoked => Some(format!(
                "{name} is still a member: run 'reckon member remove {name}', or give it a new key and certificate"
            )),
            Answer::Report(_) => None,
            Answer::Unreachable => Some(format!(
                "{name} did not answer, and accepts the certificate until it has caught up"
            )),
        }
    };
    members.iter().filter_map(warning).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use security::peer_certificates::Report;

    #[test]
    fn a_majority_of_working_voters_must_remain() {
        // Members a, b, …: working, down, or a learner. Whether a may be revoked.
        for (states, allowed) in [
            ("w", false),
            ("ww", false),
            ("www", true),
            ("dww", true),
            ("wwd", false),
            ("wwl", false),
            ("lw", true),
            ("wwwwd", true),
        ] {
            let member = |(state, name): (char, char)| Member {
                name: name.to_string(),
                is_voter: state != 'l',
                answer: match state {
                    'd' => Answer::Unreachable,
                    _ => Answer::Report(Report::default()),
                },
            };
            let members: Vec<Member> = states.chars().zip('a'..='z').map(member).collect();
            let result = ensure_majority(&RevocationList::default(), &["a".into()], &members);
            assert_eq!(result.is_ok(), allowed, "{states}: {result:?}");
        }
    }
}

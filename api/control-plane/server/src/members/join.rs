//! `POST /reckon/v1/join`: an invited server presents its token or a certificate of this cluster, and receives its id and a certificate.
//!
//! A token is bound to the first key that uses it, so a lost response can be requested again and an overheard token is useless. That key
//! can renew its certificate at any time. An id that another disk has used is refused, because an empty disk has forgotten its votes.
//! For the reusable tokens of `reckon token create`, see `new_server` and `new_node`.

use super::certificates::{self, invalid_request};
use super::forbidden;
use super::tokens;
use super::{Settings, write};
use apiserver::request::RequestContext;
use apiserver::response::Reply;
use eventstore::{Actor, Cause, Intent, View};
use protocol::{JoinRequest, JoinedServer, TokenRole};
use replica::Replica;
use replica::membership::record::{self, Joined, Record};
use security::authority::{self, SERVERS_GROUP, Signed};
use std::time::Duration;
use tokio::time::{sleep, timeout_at};
use types::error::StatusError;

mod new_node;
mod new_server;

pub(super) use new_node::key_of_node;

/// Between two looks at whether it has been taken in.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// What a newcomer shows.
enum Credential {
    Token { id: u64, digest: String },
    Certificate { name: String },
}

/// `POST /reckon/v1/join`
pub(super) async fn serve(
    call: &RequestContext,
    settings: &Settings,
) -> Result<Reply, StatusError> {
    let body: JoinRequest = serde_json::from_slice(&call.body)
        .map_err(|error| StatusError::bad_request(format!("invalid join request: {error}")))?;
    match (
        &body.token,
        &body.certificate_request,
        &body.server,
        &body.node,
    ) {
        (None, Some(request), None, None) => return renew_certificate(call, settings, request),
        (Some(token), Some(request), Some(server), None) => {
            return new_server::admit(call, settings, token, request, server).await;
        }
        (Some(token), Some(request), None, Some(node)) => {
            return new_node::admit(call, settings, token, request, node).await;
        }
        (Some(token), _, None, None) if tokens::role_of(token) == Some(TokenRole::Server) => {
            return Err(forbidden(
                "this token needs the joining server's name and address: upgrade reckon on that machine, or use 'reckon member add'"
                    .to_owned(),
            ));
        }
        (_, _, None, None) => {}
        _ => {
            return Err(StatusError::bad_request(
                "a join request needs a token, a certificateRequest, and either server or node",
            ));
        }
    }
    let credential = match &body.token {
        Some(token) => token_of(token)?,
        None if call.user.is_in(SERVERS_GROUP) => Credential::Certificate {
            name: call.user.name.clone(),
        },
        None => {
            return Err(forbidden(format!(
                "joining requires a token from 'reckon member add', or a certificate with O={SERVERS_GROUP}"
            )));
        }
    };
    let replica = call.replica();
    let view = replica
        .linearizable(call.deadline)
        .await
        .map_err(|error| apiserver::response::unavailable(&error))?;
    let found = invited(replica, &view, &credential)?;
    let signed = match &body.certificate_request {
        Some(request) => Some(sign(call, settings, request, &found)?),
        None => None,
    };
    let key = signed.as_ref().map(|signed| signed.key.to_string());
    let name = found.name.as_str().into();
    let mut request = replica.request(Actor::Server { name }, Cause::default());
    let intent = Intent::Reconcile {
        what: format!("{} joins", found.name).into(),
    };
    write::member(replica, &mut request, intent, call.deadline, |view| {
        let record = invited(replica, view, &credential)?;
        match &record.joined {
            Some(joined) if joined.key == key => Ok(None),
            Some(_) => Err(forbidden(format!(
                "{} has already joined with another key: run 'reckon member remove {0}', and add it again",
                record.name
            ))),
            None => Ok(Some(Record {
                joined: Some(Joined { key: key.clone() }),
                ..record
            })),
        }
    })
    .await?;
    wait_until_member(call, found.id).await?;
    let mut answer = join_response(call, settings, &found, signed);
    if matches!(credential, Credential::Token { .. }) {
        answer.secrets_key = Some(settings.secrets_key());
    }
    Ok(Reply::json(200, &answer))
}

/// What a server is told that is in.
fn join_response(
    call: &RequestContext,
    settings: &Settings,
    record: &Record,
    signed: Option<Signed>,
) -> JoinedServer {
    let stored = settings.in_force.stored();
    JoinedServer {
        id: record.id,
        name: record.name.clone(),
        address: record.address.clone(),
        cluster: call.replica().node().cluster().to_owned(),
        certificate: signed.map(|signed| signed.certificate_pem),
        authority: Some(settings.ca_pem()),
        flags: Some(settings.in_force.join_flags()),
        settings: stored.map(|it| serde_json::json!(it)),
        ..JoinedServer::default()
    }
}

/// Another certificate for a server that came in by a token, and the authority's as it is now. By what this server knows itself: where
/// certificates have ended there may be no majority to ask.
fn renew_certificate(
    call: &RequestContext,
    settings: &Settings,
    request: &str,
) -> Result<Reply, StatusError> {
    let key = authority::key_of(request)
        .map_err(invalid_request)?
        .to_string();
    let has_key = |record: &&Record| {
        let joined = record.joined.as_ref();
        record.is_wanted() && joined.is_some_and(|joined| joined.key.as_ref() == Some(&key))
    };
    let records = record::all(&call.replica().view());
    let record = records.iter().find(has_key).ok_or_else(|| {
        forbidden("no member has joined with this key: see 'reckon member list'".to_owned())
    })?;
    let signed = sign(call, settings, request, record)?;
    Ok(Reply::json(
        200,
        &join_response(call, settings, record, Some(signed)),
    ))
}

/// `4.SECRET.DIGEST`: the id, the secret, and the authority's digest, by which the newcomer has known us.
fn token_of(text: &str) -> Result<Credential, StatusError> {
    let mut parts = text.split('.');
    match (parts.next().map(str::parse), parts.next()) {
        (Some(Ok(id)), Some(secret)) => Ok(Credential::Token {
            id,
            digest: tokens::digest(secret),
        }),
        _ => Err(forbidden(
            "invalid token: expected one from 'reckon member add'".to_owned(),
        )),
    }
}

/// The record of who shows this, if it may come in.
fn invited(replica: &Replica, view: &View, credential: &Credential) -> Result<Record, StatusError> {
    let record = match credential {
        Credential::Token { id, digest } => {
            let record = record::get(view, *id).filter(Record::is_wanted);
            let record = record.filter(|record| {
                record
                    .invitation
                    .as_ref()
                    .is_some_and(|invitation| invitation.digest == *digest)
            });
            let record = record.ok_or_else(|| {
                forbidden("the token is invalid or was revoked: 'reckon member list' shows the invited servers".to_owned())
            })?;
            if record.expired(view, replica.now()) {
                return Err(forbidden(format!(
                    "the token of {} has expired: run 'reckon member remove {}', and add it again",
                    record.name, record.name
                )));
            }
            record
        }
        Credential::Certificate { name } => {
            let mut records = record::all(view).into_iter();
            let record = records.find(|record| record.name == *name && record.is_wanted());
            match record.filter(|record| record.invitation.is_some()) {
                Some(record) => record,
                None => return Err(forbidden(uninvited(replica, name))),
            }
        }
    };
    if replica.node().knows_disk(record.id) {
        return Err(forbidden(format!(
            "server {} ({}) previously joined with another disk: run 'reckon member remove {1}', and add it again",
            record.id, record.name
        )));
    }
    Ok(record)
}

fn uninvited(replica: &Replica, name: &str) -> String {
    let members = replica.node().status().members;
    match members.iter().find(|member| member.peer.name == name) {
        Some(member) => format!(
            "{name} is already member {}, with another disk: run 'reckon member remove {name}', and add it again \
             with 'reckon member add {name} {}'",
            member.peer.id, member.peer.address
        ),
        None => format!("{name} is not invited: run 'reckon member add {name} HOST:PORT' first"),
    }
}

fn sign(
    call: &RequestContext,
    settings: &Settings,
    request: &str,
    record: &Record,
) -> Result<Signed, StatusError> {
    let authority = certificates::authority(call, settings)?;
    let key = authority::key_of(request).map_err(invalid_request)?;
    certificates::ensure_unrevoked(settings, &call.replica().view(), &key.to_string())?;
    let (host, _) = record
        .address
        .rsplit_once(':')
        .unwrap_or((&record.address, ""));
    let names = settings.in_force.values().served_names();
    let mut hosts = vec![host.trim_matches(['[', ']'])];
    hosts.extend(names.iter().map(String::as_str));
    authority
        .sign_server(
            request,
            &record.name,
            &hosts,
            certificates::now(call, settings),
        )
        .inspect(|signed| certificates::record_join(call, &signed.certificate_pem))
        .map_err(invalid_request)
}

/// Waits until it is a member here: from then on the leader sends it the log.
async fn wait_until_member(call: &RequestContext, id: u64) -> Result<(), StatusError> {
    let node = call.replica().node();
    let there = async {
        while !node
            .status()
            .members
            .iter()
            .any(|member| member.peer.id == id)
        {
            sleep(LOOK_EVERY).await;
        }
    };
    timeout_at(call.deadline, there).await.map_err(|_| {
        StatusError::timeout(
            "timed out waiting for the leader to add the server; try again",
            1,
        )
    })
}

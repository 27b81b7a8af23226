//! `/reckon/v1/members`: lists the members, and adds, promotes and removes them.
//!
//! A change is checked against the leader's replication status, written as a member record, and answered once the leader has carried it
//! out. So history names its author, and the next leader finishes a change that was interrupted.

pub(crate) mod builds;
mod certificates;
mod join;
mod last_holder;
mod revocations;
mod settings;
mod tokens;
mod upgrade;
pub(crate) mod write;

use apiserver::Routes;
use apiserver::filters::settings::require_master;
use apiserver::request::RequestContext;
use apiserver::response::{Reply, past_error, unavailable};
use archive::recovery_key::Holders;
use eventstore::{Intent, View};
use futures::future::BoxFuture;
use last_holder::KeyLoss;
use protocol::{
    Authority, Change, HistoryPage, Member, MemberList, MemberRequest, MemberRole, NewMember,
    ServerList, TransferRequest, Voter,
};
use raft::ReplicationStatus;
use replica::membership::reconcile;
use replica::membership::record::{self, Invitation, Lead, Record, Wanted};
use replica::{Replica, log_version};
use seams::Peer;
use security::authority;
use serde::Deserialize;
use serde_json::Value;
use std::net::IpAddr;
use std::time::Duration;
use tokio::time::{sleep, timeout_at};
use types::error::StatusError;

pub(crate) use settings::Settings;

/// Members at most: a majority of more is slow, and nobody needs it.
const VOTERS_MAX: usize = 9;
/// Between two looks at whether an act has been carried out.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// Serves membership, upgrades, joins, tokens and certificates.
pub(crate) struct MemberRoutes(pub Settings);

impl Routes for MemberRoutes {
    fn paths(&self) -> &'static [&'static str] {
        &[
            "/reckon/v1/ca",
            "/reckon/v1/certificates",
            "/reckon/v1/join",
            "/reckon/v1/members",
            "/reckon/v1/members/",
            "/reckon/v1/revocations",
            "/reckon/v1/servers",
            "/reckon/v1/tokens",
            "/reckon/v1/tokens/",
            "/reckon/v1/upgrade",
            "/reckon/v1/upgrade/finish",
        ]
    }

    fn serve<'a>(&'a self, call: &'a RequestContext) -> BoxFuture<'a, Result<Reply, StatusError>> {
        Box::pin(serve(call, &self.0))
    }
}

async fn serve(call: &RequestContext, settings: &Settings) -> Result<Reply, StatusError> {
    let path = call.info.path.trim_start_matches("/reckon/v1/");
    let parts: Vec<&str> = path.split('/').collect();
    match (call.info.verb, parts.as_slice()) {
        ("get", ["ca"]) => Ok(Reply::json(
            200,
            &Authority {
                certificate: settings.ca_pem(),
            },
        )),
        ("create", ["join"]) => join::serve(call, settings).await,
        ("get", ["members"]) => {
            let mut list = list(call).await?;
            builds::add(call.replica(), &mut list.members).await;
            if call.query.flag("events") {
                let events = why::server_events::latest(call.replica().store());
                list.events = events.map_err(past_error)?;
            }
            Ok(Reply::json(200, &list))
        }
        ("create", ["members"]) => add(call, settings).await,
        ("create", ["members", "transfer-leader"]) => transfer(call).await,
        ("get", ["members", name, "history"]) => history(call, name).await,
        ("create", ["members", name, "promote"]) => promote(call, name).await,
        ("create", ["members", name, "remove"]) => remove(call, settings, name).await,
        ("get", ["servers"]) => Ok(Reply::json(
            200,
            &ServerList {
                servers: servers(call.replica()),
                authority: settings.ca_pem(),
            },
        )),
        ("get", ["tokens"]) => tokens::list(call).await,
        ("create", ["tokens"]) => tokens::create(call, settings).await,
        ("delete", ["tokens", id]) => tokens::delete(call, id).await,
        ("create", ["certificates"]) => certificates::create(call, settings).await,
        ("get", ["revocations"]) => revocations::list(call, settings).await,
        ("create", ["revocations"]) => revocations::create(call, settings).await,
        ("get", ["upgrade"]) => Ok(upgrade::status(call).await),
        ("create", ["upgrade", "finish"]) => upgrade::finish(call, &settings.in_force).await,
        (
            _,
            ["ca" | "join" | "members" | "servers" | "tokens" | "certificates" | "revocations"]
            | ["upgrade", ..],
        ) => Err(StatusError::method_not_allowed()),
        _ => Err(StatusError::no_such_path()),
    }
}

/// Name and URL of each voter, as far as this server knows.
fn servers(replica: &Replica) -> Vec<Voter> {
    let members = replica.node().status().members;
    let voters = members.iter().filter(|member| member.voter);
    voters
        .map(|member| {
            let Peer { name, address, .. } = &member.peer;
            Voter {
                name: name.clone(),
                url: format!("https://{address}"),
            }
        })
        .collect()
}

/// A server as acts name it: by its name, or by its id.
struct Named {
    record: Record,
    /// It is in Raft's membership, and not merely invited.
    member: bool,
}

fn named(replica: &Replica, view: &View, text: &str) -> Result<Named, StatusError> {
    let members = replica.node().status().members;
    let is = |id: u64, name: &str| name == text || text.parse() == Ok(id);
    let records = record::all(view);
    // Of several that had the name in turn, the one that is there now.
    let record = records
        .iter()
        .rev()
        .find(|record| {
            let there = members.iter().any(|member| member.peer.id == record.id);
            is(record.id, &record.name) && (record.is_wanted() || there)
        })
        .cloned();
    let first = members
        .iter()
        .find(|member| is(member.peer.id, &member.peer.name))
        .map(record::of_member);
    let record = record.or(first).ok_or_else(|| {
        StatusError::new(
            404,
            "NotFound",
            format!("{text} is not a member: see 'reckon member list'"),
            Value::Null,
        )
    })?;
    let member = members.iter().any(|member| member.peer.id == record.id);
    Ok(Named { record, member })
}

/// By all that was acknowledged before this call: that a server is no member is not said by one that has not heard of it yet.
async fn find_member(call: &RequestContext, text: &str) -> Result<Named, StatusError> {
    let replica = call.replica();
    let view = replica
        .linearizable(call.deadline)
        .await
        .map_err(|error| unavailable(&error))?;
    named(replica, &view, text)
}

async fn list(call: &RequestContext) -> Result<MemberList, StatusError> {
    let replica = call.replica();
    let replication_status = replication_status(call).await?;
    let view = replica
        .linearizable(call.deadline)
        .await
        .map_err(|error| unavailable(&error))?;
    Ok(listed(&replication_status, &view))
}

async fn replication_status(call: &RequestContext) -> Result<ReplicationStatus, StatusError> {
    let replication_status = call.replica().replication_status(call.deadline).await;
    replication_status.map_err(|error| unavailable(&error))
}

/// The members as the leader knows them, and who is invited.
fn listed(replication_status: &ReplicationStatus, view: &View) -> MemberList {
    let records = record::all(view);
    let wanted = |id: u64| records.iter().find(|record| record.id == id);
    let mut items: Vec<Member> = replication_status
        .members
        .iter()
        .map(|member| {
            let leaving = wanted(member.id).is_some_and(|record| !record.is_wanted());
            let role = match (
                member.id == replication_status.leader,
                member.voter,
                leaving,
            ) {
                (_, _, true) => MemberRole::Leaving,
                (true, _, _) => MemberRole::Leader,
                (_, true, _) => MemberRole::Voter,
                _ => MemberRole::Learner,
            };
            Member {
                id: member.id,
                name: member.name.clone(),
                address: member.address.clone(),
                role,
                answers: Some(member.answers),
                lag: Some(member.lag(replication_status.last_log)),
                ..Member::default()
            }
        })
        .collect();
    let invited = records
        .iter()
        .filter(|record| record.is_wanted() && replication_status.member(record.id).is_none());
    items.extend(invited.map(|record| {
        let expires = record
            .invitation
            .as_ref()
            .map(|invitation| eventstore::Time::from_ms(invitation.expires_ms).to_string());
        Member {
            id: record.id,
            name: record.name.clone(),
            address: record.address.clone(),
            role: match record.joined {
                Some(_) => MemberRole::Joining,
                None => MemberRole::Invited,
            },
            expires: Some(expires),
            ..Member::default()
        }
    }));
    let leader = replication_status
        .member(replication_status.leader)
        .map(|member| member.name.clone());
    MemberList {
        leader,
        members: items,
        ..MemberList::default()
    }
}

/// What was done to a server, also to one that is gone: by its id, or the last that had the name.
async fn history(call: &RequestContext, text: &str) -> Result<Reply, StatusError> {
    let replica = call.replica();
    let view = replica
        .linearizable(call.deadline)
        .await
        .map_err(|error| unavailable(&error))?;
    let records = record::all(&view);
    let is = |record: &&Record| record.name == text || text.parse() == Ok(record.id);
    match records.iter().rev().find(is) {
        Some(record) => audit::object_history(call, &record::key(record.id)),
        // A first member that nobody has ever acted on has none.
        None => {
            named(replica, &view, text)?;
            Ok(Reply::json(200, &HistoryPage::<Change>::default()))
        }
    }
}

async fn add(call: &RequestContext, settings: &Settings) -> Result<Reply, StatusError> {
    let asked: MemberRequest = body(call)?;
    require_master(call, "add a server")?;
    validate_name(&asked.name)?;
    validate_address(&asked.address)?;
    let replica = call.replica();
    let expires_ms = tokens::expiry_ms(replica, asked.ttl_seconds)?;
    let secret = hex::encode(replica.ids().salt().0);
    let mut made = None;
    let mut request = call.request();
    let written = write::member(
        replica,
        &mut request,
        Intent::Create,
        call.deadline,
        |view| {
            ensure_available(replica, view, &asked.name, &asked.address)?;
            let record = Record {
                id: next_id(replica, view),
                name: asked.name.clone(),
                address: asked.address.clone(),
                wanted: if asked.promote {
                    Wanted::Voter
                } else {
                    Wanted::Learner
                },
                invitation: Some(Invitation {
                    digest: tokens::digest(&secret),
                    expires_ms,
                }),
                joined: None,
                lead: None,
            };
            made = Some(record.clone());
            Ok(Some(record))
        },
    )
    .await;
    call.put_request(request);
    written?;
    let record = made.ok_or_else(|| StatusError::internal("no member was recorded"))?;
    let authority = authority::digest(&settings.ca_pem());
    let servers: Vec<String> = replica
        .node()
        .status()
        .members
        .iter()
        .filter(|member| member.voter)
        .map(|member| format!("https://{}", member.peer.address))
        .collect();
    Ok(Reply::json(
        201,
        &NewMember {
            id: record.id,
            name: record.name,
            address: record.address,
            promote: asked.promote,
            token: format!("{}.{secret}.{authority}", record.id),
            expires: eventstore::Time::from_ms(expires_ms).to_string(),
            servers,
            signs: settings.trust.borrow().authority.is_some(),
            flags: Some(settings.in_force.join_flags()),
        },
    ))
}

/// Nobody who is there or invited has this name or this address.
fn ensure_available(
    replica: &Replica,
    view: &View,
    name: &str,
    address: &str,
) -> Result<(), StatusError> {
    let taken = |id: u64, name: &str, address: &str, what: &str| {
        Err(conflict(format!(
            "{name} at {address} is already {what} (id {id}): to replace it, run 'reckon member remove {id}' first"
        )))
    };
    let members = replica.node().status().members;
    for member in &members {
        let peer = &member.peer;
        if peer.name == name || peer.address == address {
            return taken(peer.id, &peer.name, &peer.address, "a member");
        }
    }
    let records = record::all(view);
    for record in records.iter().filter(|record| record.is_wanted()) {
        if record.name == name || record.address == address {
            return taken(record.id, &record.name, &record.address, "invited");
        }
    }
    let wanted = records.iter().filter(|record| {
        record.is_wanted() && !members.iter().any(|member| member.peer.id == record.id)
    });
    if members.len() + wanted.count() >= VOTERS_MAX {
        return Err(conflict(format!(
            "a cluster can have at most {VOTERS_MAX} servers"
        )));
    }
    Ok(())
}

/// Above every id that was ever given: to first members, by a record, or to any server that was ever seen.
fn next_id(replica: &Replica, view: &View) -> u64 {
    let members = replica.node().status().members;
    let members = members.iter().map(|member| member.peer.id);
    let records = record::all(view).into_iter().map(|record| record.id);
    let seen = replica.node().last_known_id();
    members.chain(records).chain([seen]).max().unwrap_or(0) + 1
}

async fn promote(call: &RequestContext, text: &str) -> Result<Reply, StatusError> {
    let replica = call.replica();
    let Record {
        id, name, address, ..
    } = find_member(call, text).await?.record;
    let may = replication_status(call).await?.may_promote(id);
    let peer = Peer { id, name, address };
    if let Err(why) = may {
        // A server that cannot read the log has stopped following it, so it also seems silent or slow.
        let outdated = log_version::outdated(replica, &peer).await;
        return Err(conflict(outdated.unwrap_or(why)));
    }
    replica::promotion::check(replica, &peer)
        .await
        .map_err(conflict)?;
    act(
        call,
        text,
        |replication_status, _, named| replication_status.may_promote(named.record.id),
        |record| Record {
            wanted: Wanted::Voter,
            ..record
        },
    )
    .await?;
    let list = until(call, |replication_status| {
        replication_status
            .member(id)
            .is_some_and(|member| member.voter)
    });
    Ok(Reply::json(200, &list.await?))
}

async fn remove(
    call: &RequestContext,
    settings: &Settings,
    text: &str,
) -> Result<Reply, StatusError> {
    let found = find_member(call, text).await?;
    let id = found.record.id;
    let holders = match settings.keeper.as_ref().filter(|_| found.member) {
        Some(keeper) => Holders::ask(keeper).await,
        None => Holders::default(),
    };
    let is_forced = call.query.flag("force");
    let mut loss = None;
    let may_remove = |replication_status: &ReplicationStatus, view: &View, named: &Named| {
        if !named.member {
            return Ok(());
        }
        reconcile::may_remove(&record::all(view), replication_status, named.record.id)?;
        loss = KeyLoss::of(&holders, replication_status, view, named.record.id);
        match loss.as_ref().and_then(KeyLoss::refusal) {
            Some(refusal) if !is_forced => Err(refusal),
            _ => Ok(()),
        }
    };
    act(call, text, may_remove, |record| Record {
        wanted: Wanted::Gone,
        ..record
    })
    .await?;
    let mut list = until(call, |status| status.member(id).is_none()).await?;
    list.warnings.extend(loss.as_ref().map(KeyLoss::warning));
    Ok(Reply::json(200, &list))
}

async fn transfer(call: &RequestContext) -> Result<Reply, StatusError> {
    let replica = call.replica();
    let asked = if call.body.is_empty() {
        TransferRequest::default()
    } else {
        body(call)?
    };
    let replication_status = replication_status(call).await?;
    let at = replica.now().to_string();
    let (text, lead, to) = match &asked.to {
        Some(text) => {
            let named = find_member(call, text).await?;
            if named.record.id == replication_status.leader {
                return Ok(Reply::json(200, &list(call).await?));
            }
            let to = named.record.id;
            (text.clone(), Lead::Take { at }, Some(to))
        }
        None => {
            let others = replication_status.members.iter();
            let other = others
                .filter(|member| member.id != replication_status.leader)
                .any(|member| replication_status.may_lead(member.id).is_ok());
            if !other {
                return Err(conflict(
                    "no other voter is reachable and able to become leader".to_owned(),
                ));
            }
            (
                replication_status.leader.to_string(),
                Lead::Leave { at },
                None,
            )
        }
    };
    act(
        call,
        &text,
        |replication_status, _, _| match to {
            Some(to) => replication_status.may_lead(to),
            None => Ok(()),
        },
        |record| Record {
            lead: Some(lead.clone()),
            ..record
        },
    )
    .await?;
    replica
        .transfer_leadership(replication_status.leader, to, call.deadline)
        .await
        .map_err(conflict)?;
    let before = replication_status.leader;
    let list = until(call, |replication_status| match to {
        Some(to) => replication_status.leader == to,
        None => replication_status.leader != before,
    });
    Ok(Reply::json(200, &list.await?))
}

/// Writes what is asked for into a server's record, if what the leader knows allows it.
async fn act(
    call: &RequestContext,
    text: &str,
    mut may: impl FnMut(&ReplicationStatus, &View, &Named) -> Result<(), String>,
    change: impl Fn(Record) -> Record,
) -> Result<(), StatusError> {
    let replica = call.replica();
    let replication_status = replication_status(call).await?;
    let members: Vec<u64> = replication_status
        .members
        .iter()
        .map(|member| member.id)
        .collect();
    let plan = |view: &View| {
        let named = named(replica, view, text)?;
        may(&replication_status, view, &named).map_err(conflict)?;
        let changed = change(named.record.clone());
        // Asked for before, and perhaps not carried out yet.
        Ok((record::get(view, changed.id).as_ref() != Some(&changed)).then_some(changed))
    };
    let (mut request, intent) = (call.request(), Intent::Update);
    let written =
        write::member_among(replica, &mut request, intent, call.deadline, &members, plan).await;
    call.put_request(request);
    written
}

/// The list of the members once it is so, as the leader says: a server that is removed hears of it last.
async fn until(
    call: &RequestContext,
    done: impl Fn(&ReplicationStatus) -> bool,
) -> Result<MemberList, StatusError> {
    let waited = async {
        loop {
            let replication_status = replication_status(call).await?;
            if done(&replication_status) {
                return Ok(listed(&replication_status, &call.replica().view()));
            }
            sleep(LOOK_EVERY).await;
        }
    };
    timeout_at(call.deadline, waited).await.unwrap_or_else(|_| {
        Err(StatusError::timeout(
            "the membership change was recorded but has not finished: check its progress with 'reckon member list'",
            0,
        ))
    })
}

fn forbidden(why: String) -> StatusError {
    StatusError::new(403, "Forbidden", why, Value::Null)
}

fn conflict(why: String) -> StatusError {
    StatusError::new(409, "Conflict", why, Value::Null)
}

fn body<'a, T: Deserialize<'a>>(call: &'a RequestContext) -> Result<T, StatusError> {
    serde_json::from_slice(&call.body)
        .map_err(|error| StatusError::bad_request(format!("invalid request body: {error}")))
}

fn validate_name(name: &str) -> Result<(), StatusError> {
    authority::check::server_name(name).map_err(StatusError::bad_request)
}

fn validate_address(address: &str) -> Result<(), StatusError> {
    let fine = address.rsplit_once(':').is_some_and(|(host, port)| {
        let bare = host.trim_matches(['[', ']']);
        let known = bare.parse::<IpAddr>().is_ok()
            || (!bare.is_empty()
                && bare
                    .bytes()
                    .all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'-')));
        known && port.parse::<u16>().is_ok_and(|port| port > 0)
    });
    if fine {
        return Ok(());
    }
    Err(StatusError::bad_request(format!(
        "{address:?} is not a valid HOST:PORT for the other servers to connect to"
    )))
}

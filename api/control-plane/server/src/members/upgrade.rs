//! `/reckon/v1/upgrade`: reports which format level each member supports, and raises the level on an administrator's request.

use super::{builds, conflict};
use crate::cluster_settings::{InForce, exchange};
use apiserver::request::RequestContext;
use apiserver::response::{Reply, propose_error, unavailable};
use eventstore::{Rejection, VERSION_CLUSTER_SETTINGS};
use futures::future::join_all;
use protocol::{Build, FinishedUpgrade, UpgradeServer, UpgradeStatus};
use raft::Member;
use replica::ProposeError;
use replica::log_version::{self, Support};
use seams::Peer;
use types::error::StatusError;

pub(super) async fn status(call: &RequestContext) -> Reply {
    let replica = call.replica();
    let members = log_version::survey(replica).await;
    let servers = members
        .iter()
        .map(|(Member { peer, .. }, support)| async move {
            UpgradeServer {
                name: peer.name.clone(),
                supported_level: support.map(|it| it.level),
                manual_upgrade: support.is_some_and(|it| it.is_manual),
                build: match support {
                    Some(_) => builds::of(replica, peer).await,
                    None => Build::default(),
                },
            }
        });
    let servers = join_all(servers).await;
    let status = UpgradeStatus {
        level: replica.view().level,
        held: servers.iter().any(|it| it.manual_upgrade),
        servers,
    };
    Reply::json(200, &status)
}

/// Agents do not read the log, so their versions do not matter here.
pub(super) async fn finish(
    call: &RequestContext,
    in_force: &InForce,
) -> Result<Reply, StatusError> {
    if !call.body.is_empty() {
        return Err(StatusError::bad_request(
            "this request takes no body".to_owned(),
        ));
    }
    let replica = call.replica();
    let view = replica.linearizable(call.deadline).await;
    let previous_level = view.map_err(|error| unavailable(&error))?.level;
    let members = log_version::survey(replica).await;
    let level = target_level(previous_level, &members).map_err(conflict)?;
    if previous_level < VERSION_CLUSTER_SETTINGS && level >= VERSION_CLUSTER_SETTINGS {
        let refusal = |why| {
            conflict(format!(
                "cannot raise the format level from {previous_level} to {level}: {why}"
            ))
        };
        exchange::check_alike(replica, in_force)
            .await
            .map_err(refusal)?;
    }

    let mut revision = None;
    if level > previous_level {
        let (mut request, draft) = (call.request(), log_version::draft(level));
        let proposed = replica.propose(&mut request, draft, call.deadline).await;
        call.put_request(request);
        match proposed {
            Ok(event) => revision = Some(event.revision()),
            // The leader or another request has raised it meanwhile.
            Err(ProposeError::Rejected(Rejection::NotNow(why))) => {
                let view = replica.linearizable(call.deadline).await;
                if view.map_err(|error| unavailable(&error))?.level < level {
                    return Err(conflict(why));
                }
            }
            Err(error) => return Err(propose_error(error)),
        }
    }
    let finished = FinishedUpgrade {
        previous_level,
        level,
        revision,
    };
    Ok(Reply::json(200, &finished))
}

/// The highest level that any member supports. The error names each member that could not follow a log at that level.
fn target_level(level: u32, members: &[(Member, Option<Support>)]) -> Result<u32, String> {
    let supported = members.iter().filter_map(|(_, it)| Some((*it)?.level));
    let target = supported.fold(level, u32::max);
    let causes = members.iter().filter_map(|(member, support)| {
        let Peer { name, address, .. } = &member.peer;
        match support {
            None => Some(format!(
                "{name} does not answer at {address} and may run an earlier release (start it, or run 'reckon member remove {name}')"
            )),
            Some(support) if support.level < target => Some(format!(
                "{name} supports format levels up to {} (upgrade it)",
                support.level
            )),
            Some(_) => None,
        }
    });
    let causes = Vec::from_iter(causes);
    if target == level || causes.is_empty() {
        return Ok(target);
    }
    Err(format!(
        "cannot raise the format level from {level} to {target}: {}",
        causes.join("; ")
    ))
}

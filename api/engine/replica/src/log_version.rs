//! The format level (`level` in the log): which levels the members support, and how it rises above the [floor](crate::level_floor).
//!
//! By default only an administrator's request raises it. If every member has `--manual-upgrade=false`, the leader raises it to the highest
//! level that all support. Learners count too, and while a member does not answer the level stays, because it may run an older release.

use crate::{Draft, Replica, level_floor};
use bytes::Bytes;
use eventstore::{Actor, Cause, Command, Intent};
use futures::future::join_all;
use raft::Member;
use seams::{NetworkError, Peer};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The peer RPC that returns the highest level that a server supports: four bytes, little endian.
pub const METHOD_LOG_VERSION: &str = "level";
/// With this request body, the reply has a fifth byte, which is 1 for `--manual-upgrade`. One call returns both facts, so that they cannot
/// come from two runs of a server that is being replaced.
const WITH_MODE: &[u8] = &[1];

const CHECK_INTERVAL: Duration = Duration::from_secs(5);
const RPC_TIMEOUT: Duration = Duration::from_secs(2);
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// What a member reports of itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Support {
    /// The highest level that it reads.
    pub level: u32,
    /// Whether it has `--manual-upgrade`.
    pub is_manual: bool,
}

/// Raises older data to the floor, and then, unless `manual_upgrade` is set, the level whenever possible. Never returns.
pub async fn run(replica: Replica, manual_upgrade: bool) {
    let flag = &replica.0.manual_upgrade;
    flag.store(manual_upgrade, Ordering::SeqCst);

    match level_floor::reach(&replica).await {
        Ok(()) if manual_upgrade => {}
        Ok(()) => raise_when_possible(&replica).await,
        Err(older) => drop(replica.0.older_member.send_replace(Some(older))),
    }
    std::future::pending().await
}

async fn raise_when_possible(replica: &Replica) {
    while replica.view().level < replica.max_supported_version() {
        sleep(CHECK_INTERVAL).await;
        if !replica.node().status().leads() {
            continue;
        }

        let members = survey(replica).await.into_iter();
        let members = Vec::from_iter(members.map(|(_, support)| support));
        if let Some(level) = next_level(replica.view().level, &members) {
            raise(replica, level).await;
        }
    }
}

/// The first event of a cluster that this server, as the leader, creates. A new cluster has no earlier release to return to.
pub fn bootstrap(replica: &Replica) -> Draft {
    Draft {
        intent: Intent::Bootstrap,
        expectations: Vec::new(),
        command: Command::Bootstrap {
            cluster: replica.ids().uuid(),
            level: replica.max_supported_version(),
        },
    }
}

/// Handles the level RPC.
pub fn answer(replica: &Replica, request: &[u8]) -> Bytes {
    reply(own_support(replica), request)
}

fn reply(support: Support, request: &[u8]) -> Bytes {
    let mode = (request == WITH_MODE).then_some(u8::from(support.is_manual));
    Bytes::from_iter(support.level.to_le_bytes().into_iter().chain(mode))
}

fn own_support(replica: &Replica) -> Support {
    Support {
        level: replica.max_supported_version(),
        is_manual: replica.0.manual_upgrade.load(Ordering::SeqCst),
    }
}

/// The highest level that every member supports; `None` if any member's level is unknown.
fn common(members: &[Option<Support>]) -> Option<u32> {
    let levels: Option<Vec<u32>> = members.iter().map(|it| Some((*it)?.level)).collect();
    levels?.into_iter().min()
}

/// The level to raise the log to, if all members support a higher one and none holds it.
fn next_level(level: u32, members: &[Option<Support>]) -> Option<u32> {
    let is_held = members.iter().flatten().any(|it| it.is_manual);
    common(members).filter(|common| *common > level && !is_held)
}

/// Asks all members at once, this server included. `None` for a member without a valid answer.
pub async fn survey(replica: &Replica) -> Vec<(Member, Option<Support>)> {
    let mut calls = Vec::new();
    for member in replica.node().status().members {
        calls.push(async move {
            let support = if member.peer.id == replica.node().id() {
                Some(own_support(replica))
            } else {
                ask(replica, &member.peer).await
            };
            (member, support)
        });
    }
    join_all(calls).await
}

/// Checks that a member supports the log's current level; the error gives the next step. A voter that does not would stop, which
/// could cost the cluster its majority.
pub(crate) async fn check_supported(replica: &Replica, member: &Peer) -> Result<(), String> {
    let level = replica.view().level;
    match ask(replica, member).await.map(|it| it.level) {
        Some(supported) if supported >= level => Ok(()),
        Some(supported) => Err(upgrade_first(member, level, supported)),
        None => Err(format!(
            "failed to get the supported format level of {}: check that it is running and reachable at {}, and try again",
            member.name, member.address
        )),
    }
}

/// The advice to upgrade a member, if it reports that it cannot read the log.
pub async fn outdated(replica: &Replica, member: &Peer) -> Option<String> {
    let level = replica.view().level;
    let supported = ask(replica, member).await?.level;
    (supported < level).then(|| upgrade_first(member, level, supported))
}

fn upgrade_first(member: &Peer, level: u32, supported: u32) -> String {
    format!(
        "the format level is {level}, but {} supports levels up to {supported}: upgrade that server first",
        member.name
    )
}

/// `None` without a valid answer.
async fn ask(replica: &Replica, member: &Peer) -> Option<Support> {
    let request = Bytes::from_static(WITH_MODE);
    let reply = replica
        .node()
        .call(member, METHOD_LOG_VERSION, request, RPC_TIMEOUT)
        .await;
    let reported = support_from_reply(&reply);
    if reported.is_none() {
        let member = &member.name;
        tracing::debug!(
            ?reply,
            member,
            "failed to get a member's supported format level"
        );
    }
    reported
}

/// What a reply implies, if anything.
fn support_from_reply(reply: &Result<Bytes, NetworkError>) -> Option<Support> {
    let (level, is_manual) = match reply.as_ref().ok()?.split_first_chunk::<4>()? {
        (level, [] | [0]) => (u32::from_le_bytes(*level), false),
        (level, [1]) => (u32::from_le_bytes(*level), true),
        _ => return None,
    };
    Some(Support { level, is_manual })
}

/// The proposal that raises the level. Every member must support that level.
pub fn draft(level: u32) -> Draft {
    Draft {
        // Uses an intent that servers of the previous level can decode.
        intent: Intent::Reconcile {
            what: format!("raise the log's level to {level}").into(),
        },
        expectations: Vec::new(),
        command: Command::RaiseVersion { level },
    }
}

pub(crate) async fn raise(replica: &Replica, level: u32) {
    let actor = Actor::Server {
        name: replica.name().into(),
    };
    let mut request = replica.request(actor, Cause::default());
    match replica
        .propose(&mut request, draft(level), Instant::now() + PROPOSE_TIMEOUT)
        .await
    {
        Ok(_) => tracing::info!(level, "raised the format level"),
        Err(error) => tracing::debug!(%error, level, "failed to raise the format level"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use seams::RefusalCode;

    type Row = (u32, &'static [Option<u32>], Option<u32>);

    #[test]
    fn level_rises_only_when_every_member_reports_support() {
        const SILENT: Option<u32> = None;
        // (current level, each member's supported level, new level)
        let rows: &[Row] = &[
            (10, &[Some(11)], Some(11)),
            (10, &[Some(11), Some(11), Some(11)], Some(11)),
            (10, &[Some(11), Some(10), Some(11)], None),
            (10, &[Some(11), Some(11), Some(10)], None),
            (10, &[Some(11), SILENT, Some(11)], None),
            (10, &[Some(11), Some(11), SILENT], None),
            (10, &[Some(13), Some(12), Some(14)], Some(12)),
            (11, &[Some(11), Some(11)], None),
            // The level is never lowered.
            (11, &[Some(12), Some(10)], None),
            (10, &[], None),
        ];
        for (level, levels, next) in rows {
            let members = Vec::from_iter(levels.iter().map(|it| support((*it)?, false)));
            let got = next_level(*level, &members);
            assert_eq!(got, *next, "{level}, {levels:?}");
        }
    }

    fn support(level: u32, is_manual: bool) -> Option<Support> {
        Some(Support { level, is_manual })
    }

    #[test]
    fn any_manual_member_holds_the_level() {
        for manual in 0..3 {
            let members = [0, 1, 2].map(|member| support(11, member == manual));
            assert_eq!(next_level(10, &members), None);
        }
    }

    #[test]
    fn a_released_peer_gets_four_bytes() {
        let own = support(7, true).unwrap();
        assert_eq!(reply(own, &[])[..], [7, 0, 0, 0]);
        assert_eq!(reply(own, WITH_MODE)[..], [7, 0, 0, 0, 1]);
    }

    #[test]
    fn replies_map_to_supported_levels() {
        let refused = |code| {
            Err(NetworkError::Refused {
                peer: "server-2".into(),
                code,
                message: "no".into(),
            })
        };
        let bytes = |bytes: &'static [u8]| Ok(Bytes::from_static(bytes));
        for (reply, reported) in [
            (bytes(&[2, 0, 0, 0]), support(2, false)),
            (bytes(&[]), None),
            (bytes(&[2]), None),
            (bytes(&[7, 0, 0, 0, 0]), support(7, false)),
            (bytes(&[7, 0, 0, 0, 1]), support(7, true)),
            (bytes(&[7, 0, 0, 0, 2]), None),
            (bytes(&[7, 0, 0, 0, 0, 0]), None),
            // A server that is starting has not registered the RPC yet.
            (refused(RefusalCode::UnknownMethod), None),
            (refused(RefusalCode::Unavailable), None),
            (
                Err(NetworkError::TimedOut {
                    peer: "server-2".into(),
                    after: RPC_TIMEOUT,
                }),
                None,
            ),
        ] {
            assert_eq!(support_from_reply(&reply), reported, "{reply:?}");
        }
    }
}

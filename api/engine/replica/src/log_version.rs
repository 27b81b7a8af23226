//! The format level (`level` in the log): the leader raises it to the highest version that every member supports.
//!
//! Learners count too. While a member does not answer, the version stays, because that member may run an older release. A new cluster with
//! such a member starts at version 1. While any member has `--manual-upgrade`, only an administrator's request raises the version.

use crate::{Draft, Replica};
use bytes::Bytes;
use eventstore::{Actor, Cause, Command, Intent};
use eventstore::{Operation, sentences};
use futures::future::join_all;
use seams::{NetworkError, Peer, RefusalCode};
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// The peer RPC that returns the highest level that a server supports: four bytes, little endian.
pub const METHOD_LOG_VERSION: &str = "level";
/// With this request body, the reply has a fifth byte, which is 1 for `--manual-upgrade`. Releases before 0.3 send no body, ignore it, and
/// accept only four bytes. One call returns both facts, so that they cannot come from two runs of a server that is being replaced.
const WITH_MODE: &[u8] = &[1];

const CHECK_INTERVAL: Duration = Duration::from_secs(5);
const RPC_TIMEOUT: Duration = Duration::from_secs(2);
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a new cluster waits for all members to answer. Servers that are started together are up by then.
const BOOTSTRAP_WAIT: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// Every release supports this level, including those without the RPC.
const FIRST_LEVEL: u32 = 1;

/// What a member reports of itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Support {
    /// The highest level that it reads.
    pub level: u32,
    /// Whether it has `--manual-upgrade`.
    pub is_manual: bool,
}

/// Raises the level when possible, while this server leads. The future never ends. `manual_upgrade` takes effect with the call, which must
/// therefore precede the first peer RPC that this server answers.
pub fn run(replica: Replica, manual_upgrade: bool) -> impl Future<Output = ()> {
    let flag = &replica.0.manual_upgrade;
    flag.store(manual_upgrade, Ordering::SeqCst);
    raise_when_possible(replica)
}

async fn raise_when_possible(replica: Replica) {
    loop {
        sleep(CHECK_INTERVAL).await;
        let level = replica.view().level;
        if level == 0
            || level >= replica.max_supported_version()
            || !replica.node().status().leads()
        {
            continue;
        }
        let members = supported_levels(&replica).await;
        if let Some(level) = next_level(level, &members, may_be_held(&replica)) {
            raise(&replica, level).await;
        }
    }
}

/// False for a new cluster that began at the first level because a member was late: it has no previous release to return to.
pub fn may_be_held(replica: &Replica) -> bool {
    if replica.view().level > FIRST_LEVEL {
        return true;
    }
    let Ok(Some(first)) = replica.store().recorded_at(1) else {
        return true;
    };
    !is_partial_bootstrap(&first.envelope.intent)
}

pub(crate) fn is_partial_bootstrap(intent: &Intent) -> bool {
    sentences::decode(intent) == Some(Operation::PartialBootstrap)
}

/// The first event of a cluster that this server, as the leader, creates.
pub async fn bootstrap(replica: &Replica) -> Draft {
    let cluster = replica.ids().uuid();
    let all_reported = async {
        loop {
            if let Some(level) = common(&supported_levels(replica).await) {
                return level;
            }
            sleep(RETRY_INTERVAL).await;
        }
    };
    let (intent, level) = match timeout(BOOTSTRAP_WAIT, all_reported).await {
        Ok(level) => (Intent::Bootstrap, level),
        Err(_) => {
            tracing::info!(
                level = FIRST_LEVEL,
                "a member is unreachable; bootstrapping at the first format level, which is raised once it responds"
            );
            (sentences::partial_bootstrap(), FIRST_LEVEL)
        }
    };
    Draft {
        intent,
        expectations: Vec::new(),
        command: Command::Bootstrap { cluster, level },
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
fn next_level(level: u32, members: &[Option<Support>], may_be_held: bool) -> Option<u32> {
    let is_held = may_be_held && members.iter().flatten().any(|it| it.is_manual);
    common(members).filter(|common| *common > level && !is_held)
}

/// Asks all members at once, this server included. `None` for a member without a valid answer.
pub async fn survey(replica: &Replica) -> Vec<(Peer, Option<Support>)> {
    let mut calls = Vec::new();
    for member in &replica.node().status().members {
        let peer = member.peer.clone();
        calls.push(async move {
            let support = match peer.id == replica.node().id() {
                true => Some(own_support(replica)),
                false => ask(replica, &peer).await,
            };
            (peer, support)
        });
    }
    join_all(calls).await
}

/// Checks that a member supports the log's current level; the error gives the next step. A voter that does not would stop, which
/// could cost the cluster its majority.
pub async fn check_supported(replica: &Replica, member: &Peer) -> Result<(), String> {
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

/// The supported level of each member, this server first. Stops at the first unknown one, which already decides the result.
async fn supported_levels(replica: &Replica) -> Vec<Option<Support>> {
    let status = replica.node().status();
    let mut levels = vec![Some(own_support(replica))];
    for member in &status.members {
        if member.peer.id == status.id {
            continue;
        }
        let reported = ask(replica, &member.peer).await;
        levels.push(reported);
        if reported.is_none() {
            break;
        }
    }
    levels
}

/// What a reply implies, if anything.
fn support_from_reply(reply: &Result<Bytes, NetworkError>) -> Option<Support> {
    let (level, is_manual) = match reply {
        Ok(bytes) => match bytes.split_first_chunk::<4>()? {
            (level, [] | [0]) => (u32::from_le_bytes(*level), false),
            (level, [1]) => (u32::from_le_bytes(*level), true),
            _ => return None,
        },
        Err(NetworkError::Refused {
            code: RefusalCode::UnknownMethod,
            ..
        }) => (FIRST_LEVEL, false),
        Err(_) => return None,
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

async fn raise(replica: &Replica, level: u32) {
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

    type Row = (u32, &'static [Option<u32>], Option<u32>);

    #[test]
    fn level_rises_only_when_every_member_reports_support() {
        const SILENT: Option<u32> = None;
        // (current level, each member's supported level, new level)
        let rows: &[Row] = &[
            (1, &[Some(2)], Some(2)),
            (1, &[Some(2), Some(2), Some(2)], Some(2)),
            (1, &[Some(2), Some(1), Some(2)], None),
            (1, &[Some(2), Some(2), Some(1)], None),
            (1, &[Some(2), SILENT, Some(2)], None),
            (1, &[Some(2), Some(2), SILENT], None),
            (1, &[Some(4), Some(3), Some(5)], Some(3)),
            (2, &[Some(2), Some(2)], None),
            // The level is never lowered.
            (2, &[Some(3), Some(1)], None),
            (1, &[], None),
        ];
        for (level, levels, next) in rows {
            let members = Vec::from_iter(levels.iter().map(|it| support((*it)?, false)));
            let got = next_level(*level, &members, true);
            assert_eq!(got, *next, "{level}, {levels:?}");
        }
    }

    fn support(level: u32, is_manual: bool) -> Option<Support> {
        Some(Support { level, is_manual })
    }

    #[test]
    fn any_manual_member_holds_the_level_except_in_a_new_cluster() {
        for manual in 0..3 {
            let members = [0, 1, 2].map(|member| support(7, member == manual));
            assert_eq!(next_level(5, &members, true), None);
            assert_eq!(next_level(1, &members, false), Some(7));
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
            // A release that supports only level 1 does not have this RPC.
            (refused(RefusalCode::UnknownMethod), support(1, false)),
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

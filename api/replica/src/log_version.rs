//! The log format version (`level` in the log): the leader raises it to the highest version that every member supports.
//!
//! Learners count too. While a member does not answer, the version stays, because that member may run an older release. A new cluster with
//! such a member starts at version 1.

use crate::{Draft, Replica};
use bytes::Bytes;
use eventstore::{Actor, Cause, Command, Intent};
use seams::{NetworkError, Peer, RefusalCode};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// The peer RPC that returns the highest level that a server supports: four bytes, little endian.
pub const METHOD_LOG_VERSION: &str = "level";

/// The intent of a bootstrap at the first level because a member was unreachable. It tells such a cluster from one that an earlier release
/// created, and is a text so that every release can decode it. Frozen.
pub const PARTIAL_BOOTSTRAP: &str = "Bootstrap the cluster while a member is unreachable";

const CHECK_INTERVAL: Duration = Duration::from_secs(5);
const RPC_TIMEOUT: Duration = Duration::from_secs(2);
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(10);
/// How long a new cluster waits for all members to answer. Servers that are started together are up by then.
const BOOTSTRAP_WAIT: Duration = Duration::from_secs(5);
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
/// Every release supports this level, including those without the RPC.
const FIRST_LEVEL: u32 = 1;

/// Raises the level when possible, while this server leads. Never returns.
pub async fn run(replica: Replica) {
    loop {
        sleep(CHECK_INTERVAL).await;
        let level = replica.view().level;
        if level == 0
            || level >= replica.max_supported_version()
            || !replica.node().status().leads()
        {
            continue;
        }
        if let Some(level) = next_level(level, supported_levels(&replica).await) {
            raise(&replica, level).await;
        }
    }
}

/// The first event of a cluster that this server, as the leader, creates.
pub async fn bootstrap(replica: &Replica) -> Draft {
    let cluster = replica.ids().uuid();
    let all_reported = async {
        loop {
            if let Some(level) = common(supported_levels(replica).await) {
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
                "a member is unreachable; bootstrapping at the first log format version, which is raised once it responds"
            );
            let what = PARTIAL_BOOTSTRAP.into();
            (Intent::Reconcile { what }, FIRST_LEVEL)
        }
    };
    Draft {
        intent,
        expectations: Vec::new(),
        command: Command::Bootstrap { cluster, level },
    }
}

/// Handles the level RPC.
pub fn answer(replica: &Replica) -> Bytes {
    Bytes::copy_from_slice(&replica.max_supported_version().to_le_bytes())
}

/// The highest level that every member supports; `None` if any member's level is unknown.
fn common(levels: impl IntoIterator<Item = Option<u32>>) -> Option<u32> {
    let levels: Option<Vec<u32>> = levels.into_iter().collect();
    levels?.into_iter().min()
}

/// The level to raise the log to, if all members support a higher one.
fn next_level(level: u32, levels: impl IntoIterator<Item = Option<u32>>) -> Option<u32> {
    common(levels).filter(|common| *common > level)
}

/// Checks that a member supports the log's current level; the error gives the next step. A voter that does not would stop, which
/// could cost the cluster its majority.
pub async fn check_supported(replica: &Replica, member: &Peer) -> Result<(), String> {
    let level = replica.view().level;
    match supported_level(replica, member).await {
        Some(supported) if supported >= level => Ok(()),
        Some(supported) => Err(upgrade_first(member, level, supported)),
        None => Err(format!(
            "failed to get the supported log format version of {}: check that it is running and reachable at {}, and try again",
            member.name, member.address
        )),
    }
}

/// The advice to upgrade a member, if it reports that it cannot read the log.
pub async fn outdated(replica: &Replica, member: &Peer) -> Option<String> {
    let level = replica.view().level;
    let supported = supported_level(replica, member).await?;
    (supported < level).then(|| upgrade_first(member, level, supported))
}

fn upgrade_first(member: &Peer, level: u32, supported: u32) -> String {
    format!(
        "the log format version is {level}, but {} supports versions up to {supported}: upgrade that server first",
        member.name
    )
}

/// The highest level that a member supports; `None` without a valid answer.
async fn supported_level(replica: &Replica, member: &Peer) -> Option<u32> {
    let reply = replica
        .node()
        .call(member, METHOD_LOG_VERSION, Bytes::new(), RPC_TIMEOUT)
        .await;
    let reported = level_from_reply(&reply);
    if reported.is_none() {
        let member = &member.name;
        tracing::debug!(
            ?reply,
            member,
            "failed to get a member's supported log format version"
        );
    }
    reported
}

/// The supported level of each member, this server first. Stops at the first unknown one, which already decides the result.
async fn supported_levels(replica: &Replica) -> Vec<Option<u32>> {
    let status = replica.node().status();
    let mut levels = vec![Some(replica.max_supported_version())];
    for member in &status.members {
        if member.peer.id == status.id {
            continue;
        }
        let reported = supported_level(replica, &member.peer).await;
        levels.push(reported);
        if reported.is_none() {
            break;
        }
    }
    levels
}

/// The level that a reply implies, if any.
fn level_from_reply(reply: &Result<Bytes, NetworkError>) -> Option<u32> {
    match reply {
        Ok(bytes) => Some(u32::from_le_bytes(bytes.as_ref().try_into().ok()?)),
        Err(NetworkError::Refused {
            code: RefusalCode::UnknownMethod,
            ..
        }) => Some(FIRST_LEVEL),
        Err(_) => None,
    }
}

async fn raise(replica: &Replica, level: u32) {
    let actor = Actor::Server {
        name: replica.name().into(),
    };
    let draft = Draft {
        // Uses an intent that servers of the previous level can decode.
        intent: Intent::Reconcile {
            what: format!("raise the log's level to {level}").into(),
        },
        expectations: Vec::new(),
        command: Command::RaiseVersion { level },
    };
    let mut request = replica.request(actor, Cause::default());
    match replica
        .propose(&mut request, draft, Instant::now() + PROPOSE_TIMEOUT)
        .await
    {
        Ok(_) => tracing::info!(level, "raised the log format version"),
        Err(error) => tracing::debug!(%error, level, "failed to raise the log format version"),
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
            let got = next_level(*level, levels.iter().copied());
            assert_eq!(got, *next, "{level}, {levels:?}");
        }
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
            (bytes(&[2, 0, 0, 0]), Some(2)),
            (bytes(&[]), None),
            (bytes(&[2]), None),
            (bytes(&[2, 0, 0, 0, 0]), None),
            // A release that supports only level 1 does not have this RPC.
            (refused(RefusalCode::UnknownMethod), Some(1)),
            (refused(RefusalCode::Unavailable), None),
            (
                Err(NetworkError::TimedOut {
                    peer: "server-2".into(),
                    after: RPC_TIMEOUT,
                }),
                None,
            ),
        ] {
            assert_eq!(level_from_reply(&reply), reported, "{reply:?}");
        }
    }
}

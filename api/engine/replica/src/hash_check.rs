//! Detects divergence: each server compares its history's digest with the other voters', and fences itself if a majority disagrees.
//!
//! Digests are chained, so one late comparison covers all earlier revisions. Without a majority for any digest, the difference is only
//! reported.

use crate::Replica;
use bytes::Bytes;
use eventstore::{Digest, decode, encode};
use raft::how_to_rebuild;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::sleep;

/// The peer RPC that returns a server's digest at a revision.
pub const METHOD_DIGEST: &str = "digest";

const COMPARE_INTERVAL: Duration = Duration::from_secs(10);
const RPC_TIMEOUT: Duration = Duration::from_secs(2);
/// The shorter interval until the first comparison succeeds, because the other servers may be starting too.
const INITIAL_INTERVAL: Duration = Duration::from_secs(1);
/// The interval at which a fenced leader retries transferring leadership.
const TRANSFER_INTERVAL: Duration = Duration::from_secs(1);

/// The last revision and the digest of the event that contains a given revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct RevisionDigest {
    last: u64,
    digest: Digest,
}

impl std::fmt::Display for RevisionDigest {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let mut digest = self.digest.to_string();
        digest.truncate(16);
        write!(f, "{digest}… at revision {}", self.last)
    }
}

/// The result of one round of comparisons.
#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    /// No server that answered has a different digest.
    Consistent,
    /// Digests differ, but no majority agrees on one that differs from this server's.
    Inconclusive(String),
    /// A majority agrees that this server is wrong.
    Diverged(String),
}

/// Compares until this server is fenced, and from then on keeps it from leading. Never returns.
pub async fn run(replica: Replica) {
    let mut pause = INITIAL_INTERVAL;
    while replica.fenced().is_none() {
        // Most servers will have applied this revision after the pause.
        let revision = replica.view().revision;
        for _ in 0..pause.as_secs() {
            sleep(Duration::from_secs(1)).await;
            check_logs(&replica);
        }
        if replica.fenced().is_none() && round(&replica, revision).await {
            pause = COMPARE_INTERVAL;
        }
    }
    // A fenced server does not campaign, but it may already be the leader, or have just won an election.
    loop {
        if replica.node().status().leads()
            && let Err(error) = replica.node().transfer_leadership(None).await
        {
            tracing::warn!(%error, "failed to transfer leadership away from this fenced server");
        }
        sleep(TRANSFER_INTERVAL).await;
    }
}

/// Raft compares the committed entries. That also finds a server that is ahead of the majority, whose digest no peer can confirm.
fn check_logs(replica: &Replica) {
    let (node, name) = (replica.node(), replica.name());
    if replica.view().level >= eventstore::VERSION_OWNERSHIP {
        node.store_acknowledgements();
    }
    let voters = |members: Vec<raft::Member>| {
        Vec::from_iter(
            members
                .into_iter()
                .filter(|it| it.voter)
                .map(|it| it.peer.name),
        )
    };
    let differing = voters(node.diverged_members());
    if differing.len() * 2 > voters(node.status().members).len() && replica.fenced().is_none() {
        replica.raise_fence(format!("{name} has diverged from a majority of the servers: {} have committed other entries, as after a rollback of a disk. It serves no \
 reads or writes. It may have writes that they lack, so keep a copy of its data directory. To rebuild it, {}", differing.join(" and "), how_to_rebuild(name)));
    }
}

/// Handles the digest RPC.
pub fn answer(replica: &Replica, body: &[u8]) -> Result<Bytes, eventstore::CodecError> {
    let revision: u64 = decode(body)?;
    Ok(encode(&digest_at(replica, revision)).into())
}

/// `None` if the revision is not applied yet, pruned or unreadable.
fn digest_at(replica: &Replica, revision: u64) -> Option<RevisionDigest> {
    let recorded = replica.store().recorded_at(revision).ok().flatten()?;
    Some(RevisionDigest {
        last: recorded.revision(),
        digest: recorded.digest,
    })
}

/// Compares the digest at a revision with the other voters'. Returns false if no comparison was possible and one is needed.
async fn round(replica: &Replica, revision: u64) -> bool {
    let Some(own) = digest_at(replica, revision) else {
        return false;
    };
    let status = replica.node().status();
    let voters = status.members.iter().filter(|member| member.voter).count();
    let others = status
        .members
        .iter()
        .filter(|member| member.voter && member.peer.id != status.id);
    let call = others.map(|member| async {
        let request = encode(&revision).into();
        let call = replica
            .node()
            .call(&member.peer, METHOD_DIGEST, request, RPC_TIMEOUT)
            .await;
        let answer: Option<RevisionDigest> = call
            .ok()
            .and_then(|bytes| decode::<Option<RevisionDigest>>(&bytes).ok())
            .flatten();
        (member.peer.name.clone(), answer)
    });
    let answers = futures::future::join_all(call).await;
    let verdict = judge(replica.name(), own, &answers, voters);
    let comparisons = replica.comparisons();
    let mut compared = comparisons.lock();
    for (_, answer) in &answers {
        match answer {
            Some(answer) if *answer == own => compared.equal += 1,
            Some(_) => compared.differing += 1,
            None => compared.unknown += 1,
        }
    }
    let differing = answers
        .iter()
        .filter(|(_, answer)| answer.is_some_and(|answer| answer != own));
    compared.differing_members = differing.map(|(name, _)| name.clone()).collect();
    compared.inconclusive = match &verdict {
        Verdict::Inconclusive(why) => Some(why.clone()),
        Verdict::Consistent | Verdict::Diverged(_) => None,
    };
    drop(compared);
    match verdict {
        Verdict::Consistent => {}
        Verdict::Inconclusive(why) => tracing::error!(why, "the servers' histories differ"),
        Verdict::Diverged(why) => replica.raise_fence(why),
    }
    status.members.len() == 1 || answers.iter().any(|(_, answer)| answer.is_some())
}

/// `voters` is the total number of voters, including this server if it votes.
fn judge(
    name: &str,
    own: RevisionDigest,
    answers: &[(String, Option<RevisionDigest>)],
    voters: usize,
) -> Verdict {
    let mut differing: BTreeMap<RevisionDigest, Vec<&str>> = BTreeMap::new();
    for (other, answer) in answers {
        if let Some(answer) = answer
            && *answer != own
        {
            differing.entry(*answer).or_default().push(other);
        }
    }
    let summary: Vec<_> = differing
        .iter()
        .map(|(digest, servers)| format!("{digest} on {}", servers.join(" and ")))
        .collect();
    let summary = summary.join(", ");
    if differing.is_empty() {
        Verdict::Consistent
    } else if differing.values().any(|servers| servers.len() * 2 > voters) {
        Verdict::Diverged(format!(
            "{name} has diverged from a majority of the servers: its history's digest is {own}, and {summary}. It serves no reads or \
             writes. To rebuild it, {}",
            how_to_rebuild(name)
        ))
    } else {
        Verdict::Inconclusive(format!(
            "the servers' histories differ, and no majority agrees on one: the digest is {own} on {name}, {summary}. Run 'reckon \
             verify' on each server, then remove the faulty one and rejoin it with an empty data directory"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(byte: u8) -> RevisionDigest {
        RevisionDigest {
            last: 7,
            digest: Digest([byte; 32]),
        }
    }

    #[test]
    fn only_a_majority_that_agrees_fences() {
        // (the other servers' digests, number of voters, verdict); this server's digest is 1.
        let check = |answers: &[Option<u8>], voters: usize, expected: &str| {
            let answers: Vec<_> = answers
                .iter()
                .zip(2..)
                .map(|(answer, number)| (format!("server-{number}"), answer.map(at)))
                .collect();
            let word = match judge("server-1", at(1), &answers, voters) {
                Verdict::Consistent => "consistent",
                Verdict::Inconclusive(_) => "inconclusive",
                Verdict::Diverged(_) => "diverged",
            };
            assert_eq!(word, expected, "{answers:?} of {voters}");
        };
        check(&[], 1, "consistent");
        check(&[Some(1), Some(1)], 3, "consistent");
        check(&[None, None], 3, "consistent");
        check(&[Some(1), None], 3, "consistent");
        check(&[Some(2), Some(2)], 3, "diverged");
        // No other digest has a majority.
        check(&[Some(2), Some(1)], 3, "inconclusive");
        check(&[Some(2), None], 3, "inconclusive");
        check(&[Some(2), Some(3)], 3, "inconclusive");
        check(&[Some(2)], 2, "inconclusive");
        check(&[Some(2), Some(2), None], 4, "inconclusive");
        check(&[Some(2), Some(2), Some(2)], 4, "diverged");
        check(&[Some(2), Some(2), Some(2), None], 5, "diverged");
        // The voters can fence a learner.
        check(&[Some(2)], 1, "diverged");
    }

    #[test]
    fn fence_reason_gives_digests_and_recovery_steps() {
        let answers = [
            ("server-2".to_owned(), Some(at(2))),
            ("server-3".to_owned(), Some(at(2))),
        ];
        let Verdict::Diverged(why) = judge("server-1", at(1), &answers, 3) else {
            panic!("not fenced")
        };
        for part in [
            "server-1 has diverged",
            "its history's digest is 0101010101010101… at revision 7",
            "and 0202020202020202… at revision 7 on server-2 and server-3",
            "reckon member remove server-1",
            "empty directory",
        ] {
            assert!(why.contains(part), "{part:?} is not in {why:?}");
        }
    }
}

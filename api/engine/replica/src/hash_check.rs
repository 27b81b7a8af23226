//! Detects divergence: each server compares its history's digest with the other voters', and fences itself if a majority disagrees.
//!
//! Digests are chained, so one late comparison covers all earlier revisions. Without a majority for any digest, the difference is only
//! reported.

use crate::Replica;
use crate::divergence::has_diverged;
use crate::report::Report;
use eventstore::Digest;
use eventstore_disk::{Recorded, Store};
use raft::{PeerView, how_to_rebuild};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::atomic::Ordering;

/// The last revision and the digest of the event that contains a given revision.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct RevisionDigest {
    pub(crate) last: u64,
    digest: Digest,
}

impl RevisionDigest {
    pub(crate) fn of(event: &Recorded) -> Self {
        Self {
            last: event.revision(),
            digest: event.digest,
        }
    }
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
    /// No server that answered has a different digest, or a majority has this server's.
    Consistent,
    /// Digests differ, but no majority agrees on one that differs from this server's.
    Inconclusive(String),
    /// A majority agrees that this server is wrong.
    Diverged(String),
}

/// `None` if the revision is not applied yet, pruned or unreadable.
pub(crate) fn digest_at(store: &Store, revision: u64) -> Option<RevisionDigest> {
    let event = store.recorded_at(revision).ok()??;
    Some(RevisionDigest::of(&event))
}

/// The peer's digest at `revision`, which this server has asked for in the last round.
fn digest_of(peer: &PeerView, revision: u64) -> Option<RevisionDigest> {
    let answer = Report::of(peer)?.answer?;
    (answer.asked == revision).then_some(answer.digest)
}

/// Compares the digests of the round that has ended, and asks for the current revision. Most servers will have it by the next round.
pub(crate) fn check(replica: &Replica, peers: &[PeerView]) {
    let asked = &replica.reports().asked;
    let revision = asked.swap(replica.view().revision, Ordering::Relaxed);
    let own = digest_at(replica.store(), revision);
    let Some(own) = own.filter(|_| replica.fenced().is_none()) else {
        return;
    };
    let members = replica.node().status().members;
    let voters = members.iter().filter(|member| member.voter).count();
    let others = peers.iter().filter(|it| it.member.voter);
    let is_voter = others.clone().count() < voters;
    let answers: Vec<_> = others
        .filter(|it| !has_diverged(it))
        .map(|peer| (peer.member.peer.name.clone(), digest_of(peer, revision)))
        .collect();
    let verdict = judge(replica.name(), own, &answers, voters, is_voter);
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
    let differing = differing.map(|(name, _)| name);
    let diverged = peers.iter().filter(|it| has_diverged(it));
    let diverged = diverged.map(|it| &it.member.peer.name);
    compared.differing_members = differing.chain(diverged).cloned().collect();
    let was_inconclusive = compared.inconclusive.is_some();
    compared.inconclusive = match &verdict {
        Verdict::Inconclusive(why) => Some(why.clone()),
        Verdict::Consistent | Verdict::Diverged(_) => None,
    };
    drop(compared);
    match verdict {
        Verdict::Consistent => {}
        Verdict::Inconclusive(_) if was_inconclusive => {}
        Verdict::Inconclusive(why) => tracing::error!(why, "the servers' histories differ"),
        Verdict::Diverged(why) => replica.raise_fence(why),
    }
}

/// `voters` is the total number of voters, including this server if it votes.
fn judge(
    name: &str,
    own: RevisionDigest,
    answers: &[(String, Option<RevisionDigest>)],
    voters: usize,
    is_voter: bool,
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
    let agreeing = answers.iter().filter(|(_, answer)| *answer == Some(own));
    let agreeing = agreeing.count() + usize::from(is_voter);
    if differing.is_empty() || agreeing * 2 > voters {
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
            let word = match judge("server-1", at(1), &answers, voters, answers.len() < voters) {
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
        check(&[Some(2), Some(1)], 3, "consistent");
        // No digest has a majority.
        check(&[Some(2), Some(1), Some(2)], 4, "inconclusive");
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
        let Verdict::Diverged(why) = judge("server-1", at(1), &answers, 3, true) else {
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

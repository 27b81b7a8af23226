//! The leader's loop that makes Raft's membership follow the member records: it adds learners, promotes them and removes members.
//!
//! Each step is decided from the current state, so a new leader continues where the last one stopped.

use super::record::{self, Record, Wanted};
use super::stored;
use crate::{Replica, promotion};
use eventstore::{Actor, Cause, Intent};
use raft::{ChangeError, MemberProgress, ReplicationStatus};
use seams::Peer;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::time::Duration;
use tokio::time::{Instant, timeout};

const CHECK_INTERVAL: Duration = Duration::from_millis(200);
const STEP_TIMEOUT: Duration = Duration::from_secs(10);

/// Reconciles the membership while this server leads. Never returns.
pub async fn run(replica: Replica) {
    let mut unsupported = BTreeMap::new();
    let mut wakeups = replica.wakeups(CHECK_INTERVAL);
    loop {
        wakeups.next().await;
        // A fenced server may lead briefly, but must not act on its records, which may differ from the majority's.
        let replication_status = replica.node().replication_status();
        let Some(replication_status) = replication_status.filter(|_| replica.fenced().is_none())
        else {
            continue;
        };
        let records = record::all(&replica.view());
        // A member's progress and its return are no changes of this server's status.
        let is_settled = |record: &Record| match replication_status.member(record.id) {
            Some(member) => member.voter && record.wanted == Wanted::Voter,
            None => record.wanted == Wanted::Gone || record.joined.is_none(),
        };
        if !records.iter().all(is_settled) {
            wakeups.again();
        }
        let gone = |id| replica.node().is_removed(id);
        let before = std::mem::replace(
            &mut unsupported,
            unsupported_learners(&replica, &records, &replication_status).await,
        );
        for (id, why) in unsupported
            .iter()
            .filter(|(id, why)| before.get(id) != Some(why))
        {
            tracing::warn!(id, why, "cannot promote a learner yet");
        }
        let step = decide(&records, &replication_status, gone, |id| {
            !unsupported.contains_key(&id)
        });
        let Some(step) = step else {
            // Complete any joint consensus, which needs two majorities while it lasts.
            match timeout(STEP_TIMEOUT, replica.node().finish_change()).await {
                Ok(Ok(())) => {}
                Ok(Err(error)) => {
                    tracing::debug!(%error, "failed to change the membership; retrying")
                }
                Err(_) => tracing::warn!("timed out changing the membership; retrying"),
            }
            continue;
        };
        // A step that times out continues in Raft, and the next iteration checks it again.
        match timeout(STEP_TIMEOUT, execute(&replica, &step)).await {
            Ok(Ok(())) => tracing::info!(?step, "changed the membership"),
            Ok(Err(error)) => {
                tracing::debug!(?step, error, "failed to change the membership; retrying")
            }
            Err(_) => tracing::warn!(?step, "timed out changing the membership; retrying"),
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
enum Step {
    AddLearner(Peer),
    Promote(u64),
    Remove(u64),
    /// The leader itself is to be removed, so another member must lead first.
    TransferLeadership,
    /// Marks the record of a former member as gone. A recovery excluded it, and it cannot rejoin.
    MarkGone(u64),
}

/// The learners that are ready for promotion but not known to support the log's level and the cluster's settings, each with the reason.
async fn unsupported_learners(
    replica: &Replica,
    records: &[Record],
    replication_status: &ReplicationStatus,
) -> BTreeMap<u64, String> {
    let awaits_promotion = |record: &&Record| {
        record.wanted == Wanted::Voter && replication_status.may_promote(record.id).is_ok()
    };
    let mut reasons = BTreeMap::new();
    for record in records.iter().filter(awaits_promotion) {
        let peer = Peer {
            id: record.id,
            name: record.name.clone(),
            address: record.address.clone(),
        };
        if let Err(why) = promotion::check(replica, &peer).await {
            reasons.insert(record.id, why);
        }
    }
    reasons
}

/// The first step that is both needed and safe.
fn decide(
    records: &[Record],
    replication_status: &ReplicationStatus,
    gone: impl Fn(u64) -> bool,
    reads: impl Fn(u64) -> bool,
) -> Option<Step> {
    records.iter().find_map(|record| {
        let id = record.id;
        match (record.wanted, replication_status.member(id)) {
            (Wanted::Gone, Some(_)) if replication_status.may_remove(id).is_err() => None,
            (Wanted::Gone, Some(_)) if replication_status.leader == id => {
                Some(Step::TransferLeadership)
            }
            (Wanted::Gone, Some(_)) => Some(Step::Remove(id)),
            (Wanted::Gone, None) => None,
            (_, None) if record.joined.is_none() => None,
            (_, None) if gone(id) => Some(Step::MarkGone(id)),
            (_, None) => Some(Step::AddLearner(Peer {
                id,
                name: record.name.clone(),
                address: record.address.clone(),
            })),
            (Wanted::Voter, Some(member)) if !member.voter => {
                (replication_status.may_promote(id).is_ok() && reads(id))
                    .then_some(Step::Promote(id))
            }
            (Wanted::Voter | Wanted::Learner, Some(_)) => None,
        }
    })
}

/// Checks that a member can be removed after all pending removals. Otherwise two removals that are each safe alone would both be
/// accepted, and the remaining member would be removed as soon as another voter joined.
pub fn may_remove(
    records: &[Record],
    replication_status: &ReplicationStatus,
    id: u64,
) -> Result<(), String> {
    let is_leaving = |member: &MemberProgress| {
        let mut records = records.iter();
        let leaves = records.any(|record| record.id == member.id && !record.is_wanted());
        leaves && member.id != id
    };
    let members = replication_status.members.iter().cloned();
    let (gone, members): (Vec<_>, Vec<_>) = members.partition(is_leaving);
    let left = ReplicationStatus {
        members,
        ..*replication_status
    };
    left.may_remove(id).map_err(|why| {
        let gone: Vec<&str> = gone.iter().map(|member| member.name.as_str()).collect();
        match gone.as_slice() {
            [] => why,
            gone => format!("once {} is removed, {why}", gone.join(" and ")),
        }
    })
}

async fn execute(replica: &Replica, step: &Step) -> Result<(), String> {
    let node = replica.node();
    let message = |error: ChangeError| error.to_string();
    match step {
        Step::AddLearner(peer) => node.add_learner(peer).await.map_err(message),
        Step::Promote(id) => node.promote_member(*id).await.map_err(message),
        Step::Remove(id) => node.remove_member(*id).await.map_err(message),
        Step::TransferLeadership => node
            .transfer_leadership(None)
            .await
            .map(drop)
            .map_err(|error| error.to_string()),
        Step::MarkGone(id) => mark_gone(replica, *id).await,
    }
}

async fn mark_gone(replica: &Replica, id: u64) -> Result<(), String> {
    let name = replica.name().into();
    let mut request = replica.request(Actor::Server { name }, Cause::default());
    let intent = Intent::Reconcile {
        what: "forget a server that a recovery left out".into(),
    };
    let deadline = Instant::now() + STEP_TIMEOUT;
    let written = stored::write::<Infallible>(replica, &mut request, deadline, |view| {
        let gone = record::get(view, id).map(|record| Record {
            wanted: Wanted::Gone,
            ..record
        });
        Ok(gone.map(|gone| record::draft(view, intent.clone(), &gone, &[])))
    });
    written.await.map(drop).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::super::record::Joined;
    use super::*;

    /// `4voter 5learner? 3gone`: id and what is wanted, `?` for one that has not joined.
    fn records(text: &str) -> Vec<Record> {
        let record = |word: &str| {
            let id = word[..1].parse().unwrap();
            Record {
                id,
                name: format!("server-{id}"),
                address: format!("host-{id}:6443"),
                wanted: match word[1..].trim_end_matches('?') {
                    "voter" => Wanted::Voter,
                    "learner" => Wanted::Learner,
                    _ => Wanted::Gone,
                },
                invitation: None,
                joined: (!word.ends_with('?')).then_some(Joined { key: None }),
                lead: None,
            }
        };
        text.split_whitespace().map(record).collect()
    }

    /// `1v 2v 3l`: voters and learners; 1 leads, `-` does not answer, `!` can't read the log.
    fn replication_status(text: &str) -> ReplicationStatus {
        let member = |word: &str| {
            let id = word[..1].parse().unwrap();
            MemberProgress {
                id,
                name: format!("server-{id}"),
                address: format!("host-{id}:6443"),
                voter: word.contains('v'),
                matched: Some(100),
                answers: !word.contains('-'),
            }
        };
        ReplicationStatus {
            leader: 1,
            last_log: 100,
            members: text.split_whitespace().map(member).collect(),
        }
    }

    #[test]
    fn the_membership_follows_the_records() {
        let add_learner = |id: u64| {
            Some(Step::AddLearner(Peer {
                id,
                name: format!("server-{id}"),
                address: format!("host-{id}:6443"),
            }))
        };
        // (records, members, former members, expected step)
        let rows = [
            ("", "1v 2v 3v", "", None),
            ("4voter?", "1v", "", None),
            ("4voter", "1v", "", add_learner(4)),
            ("4voter", "1v 4l", "", Some(Step::Promote(4))),
            ("4voter", "1v 4l-", "", None),
            ("4voter", "1v 4l!", "", None),
            ("4voter 5voter", "1v 4l! 5l", "", Some(Step::Promote(5))),
            ("4learner", "1v 4l", "", None),
            ("4voter", "1v 4v", "", None),
            ("4voter", "1v", "4", Some(Step::MarkGone(4))),
            ("4gone", "1v", "", None),
            ("4gone?", "1v", "", None),
            ("2gone", "1v 2v", "", Some(Step::Remove(2))),
            ("2gone", "1v 2v 3v-", "", None),
            ("1gone", "1v", "", None),
            ("1gone", "1v 2v", "", Some(Step::TransferLeadership)),
            ("2gone 4voter", "1v 2v 3v- 4l", "", Some(Step::Promote(4))),
            (
                "3gone 4voter 5voter",
                "1v 2v 3v-",
                "",
                Some(Step::Remove(3)),
            ),
        ];
        for (wanted, members, left, step) in rows {
            let gone = |id: u64| left.contains(&id.to_string());
            let reads = |id: u64| !members.contains(&format!("{id}l!"));
            assert_eq!(
                decide(&records(wanted), &replication_status(members), gone, reads),
                step,
                "{wanted}; {members}"
            );
        }
    }

    #[test]
    fn removal_check_counts_pending_removals() {
        // (records, members, member to remove, part of the error or "" for success)
        let rows = [
            ("", "1v 2v", 2, ""),
            ("2gone", "1v 2v", 2, ""),
            (
                "1gone",
                "1v 2v",
                2,
                "once server-1 is removed, server-2 is the only voter",
            ),
            ("1gone", "1v 2v 3v", 2, ""),
            (
                "1gone",
                "1v 2v 3v-",
                2,
                "once server-1 is removed, without server-2, 0 of 1 voting servers would answer",
            ),
            ("3gone", "1v 2v 3v-", 2, ""),
        ];
        for (wanted, members, id, expected) in rows {
            let message = may_remove(&records(wanted), &replication_status(members), id);
            let message = message.err().unwrap_or_default();
            let right = message.is_empty() == expected.is_empty() && message.contains(expected);
            assert!(right, "{wanted}; {members}, server {id}: {message:?}");
        }
    }
}

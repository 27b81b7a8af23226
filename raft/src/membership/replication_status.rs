//! The leader's view of every member, and pure checks of whether a promotion, removal or leadership transfer keeps a quorum.
//!
//! The checks protect availability only. Raft keeps committed entries safe whatever they decide.

use serde::{Deserialize, Serialize};

use crate::types::NodeId;

/// The most entries by which a learner may lag when it is promoted. If the quorum needs the new voter, the next write waits until it has
/// caught up.
pub const LAG_MAX: u64 = 1_000;

/// The leader's view of all members, including itself, ordered by id.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct ReplicationStatus {
    pub leader: NodeId,
    /// The last index of the leader's log.
    pub last_log: u64,
    pub members: Vec<MemberProgress>,
}

/// The leader's view of one member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberProgress {
    pub id: NodeId,
    pub name: String,
    /// `host:port`
    pub address: String,
    /// False for a learner.
    pub voter: bool,
    /// The match index: the last entry that the member is known to have replicated.
    pub matched: Option<u64>,
    /// Whether the member has responded within the last two seconds.
    pub answers: bool,
}

impl MemberProgress {
    /// The number of entries that the member still lacks.
    pub fn lag(&self, last_log: u64) -> u64 {
        match self.matched {
            Some(matched) => last_log.saturating_sub(matched),
            None => last_log + 1,
        }
    }
}

impl ReplicationStatus {
    pub fn member(&self, id: NodeId) -> Option<&MemberProgress> {
        self.members.iter().find(|member| member.id == id)
    }

    /// Whether a majority of the voters responds. Without one the leader keeps its role, but commits nothing.
    pub fn has_majority(&self) -> bool {
        self.majority_of(|member| member.voter).is_ok()
    }

    /// Checks that a learner can be promoted to voter.
    pub fn may_promote(&self, id: NodeId) -> Result<(), String> {
        let Some(member) = self.member(id) else {
            return Err(format!("server {id} has not joined yet: start it first"));
        };
        let MemberProgress { name, .. } = member;
        if member.voter {
            return Err(format!("{name} is already a voter"));
        }
        if !member.answers {
            return Err(format!(
                "{name} does not answer: check that it is running and reachable at {}",
                member.address
            ));
        }
        let lag = member.lag(self.last_log);
        // In a short log even a learner with no entries is within the limit, but nothing shows yet that replication to it works.
        if member.matched.is_none() || lag > LAG_MAX {
            return Err(format!(
                "{name} lags by {lag} entries (it has {} of {}): try again when it has caught up",
                member.matched.map_or(0, |matched| matched + 1),
                self.last_log + 1
            ));
        }
        self.majority_of(|voter| voter.id == id || voter.voter)
            .map_err(|why| format!("with {name}, {why}"))
    }

    /// Checks that a member can be removed.
    pub fn may_remove(&self, id: NodeId) -> Result<(), String> {
        let Some(member) = self.member(id) else {
            return Err(format!("server {id} is not a member"));
        };
        let MemberProgress { name, .. } = member;
        if !member.voter {
            return Ok(());
        }
        if self.members.iter().filter(|other| other.voter).count() == 1 {
            return Err(format!(
                "{name} is the only voter: add and promote another server first"
            ));
        }
        self.majority_of(|other| other.voter && other.id != id)
            .map_err(|why| format!("without {name}, {why}"))
    }

    /// Checks that leadership can be transferred to a member.
    pub fn may_lead(&self, id: NodeId) -> Result<(), String> {
        let Some(member) = self.member(id) else {
            return Err(format!("server {id} is not a member"));
        };
        let MemberProgress { name, .. } = member;
        if !member.voter {
            return Err(format!(
                "{name} is a learner and cannot become the leader: promote it first"
            ));
        }
        if !member.answers {
            return Err(format!(
                "{name} does not answer and cannot become the leader"
            ));
        }
        Ok(())
    }

    /// Checks that a majority of the selected voters responds.
    fn majority_of(&self, voters: impl Fn(&MemberProgress) -> bool) -> Result<(), String> {
        let voters: Vec<_> = self
            .members
            .iter()
            .filter(|member| voters(member))
            .collect();
        let silent: Vec<&str> = voters
            .iter()
            .filter(|voter| !voter.answers)
            .map(|voter| voter.name.as_str())
            .collect();
        let answering = voters.len() - silent.len();
        if answering * 2 > voters.len() {
            return Ok(());
        }
        Err(format!(
            "{answering} of {} voting servers would answer, which is not a majority, so writes would stop; restart {} first, or \
             remove failed members before healthy ones",
            voters.len(),
            silent.join(" and ")
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `1L 2v 3v- 4l+900`: leader, voter, voter that does not answer, learner with a lag.
    fn replication_status(text: &str) -> ReplicationStatus {
        const LAST: u64 = 5_000;
        let member = |word: &str| {
            let id = word[..1].parse().unwrap();
            let lag = word.split_once('+').map_or("0", |(_, lag)| lag);
            MemberProgress {
                id,
                name: format!("server-{id}"),
                address: format!("host-{id}:6443"),
                voter: !word.contains('l'),
                matched: (lag != "all").then(|| LAST - lag.parse::<u64>().unwrap()),
                answers: !word.contains('-'),
            }
        };
        ReplicationStatus {
            leader: 1,
            last_log: LAST,
            members: text.split(' ').map(member).collect(),
        }
    }

    #[test]
    fn learner_without_entries_is_not_promoted_even_with_a_short_log() {
        for (matched, refused) in [(None, true), (Some(0), false), (Some(9), false)] {
            let mut short = replication_status("1L 2l");
            short.last_log = 9;
            short.members[0].matched = Some(9);
            short.members[1].matched = matched;
            let error = short.may_promote(2).err().unwrap_or_default();
            let as_expected = error.contains("server-2 lags by 10 entries (it has 0 of 10)");
            assert_eq!(as_expected, refused, "{matched:?}: {error:?}");
            assert_eq!(error.is_empty(), !refused, "{matched:?}: {error:?}");
        }
    }

    #[test]
    fn majority_counts_only_voters() {
        for (members, expected) in [
            ("1L", true),
            ("1L 2v 3v-", true),
            ("1L 2v- 3v-", false),
            ("1L 2v-", false),
            ("1L 2v- 3v- 4l 5l", false),
            ("1L 2l- 3l-", true),
        ] {
            assert_eq!(
                replication_status(members).has_majority(),
                expected,
                "{members}"
            );
        }
    }

    #[test]
    fn unsafe_changes_are_refused() {
        type Check = fn(&ReplicationStatus, NodeId) -> Result<(), String>;
        let promote: Check = ReplicationStatus::may_promote;
        let (remove, lead): (Check, Check) =
            (ReplicationStatus::may_remove, ReplicationStatus::may_lead);
        // The check, the members, the target, and a part of the expected error ("" for success).
        let rows: [(Check, &str, NodeId, &str); 20] = [
            (promote, "1L 2l", 2, ""),
            (promote, "1L 2l+1000", 2, ""),
            (
                promote,
                "1L 2l+1001",
                2,
                "server-2 lags by 1001 entries (it has 4000 of 5001)",
            ),
            (promote, "1L 2l+all", 2, "it has 0 of 5001"),
            (promote, "1L 2l-", 2, "does not answer"),
            (promote, "1L 2v", 2, "is already a voter"),
            (promote, "1L", 2, "has not joined yet"),
            (promote, "1L 2v 3v- 4l", 4, ""),
            (promote, "1L 2v- 3l", 3, ""),
            (remove, "1L", 1, "the only voter"),
            (remove, "1L 2l", 1, "the only voter"),
            (remove, "1L 2l-", 2, ""),
            (remove, "1L 2v", 2, ""),
            (remove, "1L 2v 3v-", 3, ""),
            (
                remove,
                "1L 2v 3v-",
                2,
                "without server-2, 1 of 2 voting servers would answer",
            ),
            (
                remove,
                "1L 2v 3v 4v- 5v-",
                3,
                "restart server-4 and server-5 first",
            ),
            (remove, "1L 2v 3v", 7, "is not a member"),
            (lead, "1L 2v", 2, ""),
            (lead, "1L 2v-", 2, "does not answer"),
            (lead, "1L 2l", 2, "is a learner"),
        ];
        for (check, members, id, expected) in rows {
            let error = check(&replication_status(members), id)
                .err()
                .unwrap_or_default();
            let as_expected = error.is_empty() == expected.is_empty() && error.contains(expected);
            assert!(as_expected, "{members}, server {id}: {error:?}");
        }
    }
}

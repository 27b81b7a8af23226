//! What each member is known to have acknowledged, and how two servers merge that without mixing two histories.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{Ancestry, Lineage, compare};
use crate::types::{NodeId, Position};

/// All its positions are in one history, which continues the server's own committed entries. A wire format.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Evidence {
    /// The last committed entry that each member is known to have synced.
    pub(crate) members: BTreeMap<NodeId, Position>,
    /// That history, if peers have committed more of it than this server.
    pub(crate) ahead: Option<Lineage>,
}

impl Evidence {
    /// For positions that were stored without their history, as below format level 9.
    pub(crate) fn of_positions(members: BTreeMap<NodeId, Position>) -> Self {
        let furthest = members.values().copied().max();
        Self {
            ahead: furthest.map(|it| Lineage::ending_at(Some(it))),
            members,
        }
    }

    pub(crate) fn raise(&mut self, member: NodeId, position: Position) {
        let known = self.members.entry(member).or_default();
        *known = position.max(*known);
    }

    /// Takes into account that the server has now committed `own`.
    pub(crate) fn follow(&mut self, own: &Lineage) {
        match self.ahead.as_ref().map(|ahead| compare(own, ahead)) {
            None | Some(Ancestry::Ancestor | Ancestry::TooOld) => {}
            Some(Ancestry::Same | Ancestry::Descendant | Ancestry::TooNew) => self.ahead = None,
            Some(Ancestry::Diverged) => self.forget_beyond(own),
        }
    }

    /// Drops what is not among the server's own committed entries.
    pub(crate) fn forget_beyond(&mut self, own: &Lineage) {
        self.ahead = None;
        self.members
            .retain(|_, position| own.contains(*position) != Some(false));
    }

    /// Adds the evidence of a peer that has committed `peer`, and has not diverged from `own`.
    pub(crate) fn merge(&mut self, own: &Lineage, peer: &Lineage, theirs: &Self) {
        // Both continuations have acknowledged entries. Waiting for the absent one would stop the cluster and save nothing.
        if compare(self.history(own), peer) == Ancestry::Diverged {
            self.forget_beyond(own);
        }
        let their_history = theirs.history(peer);
        let is_further = match compare(self.history(own), their_history) {
            Ancestry::Ancestor => true,
            // Without ids there is no proof, and a rollback must still be noticed.
            Ancestry::TooOld => !self.history(own).has_ids(),
            Ancestry::Same | Ancestry::Descendant | Ancestry::Diverged | Ancestry::TooNew => false,
        };
        // A peer sends only the recent terms until it knows how many this server lacks, so either side may reach further back.
        if is_further {
            let mut further = their_history.clone();
            if let Some(known) = &self.ahead {
                further.extend_back(known);
            }
            self.ahead = Some(further);
        } else if let Some(ahead) = &mut self.ahead {
            ahead.extend_back(their_history);
        }
        for (member, position) in &theirs.members {
            let is_in_history = self.history(own).contains(*position);
            if is_in_history.unwrap_or(!their_history.has_ids()) {
                self.raise(*member, *position);
            }
        }
    }

    fn history<'a>(&'a self, committed: &'a Lineage) -> &'a Lineage {
        self.ahead.as_ref().unwrap_or(committed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Member 1 has acknowledged the end of `history`, which continues `committed`.
    fn evidence(committed: &str, history: &str) -> Evidence {
        let history = Lineage::parse(history);
        Evidence {
            members: BTreeMap::from_iter(history.last().map(|last| (1, last))),
            ahead: Some(history).filter(|it| *it != Lineage::parse(committed)),
        }
    }

    #[test]
    fn evidence_passes_only_within_one_history() {
        // What this server has committed and knows; the same of the peer; what this server knows afterwards.
        let rows = [
            ("1.5", "1.5", "1.5 2.9", "1.5 2.9", "1.5 2.9"),
            ("1.5 2.9", "1.5 2.9", "1.5", "1.5", "1.5 2.9"),
            // The peer lags too, and has only heard of more.
            ("1.5", "1.5", "1.3", "1.5 2.9", "1.5 2.9"),
            // It has heard of a history that this server has left.
            ("1.5 3.7", "1.5 3.7", "1.5", "1.5 4.90", "1.5 3.7"),
            // This server has heard of a history that the peer has left.
            ("1.5", "1.5 4.90", "1.5 3.7", "1.5 3.7", "1.5 3.7"),
            // Two rumours do not replace each other.
            ("1.5", "1.5 4.90", "1.5", "1.5 3.7", "1.5 4.90"),
        ];
        for row @ (own, known, peer, theirs, expected) in rows {
            let mut merged = evidence(own, known);
            let theirs = evidence(peer, theirs);
            merged.merge(&Lineage::parse(own), &Lineage::parse(peer), &theirs);
            assert_eq!(merged, evidence(own, expected), "{row:?}");
        }
    }

    #[test]
    fn evidence_ends_when_the_server_takes_another_path() {
        for (committed, has_ahead, acknowledged) in [
            ("1.5 2.7", true, "2.9"),
            ("1.5 2.9", false, "2.9"),
            ("1.5 3.6", false, ""),
        ] {
            let mut known = evidence("1.5", "1.5 2.9");
            known.follow(&Lineage::parse(committed));
            assert_eq!(known.ahead.is_some(), has_ahead, "{committed}");
            let expected = Lineage::parse(acknowledged).last();
            assert_eq!(known.members.get(&1).copied(), expected, "{committed}");
        }
    }
}

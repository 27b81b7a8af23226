//! What servers tell each other about the archive: the leader names the server that reads it back, and collects what each finds.

use std::collections::BTreeMap;
use std::time::Duration;

use eventstore::Time;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use uuid::Uuid;

use crate::defects::Gap;

/// The most gaps in a finding. Those are the newest.
pub(super) const MAX_GAPS: usize = 100;
const ASSIGNMENT_LIFETIME: Duration = Duration::from_secs(10);
/// A proof that has not been renewed for this long no longer counts.
const PROOF_LIFETIME: Duration = Duration::from_secs(300);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Assignment {
    pub leader: String,
    /// The leader's id as the archive's owner.
    pub process: Uuid,
    pub prover: String,
    pub identity: Option<Uuid>,
    pub branch: Option<String>,
    /// The end of the leader's last complete pass.
    pub archived: Option<u64>,
    /// The leader changes no event file before this revision.
    pub list_from: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Report {
    pub url: String,
    pub place: Place,
    /// Only from the prover.
    pub finding: Option<Finding>,
}

/// What a server finds at its URL.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Place {
    #[default]
    Unknown,
    Same,
    Other,
    Unreadable(String),
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Finding {
    /// None: the damage is in the way of a recovery.
    pub proof: Option<Proof>,
    pub damage: Option<Damage>,
    /// Oldest first.
    pub gaps: Vec<Gap>,
}

/// All files from a base up to this event were read, and have the server's own digest.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proof {
    pub server: String,
    pub revision: u64,
    pub time: Time,
    /// When the listing began that had them all.
    pub listed: Time,
    pub folded: Option<Time>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Damage {
    pub why: String,
    /// The names of the damaged files.
    pub files: Vec<String>,
    /// No event file can mend it.
    pub needs_base: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Reports {
    assignment: Option<(Assignment, Instant)>,
    pub own: Report,
    /// The process of each server that has led this one, or exchanged reports with it.
    pub leaders: BTreeMap<String, Uuid>,
    /// On the leader: the last answers, and the last finding with the time of its listing's arrival.
    pub peers: BTreeMap<String, Report>,
    pub finding: Option<(Finding, Instant)>,
}

impl Damage {
    pub fn because(why: String) -> Self {
        Self {
            why,
            ..Self::default()
        }
    }
}

impl Assignment {
    /// Whether both name the same archive.
    pub fn is_about(&self, other: &Self) -> bool {
        self.identity == other.identity && self.branch == other.branch
    }
}

impl Reports {
    pub fn assignment(&self) -> Option<Assignment> {
        self.assignment
            .clone()
            .filter(|(_, at)| at.elapsed() < ASSIGNMENT_LIFETIME)
            .map(|(it, _)| it)
    }

    pub fn accept(&mut self, assignment: Assignment) {
        let is_same_archive = self.assignment().is_some_and(|it| it.is_about(&assignment));
        if !is_same_archive {
            self.own = Report::default();
            self.finding = None;
        }
        self.leaders
            .insert(assignment.leader.clone(), assignment.process);
        self.assignment = Some((assignment, Instant::now()));
    }

    /// On the leader: the last proof, unless it is too old to count.
    pub fn proof(&self) -> Option<&Proof> {
        let (finding, at) = self.finding.as_ref()?;
        finding
            .proof
            .as_ref()
            .filter(|_| at.elapsed() < PROOF_LIFETIME)
    }

    pub fn damage(&self) -> Option<&Damage> {
        self.finding.as_ref()?.0.damage.as_ref()
    }

    /// A follower that reads the same archive. The present prover stays, because it remembers what it has read.
    pub fn follower_to_prove(&self) -> Option<String> {
        let present = self.assignment.iter().map(|(it, _)| &it.prover);
        present
            .chain(self.peers.keys())
            .find(|name| {
                self.peers
                    .get(*name)
                    .is_some_and(|it| it.place == Place::Same)
            })
            .cloned()
    }

    pub fn record(&mut self, peers: BTreeMap<String, Report>, assignment: &Assignment) {
        self.peers = peers;
        let prover = if assignment.prover == assignment.leader {
            Some(&self.own)
        } else {
            self.peers.get(&assignment.prover)
        };
        if let Some(finding) = prover.and_then(|it| it.finding.clone()) {
            let listed = |it: &Finding| it.proof.as_ref().map(|proof| proof.listed);
            let same = self
                .finding
                .take()
                .filter(|(before, _)| listed(before) == listed(&finding));
            self.finding = Some((finding, same.map_or_else(Instant::now, |(_, at)| at)));
        }
    }
}

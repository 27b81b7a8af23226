//! The leader names the server that reads the archive back, collects what each server finds at its URL, and gives the verdict.

use std::collections::BTreeMap;
use std::time::Duration;

use eventstore::Time;
use replica::Replica;
use replica::peer_calls::{ask_peers, serve_peers};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::archiver::is_archiver;
use super::identity::Identity;
use super::status::{ArchiveStatus, SharedStatus, update};

/// Takes an [`Assignment`], and returns a [`Report`], both as JSON.
const METHOD: &str = "archive-report";
const ASSIGNMENT_LIFETIME: Duration = Duration::from_secs(10);
/// A proof that has not been renewed for this long no longer counts.
const PROOF_LIFETIME: Duration = Duration::from_secs(300);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Assignment {
    leader: String,
    /// See [`super::owner`].
    process: Uuid,
    pub prover: String,
    pub identity: Option<Uuid>,
    pub branch: Option<String>,
    /// The end of the leader's last complete pass.
    pub archived: Option<u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Report {
    url: String,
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
    /// On the leader: the last answers, and the last finding with the time of its listing's arrival.
    peers: BTreeMap<String, Report>,
    pub finding: Option<(Finding, Instant)>,
}

impl Reports {
    pub fn assignment(&self) -> Option<Assignment> {
        self.assignment
            .clone()
            .filter(|(_, at)| at.elapsed() < ASSIGNMENT_LIFETIME)
            .map(|(it, _)| it)
    }

    /// A follower that reads the same archive. The present prover stays, because it remembers what it has read.
    fn follower_to_prove(&self) -> Option<String> {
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

    fn record(&mut self, peers: BTreeMap<String, Report>, assignment: &Assignment) {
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

impl ArchiveStatus {
    /// On the leader: how far the archive is proved, or why it is not.
    pub fn proof(&self) -> Result<Proof, String> {
        let Reports {
            own,
            peers,
            finding,
            ..
        } = &self.reports;
        if let Some((name, _)) = peers
            .iter()
            .find(|(_, it)| it.place == Place::Other && it.url == self.url)
        {
            return Err(format!(
                "{} is not the same place on {name} and on the leader; give all servers one bucket or one shared directory",
                self.url
            ));
        }
        match (finding, &own.place) {
            (
                Some((
                    Finding {
                        proof: Some(proof), ..
                    },
                    at,
                )),
                _,
            ) if at.elapsed() < PROOF_LIFETIME => Ok(proof.clone()),
            (
                Some((
                    Finding {
                        proof: None,
                        damage: Some(damage),
                    },
                    _,
                )),
                _,
            ) => Err(format!(
                "the archive is damaged ({}); if the leader's repair does not end this, see its log",
                damage.why
            )),
            (_, Place::Unreadable(why)) => Err(format!("the archive cannot be read back: {why}")),
            _ => Err("no server has read the archive back yet".to_owned()),
        }
    }

    /// On the leader: what does not keep the newest state from being recovered.
    pub(crate) fn warnings(&self, replica: &Replica) -> Vec<String> {
        let mut warnings = Vec::from_iter(self.branch.as_deref().map(super::branches::warning));
        warnings.extend(Identity::of(&replica.view()).and_then(|it| it.warning(replica.now())));
        warnings.extend(self.undeleted_keys.clone());
        if let Some((
            Finding {
                proof: Some(_),
                damage: Some(damage),
            },
            _,
        )) = &self.reports.finding
        {
            warnings.push(format!("an older part of the archive cannot be read ({}). 'reckon backup verify' shows what can be recovered", damage.why));
        }
        for (name, report) in &self.reports.peers {
            if let Place::Unreadable(why) = &report.place {
                warnings.push(format!("{name} failed to read the archive ({why}). Check its credentials and mounts before it becomes the leader"));
            }
        }
        warnings
    }
}

/// Never returns.
pub(super) async fn run(interval: Duration, replica: &Replica, shared: &SharedStatus) {
    serve_peers(replica, METHOD, shared, |shared, json| {
        let report = serde_json::from_slice(json)
            .ok()
            .map(|assignment| update(shared, |it| accept(it, assignment)));
        serde_json::to_vec(&report).unwrap_or_default().into()
    });
    loop {
        sleep(interval).await;
        if !is_archiver(replica) {
            update(shared, |it| {
                (it.reports.peers, it.reports.finding) = Default::default()
            });
            continue;
        }
        let (leader, identity) = (
            replica.name().to_owned(),
            Identity::of(&replica.view()).map(|it| it.id),
        );
        let assignment = update(shared, |it| Assignment {
            process: it.ownership.process(replica),
            prover: it.reports.follower_to_prove().unwrap_or(leader.clone()),
            leader,
            identity,
            branch: it.branch.clone(),
            archived: it.passed,
        });
        update(shared, |it| accept(it, assignment.clone()));
        let answers = ask_peers(
            replica,
            METHOD,
            serde_json::to_vec(&assignment).unwrap_or_default().into(),
        )
        .await;
        let peers = answers
            .into_iter()
            .filter_map(|(name, json)| Some((name, serde_json::from_slice(&json).ok()?)));
        update(shared, |it| it.reports.record(peers.collect(), &assignment));
    }
}

fn accept(status: &mut ArchiveStatus, assignment: Assignment) -> Report {
    let reports = &mut status.reports;
    if reports
        .assignment()
        .is_none_or(|it| (it.identity, &it.branch) != (assignment.identity, &assignment.branch))
    {
        (reports.own, reports.finding) = Default::default();
    }
    status
        .ownership
        .leaders
        .insert(assignment.leader.clone(), assignment.process);
    reports.assignment = Some((assignment, Instant::now()));
    Report {
        url: status.url.clone(),
        ..reports.own.clone()
    }
}

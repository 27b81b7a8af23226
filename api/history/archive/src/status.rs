//! What a server knows of its archive. Its archiving tasks share it, and followers learn the position from the leader.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use eventstore::{Time, decode, encode};
use replica::Replica;
use seams::{Refusal, RefusalCode};
use tokio::time::Instant;
use uuid::Uuid;

use super::client_state::ConditionalWrites;
use super::defects::Gap;
use super::identity::Identity;
use super::reports::{MAX_GAPS, Place, Proof, Reports};
use super::{ArchivedKeys, branches};

/// A leader that nobody has told how far its archive reaches may look for so long before that counts as not archived.
const FIRST_SCAN_GRACE: Duration = Duration::from_secs(30);
const ASK_TIMEOUT: Duration = Duration::from_secs(2);
/// The peers' method that asks the leader how far it has archived, for releases before 0.6.
pub const METHOD_ARCHIVED: &str = "archived";

/// How the archive stands, as this server knows.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ArchiveStatus {
    pub url: String,
    /// All up to here is archived: as the archive told this server, or the leader did. None: it has heard of neither since it started,
    /// or what the archive has is not of this history.
    pub revision: Option<u64>,
    /// Where it leads, or nobody archives: how old the oldest event is that is not known to be archived.
    pub lag_s: u64,
    pub files: u64,
    pub bytes: u64,
    pub failures: u64,
    /// Why the last try failed, until one succeeds; where it does not lead, why nobody archives here.
    pub error: Option<String>,
    /// On the leader: what its last successful write has confirmed, or which key the archive lacks.
    pub archived_keys: Option<Result<ArchivedKeys, String>>,
    /// Since when it looks after the archive; None: it does not lead, or has not begun.
    pub(super) led: Option<Instant>,
    /// Where its last successful pass as the leader ended.
    pub(super) passed: Option<u64>,
    /// The branch of that pass, if the archive has several.
    pub branch: Option<String>,
    pub(super) undeleted_keys: Option<String>,
    /// The last failure to delete merged files.
    pub(super) undeleted_events: Option<String>,
    /// Where the leader's last listing began.
    pub(super) listed_from: u64,
    /// This process's id as an owner. It is only in memory, so a copy of the server's disk lacks it.
    pub(super) process: Uuid,
    pub(super) has_owned: bool,
    /// As of the last claim that could tell.
    pub(super) conditional_writes: ConditionalWrites,
    pub(super) reports: Reports,
}

impl ArchiveStatus {
    fn to(url: &str) -> Self {
        Self {
            url: url.to_owned(),
            ..Self::default()
        }
    }

    /// On the leader: fails, with the reason for the status, unless its last action has succeeded.
    pub fn check_writable(&self) -> Result<(), String> {
        match &self.error {
            Some(error) => Err(format!("the archive cannot be checked or written: {error}")),
            None => Ok(()),
        }
    }

    /// On the leader: how far the archive is proved, or why it is not.
    pub fn proof(&self) -> Result<Proof, String> {
        let reports = &self.reports;
        let mut peers = reports.peers.iter();
        if let Some((name, _)) =
            peers.find(|(_, it)| it.place == Place::Other && it.url == self.url)
        {
            return Err(format!(
                "{} is not the same place on {name} and on the leader; give all servers one bucket or one shared directory",
                self.url
            ));
        }
        if let Some(proof) = reports.proof() {
            return Ok(proof.clone());
        }
        let is_blocked = reports
            .finding
            .as_ref()
            .is_some_and(|(it, _)| it.proof.is_none());
        Err(match (reports.damage(), &reports.own.place) {
            (Some(damage), _) if is_blocked => format!(
                "the archive is damaged ({}); if the leader's repair does not end this, see its log",
                damage.why
            ),
            (_, Place::Unreadable(why)) => format!("the archive cannot be read back: {why}"),
            _ => "no server has read the archive back yet".to_owned(),
        })
    }

    /// On the leader: the revisions within the archive's retention that it lacks, as far as they have been found.
    pub fn gaps(&self) -> &[Gap] {
        let finding = self.reports.finding.as_ref();
        finding.map_or(&[], |(it, _)| &it.gaps)
    }

    /// On the leader: what does not keep the newest state from being recovered.
    pub(crate) fn warnings(&self, replica: &Replica) -> Vec<String> {
        let mut warnings = Vec::from_iter(self.branch.as_deref().map(branches::warning));
        warnings.extend(Identity::of(&replica.view()).and_then(|it| it.warning(replica.now())));
        warnings.extend(self.conditional_writes.warning());
        warnings.extend(self.undeleted_keys.clone());
        if let Some(why) = &self.undeleted_events {
            warnings.push(format!("failed to delete merged files from the archive, so small files pile up and make a recovery slower ({why}). Run 'reckon backup create' regularly with credentials that may delete"));
        }
        if let Some(damage) = self.reports.proof().and(self.reports.damage()) {
            warnings.push(format!("an older part of the archive cannot be read ({}). 'reckon backup verify' shows what can be recovered", damage.why));
        }
        warnings.extend(gaps_warning(self.gaps()));
        for (name, report) in &self.reports.peers {
            if let Place::Unreadable(why) = &report.place {
                warnings.push(format!("{name} failed to read the archive ({why}). Check its credentials and mounts before it becomes the leader"));
            }
        }
        warnings
    }

    /// Whether nobody could tell yet how far it reaches.
    fn is_first_scan(&self) -> bool {
        let looks = self
            .led
            .is_none_or(|since| since.elapsed() < FIRST_SCAN_GRACE);
        self.revision.is_none() && self.error.is_none() && looks
    }
}

fn gaps_warning(gaps: &[Gap]) -> Option<String> {
    if gaps.is_empty() {
        return None;
    }
    let mut listed = Vec::from_iter(gaps.iter().map(Gap::to_string)).join(", ");
    if gaps.len() == MAX_GAPS {
        listed += ", and perhaps earlier ones";
    }
    Some(format!(
        "the archive lacks {listed}, so no moment there can be recovered. 'reckon backup list' has the times"
    ))
}

/// What all may look at while it is kept.
pub type SharedStatus = Arc<Mutex<Option<ArchiveStatus>>>;

/// Of a server that archives there, or nowhere, and has not begun.
pub fn initial_status(url: Option<&str>) -> SharedStatus {
    Arc::new(Mutex::new(url.map(ArchiveStatus::to)))
}

/// For a server whose archive has changed, once the former one's tasks have ended.
pub fn reset_status(shared: &SharedStatus, url: Option<&str>) {
    *lock(shared) = url.map(ArchiveStatus::to);
}

/// Only for a server that has an archive.
pub(super) fn update<T>(
    shared: &Mutex<Option<ArchiveStatus>>,
    change: impl FnOnce(&mut ArchiveStatus) -> T,
) -> T {
    change(lock(shared).get_or_insert_default())
}

fn lock<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

/// What the leader says of its archive. None: it keeps none.
pub(super) type LeaderStatus = Option<(String, Option<u64>)>;

/// So that whoever leads next knows how far the archive reaches, though it can't be read then. None: nobody could be asked.
pub(super) async fn ask_leader(replica: &Replica) -> Option<(String, LeaderStatus)> {
    let (_, leader) = replica.node().term_and_leader()?;
    if leader.id == replica.node().id() {
        return None;
    }
    let asked = replica
        .node()
        .call(&leader, METHOD_ARCHIVED, Bytes::new(), ASK_TIMEOUT);
    let leader_status = decode(&asked.await.ok()?).ok()?;
    Some((leader.name, leader_status))
}

pub(super) fn record_leader_status(
    shared: &mut ArchiveStatus,
    leader: &str,
    leader_status: &LeaderStatus,
) {
    shared.error = match leader_status {
        Some((url, revision)) if *url == shared.url || shared.reports.own.place == Place::Same => {
            shared.revision = revision.or(shared.revision);
            None
        }
        Some((url, _)) => Some(format!("the leader {leader} archives to {url}")),
        None => Some(format!("the leader {leader} was started without --archive")),
    };
}

/// The leader's side.
pub fn serve_status(replica: &Replica, shared: &SharedStatus) -> Result<Bytes, Refusal> {
    if !replica.node().status().leads() {
        let why = "this server is not the leader";
        return Err(Refusal::new(RefusalCode::Unavailable, why));
    }
    let shared = lock(shared);
    let leader_status: LeaderStatus = shared
        .as_ref()
        .map(|shared| (shared.url.clone(), shared.revision));
    Ok(encode(&leader_status).into())
}

/// How it stands at this moment, also while something is being written; None: no archive is kept.
pub fn status(replica: &Replica, shared: &SharedStatus) -> Option<ArchiveStatus> {
    let shared = lock(shared).clone()?;
    // Where another leads and archives, that one says how late it is.
    let tells = shared.error.is_some() || replica.node().status().leads();
    let lag_s = if tells && !shared.is_first_scan() {
        // What nobody has told of is not taken for archived.
        lag_s(replica, shared.revision.unwrap_or(0))
    } else {
        0
    };
    Some(ArchiveStatus { lag_s, ..shared })
}

/// The age of the first event behind a revision, as far as history reaches.
fn lag_s(replica: &Replica, revision: u64) -> u64 {
    let store = replica.store();
    let first = store.recorded_at((revision + 1).max(store.horizon()));
    let first = first.ok().flatten();
    let calendar = &store.view().settings.calendar;
    let since: Option<Time> =
        first.map(|event| calendar.clock_at(event.envelope.last, event.envelope.time));
    since.map_or(0, |since| {
        replica.clock().since_ms(since).max(0) as u64 / 1_000
    })
}

//! Reads the archive back. Every server checks its identity, and the one that the leader names proves the recovery point.
//!
//! The prover reads each new file once, checks the listing every minute, and reads old files in rotation. It finds the chain with the
//! code of a recovery, and compares its digest with its own. `fold_check` compares the objects.

use std::time::Duration;

use eventstore::Digest;
use eventstore_disk::ReadError;
use replica::Replica;
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::chain::read_segment;
use super::fold_check::FoldCheck;
use super::opener::Opener;
use super::read_back::{are_sound, newest_chain};
use super::reports::{Assignment, Damage, Finding, Place, Proof};
use super::status::{SharedStatus, update};
use super::{Archive, ArchiveError, Chains, Defect, SegmentName, StoredFile, holes, identity};

/// Ticks, which are seconds on a server, between two listings: usually, and after a fault.
const LISTING_TICKS: u32 = 60;
const RETRY_TICKS: u32 = 15;
/// Old files that cannot be read may be in cold storage, and stay so.
const COLD_TICKS: u32 = 6 * 3_600;
/// Of all reads, the daily fold's too.
const BYTES_PER_S: u64 = 8 << 20;
/// What is read again for each listing. A larger file is paid off over the next ones.
const ROTATION_BYTES: i64 = 1 << 20;
const ROTATION_FILES: usize = 16;
const MAX_REPORTED_FILES: usize = 64;

struct Prover<'a> {
    replica: &'a Replica,
    folds: &'a FoldCheck,
    tick: Duration,
    archive: Archive,
    cluster: Uuid,
    finding: Finding,
    /// At the proof's revision.
    digest: Digest,
    next_listing: Instant,
    next_old_listing: Instant,
    old_damage: Option<Damage>,
    rotation_credit: i64,
    /// The last file of the rotation.
    rotated: Option<object_store::path::Path>,
}

/// Never returns.
pub(super) async fn run(
    tick: Duration,
    replica: &Replica,
    shared: &SharedStatus,
    mut opener: Opener,
) {
    let folds = FoldCheck::default();
    let proving = async {
        let (mut prover, mut subject, mut next_look) = (None::<Prover>, None, Instant::now());
        loop {
            sleep(tick).await;
            let (assignment, mut place) = update(shared, |it| {
                (it.reports.assignment(), it.reports.own.place.clone())
            });
            // A server that is joining does not know its cluster's id yet.
            let Some(assignment) =
                assignment.filter(|it| it.archived.is_some() && replica.view().level > 0)
            else {
                continue;
            };
            let about = |it: &Assignment| (it.identity, it.branch.clone());
            if subject.replace(about(&assignment)) != Some(about(&assignment)) {
                (prover, next_look) = (None, Instant::now());
                folds.reset();
            }
            if next_look <= Instant::now()
                || place == Place::Unknown && assignment.identity.is_some()
            {
                let opened = opener.archive().await;
                place = look(&opened, replica, &assignment).await;
                next_look = Instant::now()
                    + tick
                        * if place == Place::Same {
                            LISTING_TICKS
                        } else {
                            RETRY_TICKS
                        };
                prover = prover.or_else(|| {
                    Some(Prover::new(
                        replica,
                        &folds,
                        tick,
                        &opened.ok()?.on_branch(assignment.branch.as_deref()),
                    ))
                });
            }
            let mut finding = None;
            if let Some(prover) = prover.as_mut().filter(|_| {
                assignment.prover == replica.name() && !matches!(place, Place::Unreadable(_))
            }) {
                match prover.step(assignment.archived.unwrap_or_default()).await {
                    Ok(()) => finding = Some(prover.finding.clone()),
                    Err(error) => {
                        tracing::warn!(%error, "failed to read the archive back; retrying");
                        (place, next_look) = (
                            Place::Unreadable(error.to_string()),
                            Instant::now() + tick * RETRY_TICKS,
                        );
                    }
                }
            }
            folds.follow(
                prover
                    .as_ref()
                    .zip(finding.as_ref().and_then(|it| it.proof.as_ref()))
                    .map(|(it, proof)| (it.archive.clone(), proof.revision)),
            );
            update(shared, |it| {
                if it.reports.assignment().as_ref().map(about) == subject {
                    (it.reports.own.place, it.reports.own.finding) = (place, finding);
                }
            });
        }
    };
    tokio::join!(biased; proving, folds.run(tick, replica));
}

async fn look(
    opened: &Result<Archive, ArchiveError>,
    replica: &Replica,
    assignment: &Assignment,
) -> Place {
    let found = match opened {
        Ok(_) if assignment.identity.is_none() => return Place::Unknown,
        Ok(archive) => identity::read(archive, replica.view().cluster).await,
        // The directory does not exist.
        Err(ArchiveError::Refused(_)) => return Place::Other,
        Err(error) => return Place::Unreadable(error.to_string()),
    };
    match found {
        Ok(id) if id == assignment.identity => Place::Same,
        Ok(_) => Place::Other,
        Err(error) => Place::Unreadable(error.to_string()),
    }
}

impl<'a> Prover<'a> {
    fn new(replica: &'a Replica, folds: &'a FoldCheck, tick: Duration, archive: &Archive) -> Self {
        Self {
            replica,
            folds,
            tick,
            archive: archive.remembering().paced(BYTES_PER_S),
            cluster: replica.view().cluster,
            finding: Finding::default(),
            digest: Digest::default(),
            next_listing: Instant::now(),
            next_old_listing: Instant::now(),
            old_damage: None,
            rotation_credit: 0,
            rotated: None,
        }
    }

    /// `archived`: how far the leader has written.
    async fn step(&mut self, archived: u64) -> Result<(), ArchiveError> {
        if self.folds.take_news()
            || self.next_listing <= Instant::now()
            || !self.extend(archived).await?
        {
            self.next_listing = Instant::now();
            let finding = self.list(archived).await?;
            if let Some(damage) = finding
                .damage
                .as_ref()
                .filter(|_| finding.damage != self.finding.damage)
            {
                tracing::warn!(why = damage.why, "part of the archive cannot be restored");
            }
            self.next_listing += self.tick
                * if finding.proof.is_some() {
                    LISTING_TICKS
                } else {
                    RETRY_TICKS
                };
            self.finding = finding;
        }
        Ok(())
    }

    /// Reads the files that follow the proof. False if that needs a listing.
    async fn extend(&mut self, archived: u64) -> Result<bool, ArchiveError> {
        while let Some(proof) = self
            .finding
            .proof
            .clone()
            .filter(|it| it.revision < archived)
        {
            let name = self
                .archive
                .segment_name(self.cluster, SegmentName::of_first(proof.revision + 1));
            let Ok(file) = self.archive.stored(name).await else {
                return Ok(false);
            };
            let Ok(head) = read_segment(&self.archive, &file).await.map(|it| it.head) else {
                return Ok(false);
            };
            if (head.cluster, head.first, head.before)
                != (self.cluster, proof.revision + 1, self.digest)
                || self.is_own(head.last, head.digest).await? != Some(true)
            {
                return Ok(false);
            }
            self.digest = head.digest;
            self.finding.proof = Some(Proof {
                revision: head.last,
                time: head.time,
                ..proof
            });
        }
        Ok(true)
    }

    /// None: this server has pruned the revision.
    async fn is_own(&self, revision: u64, digest: Digest) -> Result<Option<bool>, ArchiveError> {
        let failed = |error: &dyn std::fmt::Display| {
            ArchiveError::Source(format!(
                "failed to compare the archive with this server's history: {error}"
            ))
        };
        self.replica
            .not_older_than(revision, Instant::now() + self.tick * RETRY_TICKS)
            .await
            .map_err(|it| failed(&it))?;
        match self.replica.store().recorded_at(revision) {
            Ok(event) => Ok(Some(event.is_some_and(|it| it.digest == digest))),
            Err(ReadError::Compacted { .. }) => Ok(None),
            Err(error) => Err(failed(&error)),
        }
    }

    async fn list(&mut self, archived: u64) -> Result<Finding, ArchiveError> {
        let listed = self.replica.now();
        let files = self.archive.contents(self.cluster).await?.into_files();
        let broken = |damage| {
            Ok(Finding {
                proof: None,
                damage: Some(damage),
            })
        };
        let because = |why: String| Damage {
            why,
            ..Damage::default()
        };
        if files.is_empty() {
            return broken(because("it has no files".to_owned()));
        }
        self.archive.checked.retain(&files);
        // The read may have been at fault, or an operator may have put the file back.
        if let Finding {
            proof: None,
            damage: Some(damage),
        } = &self.finding
        {
            let first = files
                .iter()
                .find(|it| it.name.filename() == damage.files.first().map(String::as_str));
            are_sound(&self.archive, Vec::from_iter(first.cloned())).await?;
        }
        self.rotate(files).await;
        let chains = newest_chain(&self.archive, self.cluster).await?;
        let Some(chain) = chains
            .newest()
            .filter(|it| it.last() >= archived && chains.lost().is_none())
        else {
            return broken(damage(&chains).unwrap_or_else(|| {
                because(format!(
                    "it ends before revision {archived}, which the leader has written"
                ))
            }));
        };
        let Some(is_own) = self.is_own(chain.last(), chain.digest()).await? else {
            return Ok(Finding::default());
        };
        if !is_own {
            return broken(because(format!(
                "it has another history at revision {}",
                chain.last()
            )));
        }
        let folded = match self.folds.verdict(chain) {
            Ok(folded) => folded,
            Err(why) => {
                return broken(Damage {
                    needs_base: true,
                    ..because(why)
                });
            }
        };
        self.digest = chain.digest();
        let proof = Proof {
            server: self.replica.name().to_owned(),
            revision: chain.last(),
            time: chain.time(),
            listed,
            folded,
        };
        self.check_older(chains).await;
        Ok(Finding {
            proof: Some(proof),
            damage: self.old_damage.clone(),
        })
    }

    /// Looks for damage that is not in the way of the newest state.
    async fn check_older(&mut self, newest: Chains) {
        let whole = match newest.omits_earlier_files {
            true if Instant::now() < self.next_old_listing => return,
            true => Chains::of(&self.archive, self.cluster).await,
            false => Ok(newest),
        };
        let why = match &whole {
            Ok(chains) => holes::first(chains, self.replica.store().horizon())
                .map(|(after, _)| format!("events after revision {after} are missing")),
            // The next listing sees whether an outage of the store has passed.
            Err(error) if error.is_transient() => return,
            Err(error) => {
                self.next_old_listing = Instant::now() + self.tick * COLD_TICKS;
                Some(error.to_string())
            }
        };
        self.old_damage = whole
            .ok()
            .as_ref()
            .and_then(damage)
            .or(why.map(|why| Damage {
                why,
                ..Damage::default()
            }));
    }

    /// Reads the next files by name. The next scan leaves out the damaged ones.
    async fn rotate(&mut self, mut files: Vec<StoredFile>) {
        self.rotation_credit = self.rotation_credit.min(0) + ROTATION_BYTES;
        files.sort_by(|one, other| one.name.cmp(&other.name));
        let next = files.partition_point(|it| Some(&it.name) <= self.rotated.as_ref());
        files.rotate_left(next);
        files.truncate(ROTATION_FILES);
        files.retain(|file| {
            let fits = self.rotation_credit > 0;
            self.rotation_credit -= if fits { file.bytes as i64 } else { 0 };
            fits
        });
        self.rotated = files
            .last()
            .map(|it| it.name.clone())
            .or(self.rotated.take());
        if let Err(error) = are_sound(&self.archive, files).await {
            tracing::debug!(%error, "failed to read an old file of the archive");
        }
    }
}

fn damage(chains: &Chains) -> Option<Damage> {
    let first = chains.lost().or(chains.wrong.first())?;
    let damaged = chains
        .wrong
        .iter()
        .filter(|it| it.damaged)
        .flat_map(|it| &it.files);
    let newest_base = chains.whole_bases().pop().map_or(0, |base| base.revision());
    let is_newest_base =
        |it: &Defect| it.last > newest_base && it.files.iter().any(StoredFile::is_page);
    Some(Damage {
        why: format!(
            "{}: {}",
            first
                .files
                .first()
                .map_or("the archive", |it| it.name.as_ref()),
            first.why
        ),
        files: damaged
            .take(MAX_REPORTED_FILES)
            .filter_map(|it| it.name.filename())
            .map(str::to_owned)
            .collect(),
        needs_base: chains.wrong.iter().any(is_newest_base),
    })
}

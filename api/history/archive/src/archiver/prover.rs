//! Proves the recovery point: finds the newest chain with the code of a recovery, reads each of its files once, and compares its digest
//! with this server's. Each listing also reads a few old files again, in rotation.

use std::sync::Arc;

use eventstore::Digest;
use eventstore_disk::ReadError;
use object_store::path::Path;
use tokio::time::Instant;
use uuid::Uuid;

use super::audit::{self, Difference};
use super::context::Context;
use crate::chain::read_segment;
use crate::checked::{Checked, Listing};
use crate::read_back::{are_sound, newest_chain};
use crate::reports::{Damage, Finding, Proof};
use crate::{Archive, ArchiveError, Contents, SegmentName, StoredFile, expired};

/// Of all reads, the daily fold's too.
const BYTES_PER_S: u64 = 8 << 20;
/// What is read again for each listing. A larger file is paid off over the next ones.
const ROTATION_BYTES: i64 = 1 << 20;
const ROTATION_FILES: usize = 16;
/// How long this server may take to apply what the leader has archived.
const APPLY_TICKS: u32 = 15;

#[derive(Clone)]
pub(super) struct Prover {
    /// Clones share its listing and what it has read.
    pub archive: Archive,
    /// None before the first listing.
    pub finding: Option<Finding>,
    pub older: Older,
    /// At the proof's revision.
    digest: Digest,
    rotation_credit: i64,
    /// The last file that was read again, and the last that was looked for.
    reread: Option<Path>,
    looked_for: Option<Path>,
}

/// A summary of the files that the newest chain does not have.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Older {
    files: usize,
    bytes: u64,
    damaged: usize,
}

impl Prover {
    pub fn new(archive: &Archive) -> Self {
        Self {
            archive: archive.with_memory(&Checked::remembering().paced(BYTES_PER_S)),
            finding: None,
            older: Older::default(),
            digest: Digest::default(),
            rotation_credit: 0,
            reread: None,
            looked_for: None,
        }
    }

    /// The opener may have replaced a client whose credentials were refused. What has been read stays known.
    pub fn use_client_of(&mut self, archive: &Archive) {
        self.archive = archive.with_memory(&self.archive.checked);
    }

    /// Reads the files that follow the proof. False if that needs a listing.
    pub async fn extend(&mut self, context: &Context, archived: u64) -> Result<bool, ArchiveError> {
        let cluster = context.replica.view().cluster;
        let Some(proof) = self.finding.as_mut().and_then(|it| it.proof.as_mut()) else {
            return Ok(false);
        };
        while proof.revision < archived {
            let first = proof.revision + 1;
            let name = self
                .archive
                .segment_name(cluster, SegmentName::of_first(first));
            let Ok(file) = self.archive.stored(name).await else {
                return Ok(false);
            };
            let Ok(head) = read_segment(&self.archive, &file).await.map(|it| it.head) else {
                return Ok(false);
            };
            let follows =
                head.cluster == cluster && head.first == first && head.before == self.digest;
            if !follows || is_own(context, head.last, head.digest).await? != Some(true) {
                return Ok(false);
            }
            self.digest = head.digest;
            proof.revision = head.last;
            proof.time = head.time;
        }
        Ok(true)
    }

    /// `archived`: how far the leader has written. `difference`: what the last fold found.
    pub async fn prove(
        &mut self,
        context: &Context,
        from: u64,
        archived: u64,
        difference: Option<Difference>,
    ) -> Result<(), ArchiveError> {
        let finding = self.judge(context, from, archived, difference).await?;
        let before = self.finding.as_ref().and_then(|it| it.damage.as_ref());
        if let Some(damage) = finding.damage.as_ref().filter(|it| Some(*it) != before) {
            tracing::warn!(why = damage.why, "part of the archive cannot be restored");
        }
        self.finding = Some(finding);
        Ok(())
    }

    async fn judge(
        &mut self,
        context: &Context,
        from: u64,
        archived: u64,
        difference: Option<Difference>,
    ) -> Result<Finding, ArchiveError> {
        let listed = context.replica.now();
        let cluster = context.replica.view().cluster;
        let contents = self.list(cluster, from).await?;
        let broken = |damage| {
            Ok(Finding {
                proof: None,
                damage: Some(damage),
                ..Finding::default()
            })
        };
        if contents.files().next().is_none() {
            return broken(Damage::because("it has no files".to_owned()));
        }
        // The read may have been at fault, or an operator may have put the file back.
        let damage = self.finding.as_ref().and_then(|it| it.damage.as_ref());
        if let Some(name) = damage.and_then(|it| it.files.first()) {
            let file = contents.files().find(|it| it.name.filename() == Some(name));
            are_sound(&self.archive, Vec::from_iter(file.cloned())).await?;
        }
        self.read_again(&contents).await;
        self.look_for_unlisted(&contents, from).await;
        let chains = newest_chain(&self.archive, cluster).await?;
        let is_whole = chains.lost().is_none();
        let Some(chain) = chains
            .newest()
            .filter(|it| is_whole && it.last() >= archived)
        else {
            self.archive.checked.forget_listing();
            let why = format!("it ends before revision {archived}, which the leader has written");
            return broken(audit::damage(&chains).unwrap_or(Damage::because(why)));
        };
        match is_own(context, chain.last(), chain.digest()).await? {
            Some(true) => {}
            Some(false) => {
                let why = format!("it has another history at revision {}", chain.last());
                return broken(Damage::because(why));
            }
            None => return Ok(Finding::default()),
        }
        if let Some(difference) = difference.filter(|it| it.concerns(chain)) {
            return broken(Damage {
                needs_base: true,
                ..Damage::because(difference.why)
            });
        }
        self.digest = chain.digest();
        let bytes: u64 = contents.files().map(|it| it.bytes).sum();
        self.older = Older {
            files: contents
                .files()
                .count()
                .saturating_sub(chain.files().count()),
            bytes: bytes.saturating_sub(chain.bytes()),
            damaged: self.archive.checked.damaged_files(),
        };
        let proof = Proof {
            server: context.replica.name().to_owned(),
            revision: chain.last(),
            time: chain.time(),
            listed,
            folded: None,
        };
        Ok(Finding {
            proof: Some(proof),
            ..Finding::default()
        })
    }

    /// Renews the kept listing from an event file on, and from the newest base on.
    async fn list(&self, cluster: Uuid, from: u64) -> Result<Arc<Contents>, ArchiveError> {
        let archive = &self.archive;
        let kept = archive.checked.listing().filter(|_| from > 0);
        let listing = match kept {
            Some(mut listing) => {
                let newest_base = listing
                    .contents
                    .bases
                    .keys()
                    .next_back()
                    .copied()
                    .unwrap_or(0);
                let segments = archive.segments_from(cluster, from).await?;
                let bases = archive.bases_from(cluster, newest_base).await?;
                // Without another reference, the change copies nothing.
                archive.checked.forget_listing();
                let contents = Arc::make_mut(&mut listing.contents);
                contents.segments.split_off(&SegmentName::of_first(from));
                contents.segments.extend(segments);
                contents.bases.remove(&newest_base);
                contents.bases.extend(bases);
                listing
            }
            None => {
                archive.checked.forget_listing();
                let contents = archive.listing(cluster).await?;
                archive.checked.retain(contents.files());
                let expired = expired::revision(archive, cluster).await?;
                Listing { contents, expired }
            }
        };
        archive.checked.keep_listing(listing.clone());
        Ok(listing.contents)
    }

    /// The next scan leaves out the files that this finds damaged.
    async fn read_again(&mut self, contents: &Contents) {
        self.rotation_credit = self.rotation_credit.min(0) + ROTATION_BYTES;
        let mut files = Vec::new();
        for file in next_in_turn(contents, self.reread.as_ref()) {
            if self.rotation_credit > 0 {
                self.rotation_credit -= file.bytes as i64;
                self.reread = Some(file.name.clone());
                files.push(file.clone());
            }
        }
        if let Err(error) = are_sound(&self.archive, files).await {
            tracing::debug!(%error, "failed to read an old file of the archive");
        }
    }

    /// Looks for a few of the files since the newest base that the listing did not cover, so that a deleted one does not wait for the rotation.
    async fn look_for_unlisted(&mut self, contents: &Contents, from: u64) {
        let newest_base = contents.bases.keys().next_back().copied();
        let mut unlisted = contents.since(newest_base.unwrap_or(0));
        unlisted.bases.clear();
        unlisted.segments.split_off(&SegmentName::of_first(from));
        let files = next_in_turn(&unlisted, self.looked_for.as_ref());
        self.looked_for = files.last().map(|it| it.name.clone());
        let looks = files.iter().map(|it| self.archive.stored(it.name.clone()));
        let found = futures::future::join_all(looks).await;
        let mut errors = found.iter().filter_map(|it| it.as_ref().err());
        if errors.any(ArchiveError::is_not_found) {
            self.archive.checked.forget_listing();
        }
    }
}

/// The files after `last`, and then those from the beginning.
fn next_in_turn<'a>(contents: &'a Contents, last: Option<&Path>) -> Vec<&'a StoredFile> {
    let is_done = |file: &&StoredFile| Some(&file.name) <= last;
    let later = contents.files().skip_while(is_done);
    let earlier = contents.files().take_while(is_done);
    later.chain(earlier).take(ROTATION_FILES).collect()
}

/// Whether this server has that digest at that revision. None: it has pruned the revision.
async fn is_own(
    context: &Context,
    revision: u64,
    digest: Digest,
) -> Result<Option<bool>, ArchiveError> {
    let failed = |error: &dyn std::fmt::Display| {
        ArchiveError::Source(format!(
            "failed to compare the archive with this server's history: {error}"
        ))
    };
    let deadline = Instant::now() + context.tick * APPLY_TICKS;
    let applied = context.replica.not_older_than(revision, deadline).await;
    applied.map_err(|it| failed(&it))?;
    match context.replica.store().recorded_at(revision) {
        Ok(event) => Ok(Some(event.is_some_and(|it| it.digest == digest))),
        Err(ReadError::Compacted { .. }) => Ok(None),
        Err(error) => Err(failed(&error)),
    }
}

//! Carries out the leader's actions: all that write to the archive, or prepare a deletion.

use std::time::Duration;

use archive_planner::Action;
use tokio::time::Instant;

use super::context::Context;
use super::owner::Ownership;
use super::repair;
use crate::checked::Checked;
use crate::client_state::ConditionalWrites;
use crate::expire::Plan;
use crate::inventory::{self, Extent, Listed};
use crate::merge::{Merger, Step};
use crate::recovery_key::Record;
use crate::sources::ReplicaSource;
use crate::status::update;
use crate::write::{Written, find_end, write};
use crate::{
    Archive, ArchiveError, ArchivedKeys, Chains, branches, bundles, identity, new_base, reports,
};

const READ_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) enum Outcome {
    Claimed(Ownership, Result<(), ArchiveError>),
    KeysChecked { are_intact: bool },
    SweepDue,
    Uploaded(Box<Upload>),
    Listed(Listed),
    Merged(Step),
    BaseWritten { is_written: bool },
    BaseVerified { revision: u64, expiry: Option<Plan> },
    Expired { base: u64 },
    Repaired,
}

pub(super) struct Upload {
    pub branch: Option<String>,
    pub end: Option<Written>,
    pub error: Option<ArchiveError>,
}

/// A copy of the state that an action needs.
pub(super) struct Job {
    pub context: Context,
    pub ownership: Ownership,
    pub branch: Option<String>,
    pub end: Option<Written>,
    pub newest_base: Option<u64>,
    pub memory: Checked,
    pub damage: reports::Damage,
    pub expiry: Option<Plan>,
}

impl Job {
    pub async fn perform(mut self, action: Action) -> Result<Outcome, ArchiveError> {
        if action == Action::SweepKeys {
            return Ok(Outcome::SweepDue);
        }
        let Context {
            replica, shared, ..
        } = &self.context;
        // A directory is opened for each action, because a write would create it again if its disk is no longer mounted.
        let root = self.context.opener.archive().await?;
        let archive = root.on_branch(self.branch.as_deref());
        let remembering = archive.with_memory(&self.memory);
        let cluster = replica.view().cluster;
        let source = ReplicaSource::of(replica, self.context.keeper.clone());
        Ok(match action {
            Action::Claim => {
                let result = self.ownership.claim(&root, replica, shared).await;
                let found = root.client.conditional_writes();
                if found != ConditionalWrites::Unknown {
                    update(shared, |it| it.conditional_writes = found);
                }
                Outcome::Claimed(self.ownership, result)
            }
            Action::CheckKeys => {
                identity::adopt(&root, replica, &self.context.url).await?;
                let record = Record::of(&replica.view()).unwrap_or_default();
                let saved = self.end.unwrap_or_default().keyring;
                let are_intact = bundles::defects(&archive, &record).await?.is_empty()
                    && saved.is_intact(&archive, cluster).await?;
                Outcome::KeysChecked { are_intact }
            }
            Action::Upload => {
                let error = self.upload(&root).await.err();
                Outcome::Uploaded(Box::new(Upload {
                    branch: self.branch,
                    end: self.end,
                    error,
                }))
            }
            Action::List { from } => {
                let later_bases = self.newest_base.filter(|_| from > 0).map(|it| it + 1);
                let extent = Extent {
                    events_from: from,
                    bases_from: later_bases.unwrap_or(0),
                    needs_all_bases: self.context.policy.retention_s.is_some(),
                };
                Outcome::Listed(inventory::list(&remembering, cluster, extent).await?)
            }
            Action::Merge { .. } | Action::VerifyMerge { .. } | Action::Delete { .. } => {
                let merger = Merger {
                    archive: &archive,
                    cluster,
                    hold: replica.view().retention.floor(),
                };
                Outcome::Merged(merger.perform(&action).await?)
            }
            Action::WriteBase { revision } => {
                let end = self.end.unwrap_or_default();
                let base = new_base::write_at(&archive, &source, &end, revision).await?;
                if let Some(Written {
                    revision, bytes, ..
                }) = &base
                {
                    tracing::info!(revision, bytes, "wrote a new base to the archive");
                }
                let is_written = base.is_some();
                Outcome::BaseWritten { is_written }
            }
            Action::VerifyBase { revision } => {
                let chains = Chains::of(&remembering, cluster).await?;
                let expiry = Plan::before(&remembering, &chains, revision).await?;
                Outcome::BaseVerified { revision, expiry }
            }
            Action::Expire { base } => {
                self.expire(&archive, base).await?;
                Outcome::Expired { base }
            }
            Action::Repair { base } => {
                repair::repair(&archive.remembering(), replica, &source, &self.damage, base)
                    .await?;
                Outcome::Repaired
            }
            Action::SweepKeys
            | Action::Identify
            | Action::Prove { .. }
            | Action::Extend { .. }
            | Action::CheckOlder
            | Action::Fold => unreachable!("{action:?} is not in a writer's lane"),
        })
    }

    async fn upload(&mut self, root: &Archive) -> Result<(), ArchiveError> {
        let Context {
            replica, shared, ..
        } = &self.context;
        let view = replica.view();
        let source = ReplicaSource::of_archiver(replica, self.context.keeper.clone());
        if self.end.is_none() {
            let chosen = branches::for_writing(root, &source).await?;
            self.end = find_end(&chosen, view.cluster, view.revision).await?;
            self.branch = chosen.branch().map(str::to_owned);
        }
        let archive = root.on_branch(self.branch.as_deref());
        let before = self.end.clone();
        let on_progress = |written: &Written| {
            // A revision ahead of this history is not of it, or is not applied yet.
            let revision = Some(written.revision).filter(|it| *it <= replica.view().revision);
            update(shared, |it| it.revision = revision);
            self.end = Some(written.clone());
        };
        let written = write(&archive, &source, before.as_ref(), on_progress).await?;
        let keys = ArchivedKeys::of(&view, &written);
        update(shared, |it| {
            it.archived_keys = Some(keys);
            it.revision = Some(written.revision);
            it.passed = it.revision;
            it.files += written.files;
            it.bytes += written.bytes;
            it.error = None;
            it.branch.clone_from(&self.branch);
            it.undeleted_keys.clone_from(&written.undeleted_keys);
        });
        self.end = Some(written);
        Ok(())
    }

    async fn expire(&self, archive: &Archive, base: u64) -> Result<(), ArchiveError> {
        let Some(expiry) = self.expiry.as_ref().filter(|it| it.base.is_some()) else {
            return Ok(());
        };
        // A leader that has been replaced unnoticed does not know the newest holds.
        let view = self
            .context
            .replica
            .linearizable(Instant::now() + READ_TIMEOUT)
            .await;
        let view = view.map_err(|error| ArchiveError::Source(error.to_string()))?;
        if !expiry.is_marked && view.retention.floor().is_some_and(|hold| hold <= base) {
            let why = "a hold was set while the base was verified";
            return Err(ArchiveError::Refused(why.to_owned()));
        }
        expiry.execute(archive).await?;
        let files = expiry.files.len();
        tracing::info!(
            base,
            files,
            bytes = expiry.bytes(),
            "expired the archive before a base"
        );
        Ok(())
    }
}

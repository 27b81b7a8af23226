//! The archiver (`--archive URL`): the leader appends new history to the archive every few seconds, and repairs what the prover reports.

use std::sync::Arc;
use std::time::Duration;

use apiserver::registry::outbound;
use eventstore::VERSION_OWNERSHIP;
use replica::Replica;
use tokio::time::{Instant, sleep};

use super::identity::{self, Identity};
use super::opener::Opener;
use super::repair::Repairs;
use super::sources::ReplicaSource;
use super::status::{SharedStatus, ask_leader, record_leader_status, update};
use super::write::{Written, find_end, write};
use super::{
    Archive, ArchiveError, ArchivedKeys, branches, merge, new_base, owner, prover, reports,
    retention,
};
use crate::recovery_key::Keeper;

/// Between two passes. This much may be lost with all servers at once.
const INTERVAL: Duration = Duration::from_secs(5);
/// Every so many passes, the archive's identity, keyring and recovery bundles are read again.
const KEY_CHECK_INTERVALS: u32 = 6;

/// Runs as long as the server. `store` replaces the store that the URL names, for the simulation.
pub async fn run(
    replica: Replica,
    (url, store): (String, Option<Archive>),
    retention_s: Option<u64>,
    shared: SharedStatus,
    keeper: Option<Arc<Keeper>>,
) {
    let (server, used) = (replica.clone(), url.clone());
    let is_new = move || {
        is_archiver(&server) && Identity::of(&server.view()).is_none_or(|it| it.url != used)
    };
    let opener = store.map_or_else(|| Opener::creating_if(&url, is_new), Opener::fixed);
    let owned = || opener.clone().while_writing(&shared);
    tokio::join!(
        biased;
        run_every(INTERVAL, &replica, &url, &shared, opener.clone(), keeper),
        merge::run(&replica, owned()),
        new_base::run(&replica, owned()),
        retention::run(&replica, owned(), retention_s),
    );
}

/// Whether this server leads, and has applied all earlier terms. The history of a fenced one is not the majority's.
pub(super) fn is_archiver(replica: &Replica) -> bool {
    let (view, status) = (replica.view(), replica.node().status());
    let may_archive = view.level > 0 && !outbound::is_disabled(&view);
    status.leads()
        && view.position.term == status.term
        && replica.refusal().is_none()
        && may_archive
}

/// Writes, and reads back. All periods are multiples of `interval`.
pub async fn run_every(
    interval: Duration,
    replica: &Replica,
    url: &str,
    shared: &SharedStatus,
    opener: Opener,
    keeper: Option<Arc<Keeper>>,
) {
    update(shared, |it| url.clone_into(&mut it.url));
    let source = ReplicaSource::of_archiver(replica, keeper);
    let archiver = Archiver {
        replica,
        url,
        shared,
        source,
        known: None,
        branch: None,
        repairs: Repairs::default(),
    };
    let tick = interval / 5;
    tokio::join!(
        biased;
        Box::pin(archiver.run(interval, opener.clone())),
        reports::run(tick, replica, shared),
        Box::pin(prover::run(tick, replica, shared, opener)),
    );
}

struct Archiver<'a> {
    replica: &'a Replica,
    url: &'a str,
    shared: &'a SharedStatus,
    source: ReplicaSource,
    /// How far this leader has come, even in a pass that failed.
    known: Option<Written>,
    branch: Option<String>,
    repairs: Repairs,
}

impl Archiver<'_> {
    async fn run(mut self, interval: Duration, mut opener: Opener) {
        for turn in (0..KEY_CHECK_INTERVALS).cycle() {
            sleep(interval).await;
            if !is_archiver(self.replica) {
                self.follow().await;
                continue;
            }
            update(self.shared, |it| {
                // What was said of another leader is not true of this one.
                if it.led.is_none() {
                    (it.led, it.error) = (Some(Instant::now()), None);
                }
            });
            let passed = match opener.archive().await {
                Ok(archive) => self.pass_as_owner(&archive, interval, turn == 0).await,
                Err(error) => Err(error),
            };
            if let Err(error) = passed {
                tracing::warn!(%error, "failed to archive history; retrying");
                let is_waiting = matches!(error, ArchiveError::Owned { .. });
                if is_waiting || matches!(error, ArchiveError::Diverged(_)) {
                    self.known = None;
                }
                update(self.shared, |it| {
                    it.failures += u64::from(!is_waiting);
                    (it.error, it.is_writing) = (Some(error.to_string()), false);
                });
            }
        }
    }

    async fn follow(&mut self) {
        self.known = None;
        update(self.shared, |it| {
            if it.led.take().is_some() {
                (it.error, it.archived_keys, it.is_writing) = (None, None, false);
                it.passed = None;
            }
        });
        if let Some((leader, status)) = ask_leader(self.replica).await {
            update(self.shared, |it| record_leader_status(it, &leader, &status));
        }
    }

    /// A pass may outlast the ownership, which is therefore renewed beside it.
    async fn pass_as_owner(
        &mut self,
        archive: &Archive,
        interval: Duration,
        checks_keys: bool,
    ) -> Result<(), ArchiveError> {
        let (replica, shared) = (self.replica, self.shared);
        if replica.view().level < VERSION_OWNERSHIP {
            return self.pass(archive, checks_keys).await;
        }
        owner::claim(archive, replica, shared).await?;
        if checks_keys || self.known.is_none() {
            identity::adopt(archive, replica, self.url).await?;
        }
        let lost = async {
            loop {
                sleep(interval).await;
                if is_archiver(replica)
                    && let Err(error @ ArchiveError::Owned { .. }) =
                        owner::claim(archive, replica, shared).await
                {
                    return error;
                }
            }
        };
        tokio::select! {
            biased;
            passed = self.pass(archive, checks_keys) => passed,
            error = lost => Err(error),
        }
    }

    async fn pass(&mut self, archive: &Archive, checks_keys: bool) -> Result<(), ArchiveError> {
        let (replica, shared, view) = (self.replica, self.shared, self.replica.view());
        if self.known.is_none() {
            let branch = branches::for_writing(archive, &self.source).await?;
            self.known = find_end(&branch, view.cluster, view.revision).await?;
            self.branch = branch.branch().map(str::to_owned);
        }
        let archive = archive.on_branch(self.branch.as_deref());
        if let Some(end) = Box::pin(
            self.repairs
                .attempt(&archive, replica, &self.source, shared),
        )
        .await
        {
            self.known = Some(end);
        }
        let mut before = self.known.clone();
        if let Some(before) = before.as_mut().filter(|_| checks_keys) {
            before.forget_keys();
        }
        let reached = |written: &Written| {
            // What is ahead of this history is not of it, or is not applied yet.
            update(shared, |it| {
                it.revision = Some(written.revision).filter(|it| *it <= replica.view().revision)
            });
            self.known = Some(written.clone());
        };
        let written = write(&archive, &self.source, before.as_ref(), reached).await?;
        let point = ArchivedKeys::of(&view, &written);
        update(shared, |it| {
            (it.archived_keys, it.revision) = (Some(point), Some(written.revision));
            it.files += written.files;
            it.bytes += written.bytes;
            (it.error, it.is_writing, it.passed) = (None, true, it.revision);
            (it.branch, it.undeleted_keys) = (self.branch.clone(), written.undeleted_keys.clone());
        });
        self.known = Some(written);
        Ok(())
    }
}

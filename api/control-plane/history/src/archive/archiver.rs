//! The archiver (`--archive URL`): the leader appends new history to the archive every few seconds, and the other servers track its progress.

use super::opener::Opener;
use super::write::{Next, Source, Written, find_end, write};
use super::{Archive, ArchiveError, RecoveryPoint, integrity, keyring, merge, new_base, retention};
use crate::recovery_key::{BundleSet, Keeper};
use apiserver::registry::outbound;
use async_trait::async_trait;
use bytes::Bytes;
use eventstore::{Time, decode, encode};
use eventstore_disk::backup::Continue;
use eventstore_disk::{ReadError, Store};
use replica::{Replica, pins};
use seams::{Refusal, RefusalCode};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, sleep};
use uuid::Uuid;

/// Between two looks for what is new: so much may be lost with all servers at once.
const INTERVAL: Duration = Duration::from_secs(5);
/// Every so many intervals, the keyring and the recovery bundles in the archive are read again.
const KEY_CHECK_INTERVALS: u32 = 6;
/// A segment's bytes before compression.
pub const SEGMENT_BYTES: usize = 8 << 20;
/// A leader that nobody has told how far its archive reaches may look for so long before that counts as not archived.
const FIRST_SCAN_GRACE: Duration = Duration::from_secs(30);
const ASK_TIMEOUT: Duration = Duration::from_secs(2);
/// Within it a leader folds what the one before has archived.
const FOLD_TIMEOUT: Duration = Duration::from_secs(10);

/// The peers' method that asks the leader how far it has archived.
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
    pub recovery_point: Option<Result<RecoveryPoint, String>>,
    /// Since when it looks after the archive; None: it does not lead, or has not begun.
    led: Option<Instant>,
}

impl ArchiveStatus {
    fn to(url: &str) -> Self {
        Self {
            url: url.to_owned(),
            ..Self::default()
        }
    }

    /// Whether nobody could tell yet how far it reaches.
    fn is_first_scan(&self) -> bool {
        let looks = self
            .led
            .is_none_or(|since| since.elapsed() < FIRST_SCAN_GRACE);
        self.revision.is_none() && self.error.is_none() && looks
    }
}

/// What all may look at while it is kept.
pub type SharedStatus = Arc<Mutex<Option<ArchiveStatus>>>;

/// Of a server that archives there, or nowhere, and has not begun.
pub fn initial_status(url: Option<&str>) -> SharedStatus {
    Arc::new(Mutex::new(url.map(ArchiveStatus::to)))
}

/// Runs as long as the server; works while it leads.
pub async fn run(
    replica: Replica,
    url: String,
    retention_s: Option<u64>,
    shared: SharedStatus,
    keeper: Option<Arc<Keeper>>,
) {
    let (opener, has_gap) = (Opener::at(&url), AtomicBool::new(false));
    let written = run_every(
        INTERVAL,
        &replica,
        &url,
        &shared,
        opener.clone(),
        &has_gap,
        keeper,
    );
    // Beside, for what is new must not wait for them.
    let merged = merge::run(&replica, opener.clone());
    let bases = new_base::run(&replica, opener.clone());
    let expired = retention::run(&replica, opener.clone(), retention_s);
    let checked = integrity::run(&replica, opener, &has_gap);
    tokio::join!(written, merged, bases, expired, checked);
}

/// Whether the archive is this server's to look after. The history of one that is fenced is not the majority's.
pub(super) fn is_archiver(replica: &Replica) -> bool {
    let view = replica.view();
    let may_archive = view.level > 0 && !outbound::is_disabled(&view);
    replica.node().status().leads() && replica.fenced().is_none() && may_archive
}

/// `has_gap`: something is missing before what is archived last (`integrity`).
pub async fn run_every(
    interval: Duration,
    replica: &Replica,
    url: &str,
    shared: &SharedStatus,
    mut opener: Opener,
    has_gap: &AtomicBool,
    keeper: Option<Arc<Keeper>>,
) {
    let update = |change: &dyn Fn(&mut ArchiveStatus)| {
        let mut shared = lock(shared);
        change(shared.get_or_insert_with(|| ArchiveStatus::to(url)));
    };
    update(&|_| {});
    // How far it has come, also where it could not go on from there.
    let known: Mutex<Option<Written>> = Mutex::default();
    let know = |written| *lock(&known) = written;
    for turn in (0..KEY_CHECK_INTERVALS).cycle() {
        sleep(interval).await;
        if !is_archiver(replica) {
            know(None);
            update(&|shared| {
                if shared.led.take().is_some() {
                    (shared.error, shared.recovery_point) = (None, None);
                }
            });
            if let Some((leader, leader_status)) = ask_leader(replica).await {
                update(&|shared| record_leader_status(shared, &leader, &leader_status));
            }
            continue;
        }
        update(&|shared| {
            // What was said of another leader is not true of this one.
            if shared.led.is_none() {
                (shared.led, shared.error) = (Some(Instant::now()), None);
            }
        });
        let source = ReplicaSource {
            keeper: keeper.clone(),
            is_archiver: true,
            ..ReplicaSource::of(replica)
        };
        let rescan = has_gap.load(Ordering::Relaxed);
        let reached = |written: &Written| {
            if rescan {
                has_gap.store(false, Ordering::Relaxed);
            }
            // What is ahead of this history is not of it, or is not folded yet.
            let here = written.revision <= replica.view().revision;
            update(&|shared| shared.revision = here.then_some(written.revision));
            know(Some(written.clone()));
        };
        let (mut before, view) = (lock(&known).clone(), replica.view());
        if let Some(before) = before.as_mut().filter(|_| turn == 0) {
            before.forget_keys();
        }
        let archive = opener.archive().await;
        match archive_new_events(archive, &source, before, rescan, reached).await {
            Ok(written) => {
                let point = RecoveryPoint::of(replica, &view, &written);
                update(&|shared| {
                    shared.recovery_point = Some(point.clone());
                    shared.revision = Some(written.revision);
                    shared.files += written.files;
                    shared.bytes += written.bytes;
                    shared.error = None;
                });
                know(Some(written));
            }
            Err(error) => {
                tracing::warn!(%error, "failed to archive history; retrying");
                update(&|shared| {
                    shared.failures += 1;
                    shared.error = Some(error.to_string());
                });
            }
        }
    }
}

fn lock<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Behind what is known, or else behind what whoever led before has left. `rescan`: behind what can be restored.
async fn archive_new_events(
    archive: Result<Archive, ArchiveError>,
    source: &ReplicaSource,
    known: Option<Written>,
    rescan: bool,
    reached: impl Fn(&Written) + Send,
) -> Result<Written, ArchiveError> {
    let (archive, view) = (archive?, source.replica.view());
    let known = match known {
        _ if rescan => None,
        None => find_end(&archive, view.cluster, view.revision).await?,
        known => known,
    };
    write(&archive, source, known.as_ref(), reached).await
}

/// What the leader says of its archive. None: it keeps none.
type LeaderStatus = Option<(String, Option<u64>)>;

/// So that whoever leads next knows how far the archive reaches, though it can't be read then. None: nobody could be asked.
async fn ask_leader(replica: &Replica) -> Option<(String, LeaderStatus)> {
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

fn record_leader_status(shared: &mut ArchiveStatus, leader: &str, leader_status: &LeaderStatus) {
    shared.error = match leader_status {
        Some((url, revision)) if *url == shared.url => {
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
    let lag_s = match tells && !shared.is_first_scan() {
        // What nobody has told of is not taken for archived.
        true => lag_s(replica, shared.revision.unwrap_or(0)),
        false => 0,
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

/// A server's own store, of which no horizon passes what is being read.
pub(super) struct ReplicaSource {
    replica: Replica,
    of: StoreSource,
    keeper: Option<Arc<Keeper>>,
    /// The archiver moves its one pin. Other readers' pins expire.
    is_archiver: bool,
}

impl ReplicaSource {
    async fn pin(&self, revision: u64, reads: pins::Reads) {
        match self.is_archiver {
            true => self.replica.pins().move_archiver(revision, reads).await,
            false => pins::pin(&self.replica, revision).await,
        }
    }

    pub(super) fn of(replica: &Replica) -> Self {
        Self {
            replica: replica.clone(),
            keeper: None,
            is_archiver: false,
            of: StoreSource {
                store: replica.store().clone(),
                segment_bytes: SEGMENT_BYTES,
            },
        }
    }
}

#[async_trait]
impl Source for ReplicaSource {
    async fn cluster(&self) -> Result<Uuid, ArchiveError> {
        self.of.cluster().await
    }

    async fn base_page(&self, from: Option<Continue>) -> Result<Option<Bytes>, ArchiveError> {
        let revision = pins::base_revision(&self.replica, from.as_ref());
        self.pin(revision, pins::Reads::Base).await;
        self.of.base_page(from).await
    }

    async fn segment_after(&self, after: u64) -> Result<Next, ArchiveError> {
        self.pin(after, pins::Reads::Events).await;
        if after > self.replica.view().revision {
            // Who led before has archived what is not folded here yet, or nobody of this cluster has.
            let deadline = Instant::now() + FOLD_TIMEOUT;
            let view = self.replica.linearizable(deadline).await;
            let view = view.map_err(|error| ArchiveError::Source(error.to_string()))?;
            if after > view.revision {
                return Err(ArchiveError::ahead(after));
            }
        }
        self.of.segment_after(after).await
    }

    async fn bundles_after(&self, after: u64) -> Result<Option<BundleSet>, ArchiveError> {
        Ok(match &self.keeper {
            Some(keeper) => keeper.bundles_after(after).await,
            None => None,
        })
    }

    /// A keyring that lags does not hold up the events. It is archived once it has caught up.
    async fn keyring_after(&self, after: u64) -> Result<Option<Bytes>, ArchiveError> {
        Ok(
            keyring::of_server(&self.replica, after).unwrap_or_else(|error| {
                tracing::warn!(error, "failed to archive the keyring; retrying");
                None
            }),
        )
    }
}

/// A store, whose horizon may move on meanwhile.
pub struct StoreSource {
    pub store: Store,
    /// Before compression.
    pub segment_bytes: usize,
}

#[async_trait]
impl Source for StoreSource {
    async fn cluster(&self) -> Result<Uuid, ArchiveError> {
        Ok(self.store.view().cluster)
    }

    async fn base_page(&self, from: Option<Continue>) -> Result<Option<Bytes>, ArchiveError> {
        let page = seams::blocking(|| self.store.base_page(from)).map_err(store_error)?;
        Ok(page.map(|(_, page)| page.into()))
    }

    async fn segment_after(&self, after: u64) -> Result<Next, ArchiveError> {
        match self.store.segment_after(after, self.segment_bytes) {
            Ok(Some((_, file))) => Ok(Next::Segment(file.into())),
            // Another server has archived what is not folded here yet.
            Ok(None) | Err(ReadError::FutureRevision { .. }) => Ok(Next::Nothing),
            Err(ReadError::Compacted { .. }) => Ok(Next::Pruned),
            Err(ReadError::Inside { asked, ends }) => {
                Err(ArchiveError::different_history(&format!(
                    "an event ends at revision {asked} in the archive, but at revision {ends} in this cluster"
                )))
            }
            Err(error) => Err(store_error(error)),
        }
    }
}

fn store_error(error: ReadError) -> ArchiveError {
    ArchiveError::Source(error.to_string())
}

//! Proposes the access records that are due or asked for, and marks a gap after a stop that may have lost some.

use super::coverage::Start;
use super::own_coverage::OwnCoverage;
use super::tally::{Tally, Unwritten};
use super::{AccessLog, Inner};
use eventstore::{Cause, Facts, Intent, Time};
use replica::membership::stored;
use replica::{Draft, ProposeError, Replica, Request};
use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::Duration;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

/// Exists from a server's start until it has written its last record.
const MARKER: &str = "access-unwritten";
const INTERVAL: Duration = Duration::from_millis(200);
const BATCH_RECORDS: usize = 100;
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(5);
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// Searches that wait for a flush. A further one names this server as not seen.
const MAX_FLUSHES: usize = 64;

#[derive(Clone, Copy)]
pub struct Settings {
    /// It records no access, and only that it does not.
    pub is_off: bool,
    pub keeps_arguments: bool,
    /// By the wall clock, before the process joined the cluster.
    pub launched: Time,
}

/// The task that writes a server's records. It ends when this is dropped.
pub struct Writer {
    stop: Option<oneshot::Sender<()>>,
    task: JoinHandle<()>,
}

impl Writer {
    pub fn start(log: &AccessLog, replica: &Replica, data_dir: &Path, settings: Settings) -> Self {
        let (flushes, asked) = mpsc::channel(MAX_FLUSHES);
        log.0.get_or_init(|| Inner {
            replica: replica.clone(),
            settings,
            tally: Mutex::new(Tally::new(replica.name())),
            flushes,
            has_work: Default::default(),
        });
        let marker = data_dir.join(MARKER);
        let start = Start {
            time: replica.now(),
            is_off: settings.is_off,
            follows_crash: marker.exists(),
        };
        if !settings.is_off
            && let Err(error) = replica.seams().directory.write_file(MARKER, &[])
        {
            tracing::warn!(%error, "failed to create the file {MARKER}; a crash will leave no gap in the access history");
        }
        let (stop, stopped) = oneshot::channel();
        let task = tokio::spawn(tasks::finite(
            "access-history",
            run(log.clone(), start, marker, asked, stopped),
        ));
        Self {
            stop: Some(stop),
            task,
        }
    }

    /// Writes what is left, if the cluster takes it soon.
    pub async fn stop(mut self) {
        self.stop = None;
        if timeout(STOP_TIMEOUT, &mut self.task).await.is_err() {
            tracing::warn!("failed to write the last access records; the next start marks a gap");
        }
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn run(
    log: AccessLog,
    start: Start,
    marker: PathBuf,
    mut flushes: mpsc::Receiver<oneshot::Sender<()>>,
    mut stopped: oneshot::Receiver<()>,
) {
    let Some(log) = log.0.get() else { return };
    let replica = &log.replica;
    let why = "the server stopped abruptly, and may have lost its last records and counts";
    let crash = Unwritten::gap(replica.name(), why, start.time);
    let mut queue = Queue(VecDeque::from_iter(
        start.follows_crash.then_some((crash, None)),
    ));
    let mut coverage = OwnCoverage::new(start, log.settings.launched);
    let mut waiting = Vec::new();
    let is_allowed = || replica.has_reached_floor();
    let mut wakeups = replica.wakeups(INTERVAL);
    loop {
        let has_records = !queue.0.is_empty() || log.tally().has_due(Instant::now());
        if has_records || !flushes.is_empty() || coverage.is_due(replica) {
            wakeups.again();
        }
        tokio::select! {
            biased;
            _ = &mut stopped => break,
            () = wakeups.next() => {}
            () = log.has_work.notified() => {
                wakeups.again();
                wakeups.next().await;
            }
        }
        if coverage.is_due(replica) {
            let queued = queue.0.iter().map(|(record, _)| record.first());
            let unwritten = queued.chain(log.tally().oldest()).min();
            let change = coverage.store(replica, unwritten).await;
            queue.0.extend(change.map(|record| (record, None)));
        }
        // Their records are taken at once, so that further accesses cannot keep them waiting.
        if waiting.is_empty() {
            waiting.extend(std::iter::from_fn(|| flushes.try_recv().ok()));
            if !waiting.is_empty() && is_allowed() {
                let all = log.tally().take_all();
                queue.0.extend(all.into_iter().map(|record| (record, None)));
            }
        }
        if is_allowed() {
            let room = if waiting.is_empty() {
                BATCH_RECORDS.saturating_sub(queue.0.len())
            } else {
                0
            };
            let due = log.tally().take_due(Instant::now(), room);
            let mut is_written = queue.write(replica, due).await;
            while is_written && !waiting.is_empty() && !queue.0.is_empty() {
                is_written = queue.write(replica, Vec::new()).await;
            }
        }
        if queue.0.is_empty() && !coverage.is_unrecorded(replica) {
            for search in waiting.drain(..) {
                // The search may have given up.
                let _ = search.send(());
            }
        }
    }
    let mut rest = log.tally().take_all();
    while is_allowed() && !(rest.is_empty() && queue.0.is_empty()) {
        queue.write(replica, std::mem::take(&mut rest)).await;
    }
    // The marker also tells the next process of an earlier crash that is not in the log yet.
    if coverage.has_unrecorded_crash(replica) {
        return;
    }
    match std::fs::remove_file(marker) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            tracing::warn!(%error, "failed to remove the file {MARKER}");
        }
        Ok(()) | Err(_) => {}
    }
}

/// A record whose outcome is unknown keeps its request, so that the log applies it once.
struct Queue(VecDeque<(Unwritten, Option<Request>)>);

impl Queue {
    /// Adds records, and proposes one batch. Those that fail stay, and make it return false.
    async fn write(&mut self, replica: &Replica, new: Vec<Unwritten>) -> bool {
        self.0.extend(new.into_iter().map(|record| (record, None)));
        let batch = Vec::from_iter(
            self.0
                .drain(..self.0.len().min(BATCH_RECORDS))
                .map(|(record, sent)| propose(replica, record, sent)),
        );
        let failed = Vec::from_iter(futures::future::join_all(batch).await.into_iter().flatten());
        let is_written = failed.is_empty();
        if !is_written {
            self.0.extend(failed);
            sleep(INTERVAL).await;
        }
        is_written
    }
}

/// None once it is written.
async fn propose(
    replica: &Replica,
    record: Unwritten,
    sent: Option<Request>,
) -> Option<(Unwritten, Option<Request>)> {
    let was_sent = sent.is_some();
    let sender = &record.access.sender;
    let mut request = sent.unwrap_or_else(|| {
        let facts = Facts {
            credential: sender.credential.clone(),
            ..Facts::default()
        };
        let cause = Cause {
            facts: facts.into(),
            ..Cause::default()
        };
        replica.request(sender.actor.clone(), cause)
    });

    let spec = record.record(replica.name());
    let mut changes = Vec::new();
    for key in &record.access.keys {
        changes.push(stored::put(key.clone(), "Access", &spec));
        changes.push(stored::remove(key.clone()));
    }
    let draft = Draft::objects(
        Intent::Reconcile {
            what: "record an access".into(),
        },
        Vec::new(),
        changes,
    );
    let may_be_applied = match replica
        .propose(&mut request, draft, Instant::now() + PROPOSE_TIMEOUT)
        .await
        .err()?
    {
        ProposeError::Unknown(_) => true,
        ProposeError::Rejected(_) => false,
        _ => was_sent,
    };
    Some((record, may_be_applied.then_some(request)))
}

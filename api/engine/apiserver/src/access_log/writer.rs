//! Proposes the access records that are due, and marks a gap after a stop that may have lost some.

use super::tally::{Tally, Unwritten};
use super::{AccessLog, Inner};
use eventstore::{Cause, Intent, VERSION_RETENTION};
use replica::membership::stored;
use replica::{Draft, ProposeError, Replica, Request};
use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

/// Exists from a server's start until it has written its last record.
const MARKER: &str = "access-unwritten";
const INTERVAL: Duration = Duration::from_millis(200);
const BATCH_RECORDS: usize = 100;
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(5);
const STOP_TIMEOUT: Duration = Duration::from_secs(2);

/// The task that writes a server's records. It ends when this is dropped.
pub struct Writer {
    stop: Option<oneshot::Sender<()>>,
    task: JoinHandle<()>,
}

impl Writer {
    pub fn start(
        log: &AccessLog,
        replica: &Replica,
        data_dir: &Path,
        keeps_arguments: bool,
    ) -> Self {
        log.0.get_or_init(|| Inner {
            replica: replica.clone(),
            keeps_arguments,
            tally: Mutex::new(Tally::new(replica.name())),
        });
        let marker = data_dir.join(MARKER);
        let why = "the server stopped abruptly, and may have lost its last records and counts";
        let gap = marker
            .exists()
            .then(|| Unwritten::gap(replica.name(), why, replica.now()));
        if let Err(error) = replica.seams().directory.write_file(MARKER, &[]) {
            tracing::warn!(%error, "failed to create the file {MARKER}; a crash will leave no gap in the access history");
        }
        let (stop, stopped) = oneshot::channel();
        let task = tokio::spawn(tasks::finite(
            "access-history",
            run(log.clone(), gap, marker, stopped),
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
    gap: Option<Unwritten>,
    marker: PathBuf,
    mut stopped: oneshot::Receiver<()>,
) {
    let Some(log) = log.0.get() else { return };
    let mut queue = Queue(gap.into_iter().map(|record| (record, None)).collect());
    let is_allowed = || log.replica.view().level >= VERSION_RETENTION;
    while timeout(INTERVAL, &mut stopped).await.is_err() {
        if is_allowed() {
            let due = log
                .tally()
                .take_due(Instant::now(), BATCH_RECORDS.saturating_sub(queue.0.len()));
            queue.write(&log.replica, due).await;
        }
    }
    let mut rest = log.tally().take_all();
    while is_allowed() && !(rest.is_empty() && queue.0.is_empty()) {
        queue.write(&log.replica, std::mem::take(&mut rest)).await;
    }
    if let Err(error) = std::fs::remove_file(marker) {
        tracing::warn!(%error, "failed to remove the file {MARKER}");
    }
}

/// A record whose outcome is unknown keeps its request, so that the log applies it once.
struct Queue(VecDeque<(Unwritten, Option<Request>)>);

impl Queue {
    /// Adds records, and proposes one batch. Those that fail stay.
    async fn write(&mut self, replica: &Replica, new: Vec<Unwritten>) {
        self.0.extend(new.into_iter().map(|record| (record, None)));
        let batch = Vec::from_iter(
            self.0
                .drain(..self.0.len().min(BATCH_RECORDS))
                .map(|(record, sent)| propose(replica, record, sent)),
        );
        let failed = Vec::from_iter(futures::future::join_all(batch).await.into_iter().flatten());
        if !failed.is_empty() {
            self.0.extend(failed);
            sleep(INTERVAL).await;
        }
    }
}

/// None once it is written.
async fn propose(
    replica: &Replica,
    record: Unwritten,
    sent: Option<Request>,
) -> Option<(Unwritten, Option<Request>)> {
    let was_sent = sent.is_some();
    let mut request =
        sent.unwrap_or_else(|| replica.request(record.actor.clone(), Cause::default()));
    let changes = vec![
        stored::put(record.key.clone(), "Access", &record.record(replica.name())),
        stored::remove(record.key.clone()),
    ];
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

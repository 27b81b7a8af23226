//! Applies the files of the manifests directory at the start and when they change. Removing a file deletes no object.
//!
//! Every server polls its own `directory`. `apply` writes a file's objects with a `record`, by which the servers agree on what has been
//! applied. `report` and `metrics` tell the operator.

mod apply;
mod directory;
mod metrics;
mod record;
mod report;

pub use metrics::Metrics;

use apiserver::Api;
use apply::Outcome;
use backon::{BackoffBuilder, ExponentialBackoff, ExponentialBuilder};
use directory::Entry;
use futures::FutureExt;
use protocol::Manifest;
use record::Record;
use report::{Problem, Reports};
use std::collections::BTreeMap;
use std::os::unix::fs::DirBuilderExt;
use std::panic::AssertUnwindSafe;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};

/// The directory's default name in the data directory.
pub const DIRECTORY: &str = "manifests";
/// A file is read once two listings in a row show it unchanged, because its writer may not have finished.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_BACKOFF: ExponentialBuilder = ExponentialBuilder::new()
    .with_min_delay(POLL_INTERVAL)
    .with_max_delay(Duration::from_secs(30))
    .without_max_times();
/// A pass starts no retry after this time, so that a slow webhook delays a changed file by one attempt at most.
const RETRY_BUDGET: Duration = Duration::from_secs(1);
/// How long the servers' copies may differ without a warning, while a new version is copied to all of them.
const SUPERSEDED_GRACE: Duration = Duration::from_secs(10);

enum State {
    Pending,
    Empty,
    Applied {
        digest: String,
        /// Since when the cluster has another version, and the server that applied it.
        superseded: Option<(Instant, String)>,
    },
    Failed {
        error: String,
        /// The delays after further failures.
        backoff: ExponentialBackoff,
        retry_at: Instant,
    },
}

/// One version of a file.
struct File {
    /// None: it is no longer listed.
    entry: Option<Entry>,
    is_settled: bool,
    /// It was there when this server learnt that its disk was rolled back.
    is_stale: bool,
    state: State,
    reports: Reports,
}

struct Watcher {
    api: Api,
    root: PathBuf,
    files: BTreeMap<String, File>,
    /// The revision of the records with which the applied files were last compared.
    compared: u64,
    /// Stale files are being noted.
    is_rolled_back: bool,
}

/// Never returns.
pub async fn run(api: Api, root: PathBuf, data_dir: PathBuf, metrics: Metrics) {
    // A fork and a mirror never call webhooks, and a starting server does not yet.
    while api.registry().webhook_client().is_none() || api.unready().await.is_some() {
        sleep(POLL_INTERVAL / 4).await;
    }
    if root == data_dir.join(DIRECTORY) {
        // If this fails, the listing reports the cause.
        let _ = std::fs::DirBuilder::new().mode(0o700).create(&root);
    }
    let mut watcher = Watcher {
        api,
        root,
        files: BTreeMap::new(),
        compared: 0,
        is_rolled_back: false,
    };
    loop {
        watcher.list().await;
        watcher.follow_rollback();
        watcher.forget_removed().await;
        let has_applied = watcher.apply_due().await;
        watcher.compare();
        metrics.set(&watcher.states());
        // A failed file may have waited for one that was just applied.
        if has_applied {
            watcher.retry_all()
        } else {
            watcher.report().await
        }
        sleep(POLL_INTERVAL).await;
    }
}

impl File {
    fn new(entry: Option<Entry>) -> Self {
        Self {
            entry,
            is_settled: false,
            is_stale: false,
            state: State::Pending,
            reports: Reports::default(),
        }
    }

    fn fail(&mut self, error: String) {
        let mut backoff = match std::mem::replace(&mut self.state, State::Pending) {
            State::Failed { backoff, .. } => backoff,
            _ => RETRY_BACKOFF.build(),
        };
        let delay = backoff.next().expect("the back-off is endless");
        self.state = State::Failed {
            error,
            backoff,
            retry_at: Instant::now() + delay,
        };
    }
}

impl Watcher {
    async fn list(&mut self) {
        let root = self.root.clone();
        let Ok(mut listed) = spawn_blocking(move || directory::list(&root)).await else {
            return;
        };
        for (name, file) in &mut self.files {
            match listed.remove(name) {
                entry if entry == file.entry => file.is_settled = true,
                entry => *file = File::new(entry),
            }
        }
        let new = listed.into_iter();
        self.files
            .extend(new.map(|(name, entry)| (name, File::new(Some(entry)))));
    }

    fn follow_rollback(&mut self) {
        let node = self.api.registry().replica().node();
        if !node.has_stale_files() {
            return;
        }
        if !std::mem::replace(&mut self.is_rolled_back, true) {
            for file in self.files.values_mut() {
                (file.is_stale, file.state) = (true, State::Pending);
            }
        }
        if !self
            .files
            .values()
            .any(|it| it.is_stale && matches!(it.state, State::Pending))
        {
            node.forget_stale_files();
            self.is_rolled_back = false;
        }
    }

    async fn forget_removed(&mut self) {
        let gone = self
            .files
            .iter()
            .filter(|(_, file)| file.is_settled && file.entry.is_none());
        for name in Vec::from_iter(gone.map(|(name, _)| name.clone())) {
            let (root, file) = (self.root.clone(), name.clone());
            let is_removed = spawn_blocking(move || directory::is_removed(&root, &file)).await;
            if is_removed.unwrap_or_default()
                && let Err(error) = apply::forget(self.api.registry().replica(), &name).await
            {
                tracing::debug!(
                    file = name,
                    error,
                    "failed to record the removal of a manifest; retrying"
                );
                return;
            }
            self.files.remove(&name);
        }
    }

    /// New and changed files in the order of their paths, then the retries that are due. Returns whether any was applied.
    async fn apply_due(&mut self) -> bool {
        let now = Instant::now();
        let settled = self.files.iter_mut().filter(|(_, file)| file.is_settled);
        let mut due = Vec::from_iter(settled.filter_map(|(name, file)| match file.state {
            State::Pending => Some((None, name, file)),
            State::Failed { retry_at, .. } if retry_at <= now => Some((Some(retry_at), name, file)),
            _ => None,
        }));
        due.sort_by_key(|(retry_at, ..)| *retry_at);
        let (mut has_applied, mut retries_end) = (false, None);
        for (retry_at, name, file) in due {
            let Some(entry) = file.entry.clone() else {
                continue;
            };
            if retry_at.is_some()
                && *retries_end.get_or_insert(Instant::now() + RETRY_BUDGET) < Instant::now()
            {
                break;
            }
            // As in a request, a panic must not end the server, which would meet the same file at its next start.
            let attempt =
                AssertUnwindSafe(attempt(&self.api, &self.root, name, entry, file.is_stale));
            let outcome = attempt.catch_unwind().await;
            let digest = match outcome.unwrap_or_else(|_| Err("internal error".to_owned())) {
                Ok(Outcome::Applied { digest, objects }) => {
                    report::applied(self.api.registry(), name, &objects).await;
                    digest
                }
                Ok(Outcome::Known { digest }) => digest,
                Ok(Outcome::Empty) => {
                    file.state = State::Empty;
                    continue;
                }
                Ok(Outcome::Postponed) => continue,
                Err(error) => {
                    file.fail(error);
                    continue;
                }
            };
            let superseded = None;
            file.state = State::Applied { digest, superseded };
            file.reports = Reports::default();
            (has_applied, self.compared) = (true, 0);
        }
        has_applied
    }

    fn retry_all(&mut self) {
        for file in self.files.values_mut() {
            if let State::Failed { retry_at, .. } = &mut file.state {
                *retry_at = Instant::now().min(*retry_at);
            }
        }
    }

    /// Finds the files of which another server has applied a different version.
    fn compare(&mut self) {
        let view = self.api.registry().replica().view();
        let revision = view.last_change(record::RESOURCE);
        if std::mem::replace(&mut self.compared, revision) == revision {
            return;
        }
        for (name, file) in &mut self.files {
            if let State::Applied { digest, superseded } = &mut file.state {
                let record = Record::of(&view, name);
                let since = superseded
                    .take()
                    .map_or_else(Instant::now, |(since, _)| since);
                if record.is_superseded(digest) {
                    *superseded = Some((since, record.applied_by));
                } else {
                    file.reports = Reports::default();
                }
            }
        }
    }

    async fn report(&mut self) {
        for (name, file) in &mut self.files {
            let (problem, message) = match &file.state {
                State::Failed { error, .. } => (Problem::Failed, error.clone()),
                State::Applied {
                    superseded: Some((since, server)),
                    ..
                } if since.elapsed() >= SUPERSEDED_GRACE => (
                    Problem::Superseded,
                    format!(
                        "this copy is not in effect, because {server} has applied another version; make the copies equal"
                    ),
                ),
                _ => continue,
            };
            file.reports
                .problem(self.api.registry(), name, problem, &message)
                .await;
        }
    }

    fn states(&self) -> Vec<&'static str> {
        let listed = self.files.values().filter(|file| file.entry.is_some());
        let states = listed.map(|file| match &file.state {
            State::Pending => "pending",
            State::Failed { .. } => "failed",
            State::Applied { superseded, .. } if superseded.is_some() => "superseded",
            State::Applied { .. } | State::Empty => "applied",
        });
        states.collect()
    }
}

async fn attempt(
    api: &Api,
    root: &Path,
    name: &str,
    entry: Entry,
    is_stale: bool,
) -> Result<Outcome, String> {
    let (path, stamp) = (root.join(name), entry?);
    let text = spawn_blocking(move || directory::read(&path, stamp)).await;
    let (Some(text), Some(state)) = (
        text.map_err(|error| error.to_string())??,
        api.weak_state().upgrade(),
    ) else {
        return Ok(Outcome::Postponed);
    };
    let name = name.to_owned();
    apply::apply(state, Manifest { name, text }, is_stale).await
}

//! The mirror's main loop. A session lasts as long as the source answers and the log takes writes; everything between two is a gap.

mod followers;
mod items;

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use apiserver::registry::Registry;
use apiserver::registry::mirror::{CLOSED_GAPS, Origin};
use apiserver::secrets::records::State;
use eventstore::Time;
use replica::membership::stored;
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep, timeout_at};

use super::authors::{Authors, Cursors};
use super::gaps::Gaps;
use super::message::{Message, now};
use super::monitor::{self, Signals};
use super::order::{HOLD_MS, Order};
use super::position::Position;
use super::selection::Selection;
use super::writer::Writer;
use crate::source::{Resource, Source, SourceError};

const TICK: Duration = Duration::from_millis(100);
const RETRY_PAUSE: Duration = Duration::from_secs(2);
/// Each try runs the credential plugin, which may open a browser.
const MAX_LOGIN_PAUSE: Duration = Duration::from_secs(120);
const SAVE_INTERVAL: Duration = Duration::from_secs(2);
/// A longer delay or silence is a gap.
const MAX_DELAY_MS: i64 = 15_000;
const MAX_QUEUED_MESSAGES: usize = 64;
const MAX_LISTS: usize = 4;

pub struct Options {
    pub source: Source,
    pub directory: PathBuf,
    pub selection: Selection,
    pub authors: Authors,
    /// `-` is standard input.
    pub audit_logs: Vec<PathBuf>,
}

struct Recorder {
    options: Options,
    registry: Registry,
    writer: Writer,
    origin: Origin,
    gaps: Gaps,
    position: Position,
    /// Those of the last save. The changes of later records may not have arrived yet.
    cursors: Cursors,
    ready: Option<oneshot::Sender<()>>,
}

/// Dropping it aborts its tasks.
struct Session {
    source: Source,
    tasks: JoinSet<()>,
    /// By part.
    followers: BTreeMap<String, (Resource, AbortHandle)>,
    /// The parts whose first list since the scope was widened has not ended.
    unlisted: BTreeSet<String>,
    /// The parts that have objects and no follower.
    stale: BTreeSet<String>,
    /// The objects that are recorded as stubs, because they cannot be stored.
    unreadable: BTreeSet<String>,
    sender: mpsc::Sender<Message>,
    lists: Arc<Semaphore>,
    signals: Arc<Signals>,
    order: Order,
}

/// Signals `ready` once there is a recording to read. Returns only with the reason why it must not go on.
pub async fn record(registry: Registry, options: Options, ready: oneshot::Sender<()>) -> String {
    let replica = registry.replica().clone();
    // Encryption is set up only while there is no namespace, so it must come first.
    while !replica
        .linearizable(Instant::now() + RETRY_PAUSE)
        .await
        .is_ok_and(|view| {
            replica.has_reached_floor()
                && (matches!(State::of(&view), State::On(_)) || view.count("namespaces") > 0)
        })
    {
        sleep(TICK).await;
    }
    let view = replica.view();
    let origin = Origin::of(&view);
    if origin.is_none() && view.count("namespaces") > 0 {
        return "the data directory holds a cluster, not a mirror; use another --data-dir"
            .to_owned();
    }
    let (mut position, mut gaps) = (
        Position::load(&options.directory, &replica),
        Gaps::load(&view),
    );
    let last_change = view
        .resources()
        .filter(|name| !name.starts_with('~'))
        .map(|name| view.last_change(name))
        .max()
        .unwrap_or(1);
    let last_change = replica
        .store()
        .recorded_at(last_change)
        .ok()
        .flatten()
        .map(|event| event.envelope.time);
    let since = position
        .alive
        .get_or_insert(last_change.unwrap_or_default())
        .plus_ms(-HOLD_MS);
    match origin {
        None => gaps.interrupt_all((since, 1), "the first lists"),
        Some(_) => gaps.interrupt_all((since, view.revision + 1), "the mirror was not running"),
    }
    drop(view);
    let origin = origin.unwrap_or_default();
    super::definitions::serve(&registry, &origin.definitions);
    options.authors.count_servers(&replica.view());
    if let Err(error) =
        seams::blocking(|| options.authors.follow(&options.audit_logs, &position.audit))
    {
        return error;
    }
    let writer = seams::blocking(|| Writer::new(registry.clone(), options.authors.clone()));
    Recorder {
        options,
        registry,
        writer,
        origin,
        gaps,
        cursors: position.audit.clone(),
        position,
        ready: Some(ready),
    }
    .run()
    .await
}

impl Recorder {
    async fn run(mut self) -> String {
        let (mut last_error, mut pause) = (String::new(), RETRY_PAUSE);
        loop {
            let Err(SourceError {
                code,
                message: error,
            }) = match self.connect().await {
                Ok(None) => {
                    return format!(
                        "{} is not the cluster that this directory records; use another --data-dir",
                        self.options.source.url()
                    );
                }
                Ok(Some((source, id))) => {
                    (last_error, pause) = (String::new(), RETRY_PAUSE);
                    self.session(source, id).await
                }
                Err(error) => Err(error),
            };
            if self.writer.take_failure() {
                self.position.versions.clear();
                self.position
                    .save(&self.options.directory, self.registry.replica());
            }
            self.gaps.interrupt_all(self.gap_start(None), &error);
            // The next turn tries again, and reports the error.
            drop(self.store_records().await);
            if error != last_error {
                tracing::warn!(error, "failed to follow the source; retrying");
            }
            last_error = error;
            sleep(pause).await;
            pause = if code == Some(401) {
                MAX_LOGIN_PAUSE.min(pause * 2)
            } else {
                RETRY_PAUSE
            };
        }
    }

    /// Also returns the uid of `kube-system`. Without it, the URL or a recorded namespace identifies the cluster. None: it is another.
    async fn connect(&mut self) -> Result<Option<(Source, Option<String>)>, SourceError> {
        self.store_records().await?;
        let (source, view) = (self.options.source.reconnect()?, self.registry.view());
        let id = source.namespace_uid("kube-system").await?;
        let mut is_same = self.origin.url.is_empty() || self.origin.url == source.url();
        match &id {
            Some(id) if !self.origin.id.is_empty() => is_same = *id == self.origin.id,
            _ => {
                for known in Vec::from_iter(view.list("namespaces", None).cloned()) {
                    is_same = is_same
                        || source.namespace_uid(&known.key.name).await?
                            == Some(known.uid().to_string());
                }
            }
        }
        self.origin.url = source.url();
        self.origin.id = id.clone().unwrap_or(self.origin.id.clone());
        Ok(is_same.then_some((source, id)))
    }

    fn start(&self, source: Source, id: Option<String>, sender: mpsc::Sender<Message>) -> Session {
        let (mut tasks, signals) = (JoinSet::new(), Arc::<Signals>::default());
        tasks.spawn(monitor::heartbeat(source.clone(), id, sender.clone()));
        tasks.spawn(monitor::discovery(
            source.clone(),
            self.options.selection.clone(),
            self.registry.clone(),
            signals.clone(),
            sender.clone(),
        ));
        Session {
            source,
            tasks,
            followers: BTreeMap::new(),
            unlisted: BTreeSet::new(),
            stale: BTreeSet::new(),
            unreadable: BTreeSet::new(),
            sender,
            lists: Semaphore::new(MAX_LISTS).into(),
            signals,
            order: Order::default(),
        }
    }

    async fn session(
        &mut self,
        source: Source,
        id: Option<String>,
    ) -> Result<Infallible, SourceError> {
        let (sender, mut messages) = mpsc::channel(MAX_QUEUED_MESSAGES);
        let mut session = self.start(source, id, sender);
        let (mut alive, mut saved) = (now(), Instant::now());
        loop {
            let end = Instant::now() + TICK;
            while Instant::now() < end
                && !session.order.is_full()
                && let Ok(Some(message)) = timeout_at(end, messages.recv()).await
            {
                match message {
                    Message::Alive(at)
                        if at.since_ms(alive) <= MAX_DELAY_MS || self.gaps.covers_all() =>
                    {
                        alive = at
                    }
                    Message::Alive(_) => {}
                    Message::Item(item) => session.order.push(item),
                    Message::Discovered(selected) => self.follow(&mut session, *selected).await?,
                    Message::Unreachable(error) => {
                        return self.release(&mut session, None).await.and(Err(error));
                    }
                }
            }
            if now().since_ms(alive) > MAX_DELAY_MS
                && (messages.is_empty() || !self.gaps.covers_all())
            {
                return Err(SourceError::new(
                    "the source did not answer, or the mirror was too slow or suspended",
                ));
            }
            self.release(&mut session, Some(now())).await?;
            self.position.alive = Some(alive);
            let replica = self.registry.replica();
            self.gaps
                .settle((now().max(replica.now()), replica.view().revision));
            self.store_records().await?;
            if saved.elapsed() >= SAVE_INTERVAL {
                self.writer.add_late_authors().await?;
                self.options.authors.count_servers(&self.registry.view());
                if !self.gaps.covers_all() {
                    self.position.audit =
                        std::mem::replace(&mut self.cursors, self.options.authors.cursors());
                }
                self.position
                    .save(&self.options.directory, self.registry.replica());
                saved = Instant::now();
            }
            if let Some(Err(error)) = session.tasks.try_join_next()
                && error.is_panic()
            {
                return Err(SourceError::new(error));
            }
        }
    }

    fn gap_start(&self, since: Option<Time>) -> (Time, u64) {
        let since = since
            .into_iter()
            .chain(self.position.alive)
            .min()
            .unwrap_or_default();
        (since.plus_ms(-HOLD_MS), self.registry.view().revision + 1)
    }

    async fn store_records(&mut self) -> Result<(), SourceError> {
        self.registry
            .author_counts()
            .send_replace(self.options.authors.counts());
        let view = self.registry.view();
        let mut changes = self.gaps.changes(&view);
        if Origin::of(&view).as_ref() != Some(&self.origin) {
            changes.push(stored::put(Origin::key(), "MirrorSource", &self.origin));
        }
        self.writer.own(changes).await?;
        self.gaps.stored();
        if let Some(ready) = self.ready.take_if(|_| view.count(CLOSED_GAPS) > 0) {
            // The receiver is gone only while the process stops.
            let _ = ready.send(());
        }
        Ok(())
    }
}

//! The mirror's main loop. A session lasts as long as the source answers and the log takes writes; everything between two is a gap.

use super::audit::AuditLog;
use super::follower::Follower;
use super::gaps::Gaps;
use super::message::{Item, Message, Step, now};
use super::monitor;
use super::order::{HOLD_MS, Order};
use super::position::Position;
use super::writer::{Seen, Writer};
use crate::source::{API_SERVICES, DEFINITIONS, Discovered, Resource, Source};
use apiserver::registry::Registry;
use apiserver::registry::mirror::{CLOSED_GAPS, Origin};
use apiserver::secrets::SECRETS;
use apiserver::secrets::records::State;
use eventstore::{Key, Time};
use replica::membership::stored;
use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, Semaphore, mpsc, oneshot};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep, timeout_at};

const TICK: Duration = Duration::from_millis(100);
const RETRY_PAUSE: Duration = Duration::from_secs(2);
const SAVE_INTERVAL: Duration = Duration::from_secs(2);
/// A longer delay or silence is a gap.
const MAX_DELAY_MS: i64 = 15_000;
const MAX_QUEUED_MESSAGES: usize = 64;
const MAX_LISTS: usize = 4;

pub struct Options {
    pub source: Source,
    pub directory: PathBuf,
    pub records_secret_values: bool,
    pub audit: AuditLog,
}

struct Recorder {
    options: Options,
    registry: Registry,
    writer: Writer,
    origin: Origin,
    gaps: Gaps,
    position: Position,
    ready: Option<oneshot::Sender<()>>,
}

/// Dropping it aborts its tasks.
struct Session {
    source: Source,
    tasks: JoinSet<()>,
    followers: BTreeMap<String, (Resource, AbortHandle)>,
    sender: mpsc::Sender<Message>,
    lists: Arc<Semaphore>,
    rediscover: Arc<Notify>,
    order: Order,
}

/// Signals `ready` once there is a recording to read. Returns only with the reason why it must not go on.
pub async fn record(registry: Registry, options: Options, ready: oneshot::Sender<()>) -> String {
    let replica = registry.replica().clone();
    // Encryption is set up only while there is no namespace, so it must come first.
    while !replica
        .linearizable(Instant::now() + RETRY_PAUSE)
        .await
        .is_ok_and(|view| matches!(State::of(&view), State::On(_)) || view.count("namespaces") > 0)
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
    let origin = Origin {
        url: options.source.url(),
        ..origin.unwrap_or_default()
    };
    let writer = Writer::new(registry.clone(), options.audit.clone());
    Recorder {
        options,
        registry,
        writer,
        origin,
        gaps,
        position,
        ready: Some(ready),
    }
    .run()
    .await
}

impl Recorder {
    async fn run(mut self) -> String {
        let mut last_error = String::new();
        loop {
            let connecting = async {
                self.store_records().await?;
                let source = self
                    .options
                    .source
                    .reconnect()
                    .map_err(|error| error.message)?;
                Ok((source.id().await.map_err(|error| error.message)?, source))
            };
            let Err(error) = match connecting.await {
                Ok((id, _)) if id != self.origin.id && !self.origin.id.is_empty() => {
                    return format!(
                        "{} is not the cluster that this directory records; use another --data-dir",
                        self.origin.url
                    );
                }
                Ok((id, source)) => {
                    self.origin.id = id;
                    last_error.clear();
                    self.session(source).await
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
            sleep(RETRY_PAUSE).await;
        }
    }

    async fn session(&mut self, source: Source) -> Result<Infallible, String> {
        let (sender, mut messages) = mpsc::channel(MAX_QUEUED_MESSAGES);
        let (mut tasks, rediscover) = (JoinSet::new(), Arc::new(Notify::new()));
        tasks.spawn(monitor::heartbeat(
            source.clone(),
            self.origin.id.clone(),
            sender.clone(),
        ));
        tasks.spawn(monitor::discovery(
            source.clone(),
            self.registry.replica().clone(),
            rediscover.clone(),
            sender.clone(),
        ));
        let mut session = Session {
            source,
            tasks,
            followers: BTreeMap::new(),
            sender,
            lists: Semaphore::new(MAX_LISTS).into(),
            rediscover,
            order: Order::default(),
        };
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
                    Message::Discovered(found, removed) => {
                        self.follow(&mut session, found, &removed).await?
                    }
                    Message::Unreachable(error) => {
                        return self.release(&mut session, None).await.and(Err(error));
                    }
                }
            }
            if now().since_ms(alive) > MAX_DELAY_MS
                && (messages.is_empty() || !self.gaps.covers_all())
            {
                return Err(
                    "the source did not answer, or the mirror was too slow or suspended".to_owned(),
                );
            }
            self.release(&mut session, Some(now())).await?;
            self.position.alive = Some(alive);
            let replica = self.registry.replica();
            self.gaps
                .settle((now().max(replica.now()), replica.view().revision));
            self.store_records().await?;
            if saved.elapsed() >= SAVE_INTERVAL {
                self.writer.add_late_authors().await?;
                self.position
                    .save(&self.options.directory, self.registry.replica());
                saved = Instant::now();
            }
            if let Some(Err(error)) = session.tasks.try_join_next()
                && error.is_panic()
            {
                return Err(error.to_string());
            }
        }
    }

    /// Starts and stops followers, so that there is one for each of the source's resources.
    async fn follow(
        &mut self,
        session: &mut Session,
        mut found: Discovered,
        removed: &BTreeSet<String>,
    ) -> Result<(), String> {
        if let Some(secrets) = found.resources.get_mut(SECRETS) {
            secrets.is_stub = !self.options.records_secret_values;
        }
        let is_unknown = |name: &str| {
            name.split_once('/')
                .is_some_and(|(group, _)| found.failed_groups.contains_key(group))
        };
        if session
            .followers
            .iter()
            .any(|(name, (own, _))| found.resources.get(name) != Some(own) && !is_unknown(name))
        {
            self.release(session, None).await?;
        }
        for (name, (_, task)) in session.followers.extract_if(.., |name, (own, _)| {
            found.resources.get(name) != Some(own) && !is_unknown(name)
        }) {
            task.abort();
            self.gaps.caught_up(&name);
            self.position.versions.remove(&name);
        }
        for (name, resource) in &found.resources {
            if session.followers.contains_key(name) {
                continue;
            }
            self.gaps.interrupt(
                name,
                self.gap_start(None),
                "the first list of a new resource",
                0,
            );
            let follower = Follower {
                source: session.source.clone(),
                resource: resource.clone().into(),
                version: self.position.of(resource),
                heard: now(),
                blocked: Duration::ZERO,
                lists: session.lists.clone(),
                messages: session.sender.clone(),
            };
            session.followers.insert(
                name.clone(),
                (resource.clone(), session.tasks.spawn(follower.run())),
            );
        }
        for name in removed {
            self.remove_all_but(name, &BTreeSet::new()).await?;
            self.gaps.caught_up(name);
        }
        let (view, catalog) = (self.registry.view(), self.registry.catalogs().refreshed());
        let failed = found
            .failed_groups
            .iter()
            .map(|(group, error)| (group.clone(), format!("its discovery failed: {error}")));
        let unread = found.other_versions.iter().map(|it| {
            (
                it.name.clone(),
                format!(
                    "not recorded, because Reckon cannot store {}",
                    it.api_version
                ),
            )
        });
        self.origin.omitted = failed.chain(unread).collect();
        for name in view
            .resources()
            .filter(|name| !name.starts_with('~') && view.count(name) > 0)
        {
            if !session.followers.contains_key(&**name) {
                self.gaps.give_up(
                    name,
                    self.gap_start(None),
                    "the source does not serve the resource",
                );
            } else if catalog.by_resource(name).is_none() {
                self.origin.omitted.insert(
                    name.to_string(),
                    "recorded for history and export, but not served".to_owned(),
                );
            }
        }
        Ok(())
    }

    /// Writes what is due at `now`, or everything.
    async fn release(&mut self, session: &mut Session, now: Option<Time>) -> Result<(), String> {
        while let Some(item) = session.order.pop(now) {
            if session
                .followers
                .get(&item.resource.name)
                .is_some_and(|(own, _)| *own == *item.resource)
            {
                self.process(session, item).await?;
            }
        }
        self.writer.flush().await
    }

    async fn process(
        &mut self,
        session: &Session,
        Item {
            resource,
            arrival,
            version,
            step,
        }: Item,
    ) -> Result<(), String> {
        let name = &*resource.name;
        let watched = Seen::Watched {
            arrival,
            is_prompt: !self.gaps.is_behind(name),
        };
        if matches!(name, DEFINITIONS | API_SERVICES)
            && !matches!(step, Step::Bookmark | Step::Interrupted { .. })
        {
            session.rediscover.notify_one();
        }
        match step {
            Step::Changed(object) => self.writer.put(&object, &version, watched).await?,
            Step::Deleted(object) => self.writer.remove(&object.key, &version, watched).await?,
            Step::Bookmark => {}
            Step::ListEnded(keys) => self.remove_all_but(name, &keys).await?,
            Step::Listed(object) => {
                let seen = self.listed(name);
                return self.writer.put(&object, &version, seen).await;
            }
            Step::CaughtUp => {
                self.gaps.caught_up(name);
                return Ok(());
            }
            Step::Interrupted {
                since,
                reason,
                is_missing,
            } => {
                if is_missing {
                    session.rediscover.notify_one();
                }
                self.gaps.interrupt(name, self.gap_start(since), &reason, 1);
                return Ok(());
            }
        }
        self.position
            .versions
            .insert(name.to_owned(), (Resource::clone(&resource), version));
        Ok(())
    }

    /// Notes that a resource is being listed. A new one that is still empty has lost nothing.
    fn listed(&mut self, resource: &str) -> Seen {
        let view = self.registry.view();
        let is_first = view.count(CLOSED_GAPS) == 0;
        if (self.position.versions.remove(resource).is_some() || view.last_change(resource) > 0)
            && !is_first
        {
            self.gaps.lost_changes(resource);
        }
        Seen::Listed { is_first }
    }

    async fn remove_all_but(&mut self, resource: &str, keys: &BTreeSet<Key>) -> Result<(), String> {
        self.writer.flush().await?;
        let seen = self.listed(resource);
        let gone = Vec::from_iter(
            self.registry
                .view()
                .list(resource, None)
                .map(|it| it.key.clone())
                .filter(|key| !keys.contains(key)),
        );
        for key in gone {
            self.writer.remove(&key, "", seen).await?;
        }
        self.writer.flush().await
    }

    fn gap_start(&self, since: Option<Time>) -> (Time, u64) {
        let since = since
            .into_iter()
            .chain(self.position.alive)
            .min()
            .unwrap_or_default();
        (since.plus_ms(-HOLD_MS), self.registry.view().revision + 1)
    }

    async fn store_records(&mut self) -> Result<(), String> {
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

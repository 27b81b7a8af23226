//! Lists and watches one resource. Unlike kube-rs' watcher, it resumes at a stored version, and reports when it is behind.

use super::message::{Item, Message, Step, now};
use crate::source::{Pages, Resource, Source, SourceError};
use eventstore::Time;
use futures::StreamExt;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::{Instant, sleep, sleep_until, timeout};
use types::json::text;

const WATCH_S: u64 = 240;
/// The source ends a watch by itself before this.
const STALL_TIMEOUT: Duration = Duration::from_secs(WATCH_S + 20);
/// A watch without bookmarks asks for the source's version this long before it ends.
const RENEWAL_LEAD: Duration = Duration::from_secs(15);
/// It has then seen everything up to that version, if it stays silent for at least this long.
const RENEWAL_SILENCE: Duration = Duration::from_secs(5);
/// A source sends a backlog without a pause, and does not mark its end.
const BACKLOG_PAUSE: Duration = Duration::from_secs(1);
/// A watch that takes longer to open again counts as interrupted.
const REOPEN_TIMEOUT: Duration = Duration::from_secs(10);
/// A follower that has waited this much longer for the recorder than for the source is behind, with its backlog in the network.
const MAX_BLOCKED: Duration = Duration::from_secs(15);
/// For an API that refuses what the source's authorizer allows.
const MAX_FORBIDDEN_RETRY: Duration = Duration::from_secs(600);
pub(super) const POLL_INTERVAL: Duration = Duration::from_secs(5);
const MIN_RETRY: Duration = Duration::from_millis(500);
const MAX_RETRY: Duration = Duration::from_secs(30);

pub(super) struct Follower {
    pub source: Source,
    pub resource: Arc<Resource>,
    /// None: it must list.
    pub version: Option<String>,
    /// When the source last sent something that did not have to wait.
    pub heard: Time,
    pub blocked: Duration,
    /// Bounds the lists that run at once.
    pub lists: Arc<Semaphore>,
    pub messages: mpsc::Sender<Message>,
}

/// The source's version, after which the watch has delivered nothing.
struct FreshVersion {
    version: String,
    read: Instant,
}

impl Follower {
    pub async fn run(mut self) {
        let mut pause = MIN_RETRY;
        loop {
            let started = Instant::now();
            let Err(error) = self.follow().await;
            let longest = if error.code == Some(403) {
                MAX_FORBIDDEN_RETRY
            } else {
                MAX_RETRY
            };
            if matches!(error.code, Some(404 | 410)) {
                self.version = None;
            }
            let since = matches!(error.code, Some(408 | 410)).then_some(self.heard);
            self.send(String::new(), Step::Interrupted { since, error })
                .await;
            pause = if started.elapsed() > MAX_RETRY {
                MIN_RETRY
            } else {
                longest.min(pause * 2)
            };
            sleep(pause).await;
        }
    }

    async fn follow(&mut self) -> Result<std::convert::Infallible, SourceError> {
        if self.resource.is_polled {
            return self.poll().await;
        }
        let number = |version: &str| version.parse::<u64>().ok();
        let mut backlog_end = None;
        if let Some(version) = &self.version {
            let current =
                number(&self.resource.current_version(&self.source).await?).unwrap_or(u64::MAX);
            // After a restore of its etcd, the source would leave a watch from a later version open and silent.
            backlog_end =
                Some(current).filter(|current| number(version).is_none_or(|own| own <= *current));
        }
        if backlog_end.is_none() {
            self.version = None;
            self.version = Some(self.list().await?);
            backlog_end = Some(
                number(&self.resource.current_version(&self.source).await?).unwrap_or(u64::MAX),
            );
        }
        loop {
            let earliest_next = Instant::now() + MIN_RETRY;
            self.watch(&mut backlog_end).await?;
            sleep_until(earliest_next).await;
        }
    }

    async fn poll(&self) -> Result<std::convert::Infallible, SourceError> {
        loop {
            let mut keys = BTreeSet::new();
            if let Some(found) = self
                .source
                .find(&format!("/api/v1/namespaces/{}", self.resource.namespace))
                .await?
            {
                let (object, version) = self.resource.read_or_stub(found)?;
                keys.insert(object.key.clone());
                self.send(version, Step::Listed(object.into())).await;
            }
            self.send(String::new(), Step::ListEnded(keys)).await;
            self.send(String::new(), Step::CaughtUp).await;
            sleep(POLL_INTERVAL).await;
        }
    }

    async fn list(&self) -> Result<String, SourceError> {
        let (_turn, mut pages, mut keys) = (
            self.lists.acquire().await,
            Pages::default(),
            BTreeSet::new(),
        );
        while let Some(page) = self
            .resource
            .next_page(&self.source, &mut pages, Resource::read_or_stub)
            .await?
        {
            for (object, version) in page {
                keys.insert(object.key.clone());
                self.send(version, Step::Listed(object.into())).await;
            }
        }
        self.send(pages.version.clone(), Step::ListEnded(keys))
            .await;
        Ok(pages.version)
    }

    /// Returns when the source ends the watch.
    async fn watch(&mut self, backlog_end: &mut Option<u64>) -> Result<(), SourceError> {
        let stalled = |_| SourceError {
            code: Some(408),
            message: "the watch has stalled".to_owned(),
        };
        let opening = self.resource.watch(
            &self.source,
            self.version.as_deref().unwrap_or_default(),
            WATCH_S,
        );
        let mut events = Box::pin(timeout(REOPEN_TIMEOUT, opening).await.map_err(stalled)??);
        // kube-apiserver sends no bookmarks for Events, and compacts the version of the last one while the cluster is quiet.
        let mut renewal = Some(Instant::now() + Duration::from_secs(WATCH_S) - RENEWAL_LEAD);
        let mut fresh: Option<FreshVersion> = None;
        loop {
            let asked = Instant::now();
            let patience = match backlog_end {
                Some(_) => BACKLOG_PAUSE,
                None => STALL_TIMEOUT,
            };
            let next = tokio::select! {
                biased;
                next = timeout(patience, events.next()) => next,
                () = sleep_until(renewal.unwrap_or(asked)), if renewal.is_some() && backlog_end.is_none() => {
                    renewal = None;
                    fresh = self.fresh_version().await;
                    continue;
                }
            };
            self.blocked = if backlog_end.is_some() {
                Duration::ZERO
            } else {
                self.blocked.saturating_sub(asked.elapsed())
            };
            if self.blocked > MAX_BLOCKED {
                return Err(SourceError {
                    code: Some(408),
                    message: "the mirror cannot keep up".to_owned(),
                });
            }
            let (is_prompt, answered) = (self.blocked.is_zero(), Instant::now());
            let reached = match next {
                Err(_) if backlog_end.is_some() => u64::MAX,
                Err(elapsed) => return Err(stalled(elapsed)),
                Ok(None) => {
                    self.end_watch(fresh, is_prompt).await;
                    return Ok(());
                }
                Ok(Some(event)) => {
                    let event = event?;
                    fresh = None;
                    renewal = renewal.filter(|_| event["type"] != "BOOKMARK");
                    self.forward(event).await?
                }
            };
            self.blocked += answered.elapsed();
            if is_prompt {
                self.heard = now();
            }
            if backlog_end.take_if(|end| reached >= *end).is_some() {
                self.send(String::new(), Step::CaughtUp).await;
            }
        }
    }

    /// After a failure the next watch starts at the last item's version, which usually works too.
    async fn fresh_version(&self) -> Option<FreshVersion> {
        let asked = timeout(REOPEN_TIMEOUT, self.resource.current_version(&self.source));
        Some(FreshVersion {
            version: asked.await.ok()?.ok()?,
            read: Instant::now(),
        })
    }

    /// A watch that ends normally has covered the time up to its end.
    async fn end_watch(&mut self, fresh: Option<FreshVersion>, is_prompt: bool) {
        let Some(fresh) = fresh.filter(|it| is_prompt && it.read.elapsed() >= RENEWAL_SILENCE)
        else {
            return;
        };
        let number = |version: &str| version.parse::<u64>().ok();
        // A lower version is from a restored etcd, which the next watch must not hide.
        if number(&fresh.version) > self.version.as_deref().and_then(number) {
            self.send(fresh.version.clone(), Step::Bookmark).await;
            self.version = Some(fresh.version);
        }
        self.heard = now();
    }

    /// Returns the event's version, or 0 if that is no number.
    async fn forward(&mut self, mut event: serde_json::Value) -> Result<u64, SourceError> {
        let object = event.get_mut("object").map_or_default(std::mem::take);
        let version = text(&object["metadata"]["resourceVersion"]).to_owned();
        let step = match text(&event["type"]) {
            "ADDED" | "MODIFIED" => Step::Changed(self.resource.read_or_stub(object)?.0.into()),
            "DELETED" => Step::Deleted(self.resource.read_or_stub(object)?.0.into()),
            "BOOKMARK" => Step::Bookmark,
            _ => {
                let code = object["code"]
                    .as_u64()
                    .and_then(|code| code.try_into().ok());
                return Err(SourceError {
                    code,
                    message: format!("the watch failed: {}", text(&object["message"])),
                });
            }
        };
        self.send(version.clone(), step).await;
        Ok(self.version.insert(version).parse().unwrap_or(0))
    }

    async fn send(&self, version: String, step: Step) {
        let item = Item {
            resource: self.resource.clone(),
            arrival: now(),
            version,
            step,
        };
        // The recorder aborts this task when it drops the receiver.
        drop(self.messages.send(Message::Item(item)).await);
    }
}

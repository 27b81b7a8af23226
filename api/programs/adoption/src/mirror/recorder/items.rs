//! Hands the followers' items to the writer, each with what is known of its time.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use apiserver::registry::mirror::{CLOSED_GAPS, Gap, scope};
use eventstore::{Key, Object, Time};

use super::{MAX_DELAY_MS, Recorder, Session};
use crate::mirror::follower::POLL_INTERVAL;
use crate::mirror::message::{Item, Step};
use crate::mirror::writer::Seen;
use crate::source::{API_SERVICES, DEFINITIONS, Resource, SourceError, is_unreadable};

/// The unreadable objects that gaps name. Further ones have only their annotation.
const MAX_UNREADABLE: usize = 100;

impl Recorder {
    /// Writes what is due at `now`, or everything.
    pub(super) async fn release(
        &mut self,
        session: &mut Session,
        now: Option<Time>,
    ) -> Result<(), SourceError> {
        while let Some(item) = session.order.pop(now) {
            if session
                .followers
                .get(&item.resource.part())
                .is_some_and(|(own, _)| *own == *item.resource)
            {
                self.process(session, item).await?;
            }
        }
        self.origin
            .former_scope
            .take_if(|_| session.unlisted.is_empty() && !session.followers.is_empty());
        self.writer.flush().await
    }

    async fn process(
        &mut self,
        session: &mut Session,
        Item {
            resource,
            arrival,
            version,
            step,
        }: Item,
    ) -> Result<(), SourceError> {
        let part = resource.part();
        let was_suspended = self
            .position
            .alive
            .is_some_and(|it| arrival.since_ms(it) > MAX_DELAY_MS);
        let watched = Seen::Watched {
            arrival,
            since: (was_suspended || self.gaps.is_behind(&part)).then(|| self.since(&part)),
        };
        if matches!(&*resource.name, DEFINITIONS | API_SERVICES)
            && !matches!(step, Step::Bookmark | Step::Interrupted { .. })
        {
            session.signals.changed.notify_one();
        }
        if let Step::Changed(object) | Step::Listed(object) = &step {
            self.mark_unreadable(session, &object.key, is_unreadable(object));
        }
        match step {
            Step::Changed(object) => self.writer.put(&object, &version, watched).await?,
            Step::Deleted(object) => {
                self.mark_unreadable(session, &object.key, false);
                self.writer.remove(&object.key, &version, watched).await?;
            }
            Step::Bookmark => {}
            Step::ListEnded(keys) => {
                for key in self.remove_all_but(&resource, &keys).await? {
                    self.mark_unreadable(session, &key, false);
                }
                session.unlisted.remove(&part);
            }
            Step::Listed(object) => {
                let seen = self.listed(&resource, &object.key);
                let seen = if self.predates_recording(&object) {
                    Seen::Baseline
                } else {
                    seen
                };
                return self.writer.put(&object, &version, seen).await;
            }
            Step::CaughtUp => {
                self.gaps.caught_up(&part);
                return Ok(());
            }
            Step::Interrupted { since, error } => {
                if let Some(code @ (403 | 404)) = error.code {
                    session
                        .signals
                        .was_forbidden
                        .fetch_or(code == 403, Ordering::Relaxed);
                    session.signals.changed.notify_one();
                }
                self.gaps
                    .interrupt(&part, self.gap_start(since), &error.message, 1);
                return Ok(());
            }
        }
        self.position
            .versions
            .insert(part, (Resource::clone(&resource), version));
        Ok(())
    }

    /// Opens or ends the gap of one object.
    pub(super) fn mark_unreadable(
        &mut self,
        session: &mut Session,
        key: &Key,
        is_unreadable: bool,
    ) {
        let part = scope::part(key);
        if !is_unreadable && session.unreadable.remove(&part) {
            self.gaps.end_with_loss(&part);
        } else if is_unreadable && session.unreadable.len() < MAX_UNREADABLE {
            self.gaps.give_up(
                &part,
                self.gap_start(None),
                "an object is too large or too deeply nested to be stored",
            );
            session.unreadable.insert(part);
        }
    }

    /// For an object of an API that was down at the first start.
    fn predates_recording(&self, object: &Object) -> bool {
        let view = self.registry.view();
        let began = || Gap::stored(&view, CLOSED_GAPS).next()?.1.to;
        view.get(&object.key).is_none()
            && began().is_some_and(|(time, _)| object.stamps.created.s() < time.s())
    }

    /// When a part was last known to be up to date.
    fn since(&self, part: &str) -> Time {
        self.gaps.start_of(part).unwrap_or(self.gap_start(None).0)
    }

    /// Notes that a part is being listed. A new one that is still empty has lost nothing.
    fn listed(&mut self, resource: &Resource, key: &Key) -> Seen {
        let (view, part) = (self.registry.view(), resource.part());
        let was_followed = self.position.versions.remove(&part).is_some();
        let was_left_out = self
            .origin
            .former_scope
            .as_ref()
            .is_some_and(|it| it.lacks(key));
        if view.count(CLOSED_GAPS) == 0 || (was_left_out && view.get(key).is_none()) {
            return Seen::Baseline;
        }
        if !resource.is_polled && (was_followed || view.last_change(&resource.name) > 0) {
            self.gaps.lost_changes(&part);
        }
        let slack_ms = if resource.is_polled {
            POLL_INTERVAL.as_millis() as i64
        } else {
            0
        };
        Seen::Listed {
            since: if was_left_out {
                Time::default()
            } else {
                self.since(&part).plus_ms(-slack_ms)
            },
        }
    }

    /// Returns the removed objects.
    pub(super) async fn remove_all_but(
        &mut self,
        resource: &Resource,
        keys: &BTreeSet<Key>,
    ) -> Result<Vec<Key>, SourceError> {
        self.writer.flush().await?;
        self.listed(resource, &resource.key());
        let (view, part) = (self.registry.view(), resource.part());
        let is_gone = |key: &Key| {
            !keys.contains(key) && scope::overlaps(&part, key) && !self.origin.scope.lacks(key)
        };
        let gone = Vec::from_iter(
            view.list(&resource.name, None)
                .map(|it| it.key.clone())
                .filter(is_gone),
        );
        for key in &gone {
            let seen = self.listed(resource, key);
            self.writer.remove(key, "", seen).await?;
        }
        self.writer.flush().await.map(|()| gone)
    }
}

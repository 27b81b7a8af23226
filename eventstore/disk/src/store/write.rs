//! Writes a group of entries as one batch: events, versions, current revisions, key changes, outcomes, sessions and the position.

use crate::StoreError;
use crate::history::current::PendingIndex;
use crate::history::database::History;
use crate::history::key_sets;
use crate::history::layout;
use crate::history::published::Published;
use crate::history::record::{
    Meta, ResourceStats, seal_coded, seal_event, seal_key_change, seal_object, seal_tombstone,
};
use crate::store::publish::Replaced;
use bytes::Bytes;
use eventstore::{Applied, Event, EventKind, Position, Text, View};
use seams::{Batch, Range, Synced};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::atomic::Ordering;

/// The state that only the writer uses.
pub(crate) struct Writer {
    pub history: History,
    pub meta: Meta,
    pub stats: BTreeMap<Text, ResourceStats>,
    pub pending_index: PendingIndex,
    /// The key and last sequence number of the oldest outcome records that were read ahead, for deleting them when they expire.
    pub outcomes: VecDeque<(Bytes, u64)>,
    /// The view that readers had before the last group.
    pub replaced: Option<Replaced>,
    /// See `StoreConfig::key_set_threshold`.
    pub key_set_threshold: u64,
    /// The failure that made the store read-only.
    pub broken: Option<String>,
}

impl Writer {
    pub fn check_writable(&self) -> Result<(), StoreError> {
        match &self.broken {
            None => Ok(()),
            Some(why) => Err(StoreError::Broken(why.clone())),
        }
    }

    /// Marks the writer as broken until `write` succeeds. Memory is ahead of the disk in between, so an interruption must leave
    /// the store read-only.
    pub fn begin(&mut self) {
        self.broken = Some("the write was interrupted".to_owned());
    }

    pub fn write(
        &mut self,
        applied: &[Applied],
        view: &View,
        metadata: &[u8],
    ) -> Result<(), StoreError> {
        let batch = self.batch(applied, view, metadata);
        if let Err(error) = self.history.disk.write(batch, Synced::No) {
            self.broken = Some(error.to_string());
            return Err(error.into());
        }
        self.broken = None;
        Ok(())
    }

    /// Completes the current-revision index, so that the next start need not read recent events.
    pub fn write_index(&mut self) -> Result<(), StoreError> {
        self.check_writable()?;
        // A store that has applied nothing has no metadata record, so any other record would make it look corrupt.
        if self.meta.position == Position::default() {
            return Ok(());
        }
        let mut batch = Batch::new();
        self.pending_index
            .write_index(&mut batch, self.meta.revision);
        if let Err(error) = self.history.disk.write(batch, Synced::No) {
            self.broken = Some(error.to_string());
            return Err(error.into());
        }
        Ok(())
    }

    pub fn published(&self, view: View) -> Published {
        let renewals_horizon = view.retention.renewals_horizon();
        self.history
            .renewals_horizon
            .store(renewals_horizon, Ordering::SeqCst);
        Published {
            view,
            history: self.history.clone(),
            events: self.meta.events,
            raft: Bytes::copy_from_slice(&self.meta.raft),
        }
    }

    fn batch(&mut self, applied: &[Applied], view: &View, metadata: &[u8]) -> Batch {
        let mut batch = Batch::new();
        let mut resources = BTreeSet::new();
        let mut sessions = BTreeSet::new();
        let (mut retention, mut settings) = (false, false);
        for applied in applied {
            for (event, encoded) in &applied.events {
                retention |= moves_retention(&event.envelope.happened);
                settings |= changes_settings(&event.envelope.happened);
                if matches!(event.envelope.happened, EventKind::Restored { .. }) {
                    sessions.clear();
                    let Range { from, to } = layout::all_sessions();
                    batch.delete_range(from, to.unwrap_or_default());
                }
                let key = layout::event(event.revision());
                let value = seal_event(&key, event.digest, encoded);
                batch.put(key, value);
                self.put_changes(&mut batch, event, &mut resources);
                sessions.extend(session_of(&event.envelope.happened));
            }
            self.put_outcomes(&mut batch, applied);
            self.meta.events += applied.events.len() as u64;
        }
        self.pending_index
            .write_due(&mut batch, view.retention.horizon());
        for resource in resources {
            self.put_stats(&mut batch, view, resource);
        }
        for (node, session) in sessions
            .into_iter()
            .filter_map(|node| Some((node, view.session(node)?)))
        {
            let key = layout::session(node);
            let value = seal_coded(&key, session);
            batch.put(key, value);
        }
        if retention {
            let value = seal_coded(layout::RETENTION, &*view.retention);
            batch.put(layout::RETENTION, value);
        }
        if settings {
            put_settings(&mut batch, view);
        }
        self.put_meta(&mut batch, view, metadata);
        batch
    }

    fn put_changes<'a>(
        &mut self,
        batch: &mut Batch,
        event: &'a Event,
        resources: &mut BTreeSet<&'a Text>,
    ) {
        for folded in &event.objects {
            let resource = &folded.key.resource;
            resources.insert(resource);
            let version = layout::version(&folded.key, folded.revision);
            match &folded.after {
                Some(object) => {
                    let value = seal_object(&version, object);
                    batch.put(version, value);
                }
                None => {
                    let value = seal_tombstone(&version);
                    batch.put(version, value);
                }
            }
            let exists = folded.after.is_some();
            let before = folded.before.as_ref().map(|object| object.revision());
            self.pending_index
                .changed(&folded.key, folded.revision, exists, before);
            if folded.before.is_none() || folded.after.is_none() {
                let key = layout::key_change(resource, folded.revision);
                let value = seal_key_change(
                    &key,
                    &folded.key.namespace,
                    &folded.key.name,
                    folded.after.is_some(),
                );
                batch.put(key, value);
                self.stats.entry(resource.clone()).or_default().key_changes += 1;
            }
        }
    }

    /// Writes one record per entry. A record per proposal would cost a put and later a delete each, as much as the event itself.
    fn put_outcomes(&mut self, batch: &mut Batch, applied: &Applied) {
        if let Some(first) = applied.retained.first() {
            let key = layout::outcomes(first.sequence);
            let value = seal_coded(&key, &applied.retained);
            batch.put(key, value);
        }
        let Some(expired) = applied.expired.last() else {
            return;
        };
        self.meta.expired_up_to = expired.index;
        self.meta.outcomes_from = expired.sequence + 1;
        let is_expired = |(_, last): &mut (Bytes, u64)| *last <= expired.sequence;
        while let Some((key, _)) = self.outcomes.pop_front_if(is_expired) {
            batch.delete(key);
        }
    }

    fn put_stats(&mut self, batch: &mut Batch, view: &View, resource: &Text) {
        let stats = self.stats.entry(resource.clone()).or_default();
        stats.last_change = view.last_change(resource);
        if key_sets::due(stats, view.count(resource), self.key_set_threshold) {
            key_sets::write(batch, view, resource);
            stats.key_changes = 0;
        }
        let key = layout::resource(resource);
        let value = seal_coded(&key, stats);
        batch.put(key, value);
    }

    pub fn put_meta(&mut self, batch: &mut Batch, view: &View, metadata: &[u8]) {
        let meta = &mut self.meta;
        (meta.position, meta.clock, meta.cluster) = (view.position, view.clock, view.cluster);
        (meta.level, meta.revision, meta.digest, meta.round) =
            (view.level, view.revision, view.digest, view.round);
        meta.horizon = view.retention.horizon();
        meta.raft.clear();
        meta.raft.extend_from_slice(metadata);
        batch.put(layout::META, seal_coded(layout::META, &*meta));
    }
}

/// The node whose session an event opens or ends.
fn session_of(happened: &EventKind) -> Option<&Text> {
    match happened {
        EventKind::SessionOpened { node, .. } | EventKind::SessionLost { node, .. } => Some(node),
        EventKind::Bootstrapped { .. }
        | EventKind::Objects(_)
        | EventKind::Round(_)
        | EventKind::DigestedRound(..)
        | EventKind::VersionRaised { .. }
        | EventKind::Pruned(_)
        | EventKind::Held { .. }
        | EventKind::Released { .. }
        | EventKind::Restored { .. }
        | EventKind::RetentionSet(_)
        | EventKind::RenewalsExpired { .. }
        | EventKind::ClockStepped { .. } => None,
    }
}

fn moves_retention(happened: &EventKind) -> bool {
    matches!(
        happened,
        EventKind::Pruned(_) | EventKind::Held { .. } | EventKind::Released { .. }
    )
}

fn changes_settings(happened: &EventKind) -> bool {
    matches!(
        happened,
        EventKind::RetentionSet(_)
            | EventKind::RenewalsExpired { .. }
            | EventKind::ClockStepped { .. }
    )
}

/// Writes the settings with the horizon of renewals.
pub(crate) fn put_settings(batch: &mut Batch, view: &View) {
    let stored = (&*view.settings, view.retention.renewals_horizon());
    batch.put(layout::SETTINGS, seal_coded(layout::SETTINGS, &stored));
}

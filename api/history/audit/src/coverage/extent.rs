//! The span of history itself: where it begins, and the periods that recoveries have lost.

use apiserver::coverage::Recording;
use apiserver::registry::mirror::{CLOSED_GAPS, Gap, OPEN_GAPS, Origin};
use apiserver::registry::read_at::Moment;
use eventstore::{Envelope, EventKind, Hidden, Intent, Key, Time, View};
use eventstore_disk::{ReadError, Store};
use protocol::{Unseen, UnseenReason};
use replica::membership::stored;
use seams::Order;

use super::Question;

/// Of the record of the recoveries, and of a mirror's scope. Earlier periods are outside.
const MAX_VERSIONS: usize = 1_000;
/// An import writes its `restored` event after the bootstrap, and perhaps after a step of the clock.
const FIRST_EVENTS: usize = 3;

pub(super) struct Extent {
    /// None for a cluster that was created empty, and has pruned nothing.
    pub start: Option<Start>,
    /// Those that overlap the question. Each reaches from a backup's last event to the recovery.
    pub lost: Vec<(Time, Time)>,
    /// Also for a fork of a mirror, as `--backup` makes one.
    pub mirror: Option<Recording>,
}

pub(super) struct Start {
    pub time: Time,
    pub outside: Unseen,
}

impl Extent {
    pub fn of(store: &Store, view: &View, question: &Question) -> Result<Self, ReadError> {
        let mirror = match Recording::of(view) {
            Some(recording) => Some(recording),
            None => mirror_before_fork(store)?,
        };

        let mut starts = Vec::new();
        for objects in &question.objects {
            starts.extend(horizon(store, view, &objects.resource));
            if let Some(mirror) = &mirror {
                starts.push(mirror_start(store, mirror, objects, question.to)?);
            }
        }
        if view.retention.horizon() == 0 {
            starts.extend(import(store, view)?);
        }

        let mut lost = lost_periods(store, question.from)?;
        lost.retain(|(from, _)| *from < question.to);
        Ok(Self {
            start: starts.into_iter().max_by_key(|start| start.time),
            lost,
            mirror,
        })
    }
}

impl Start {
    fn new(time: Time, reason: UnseenReason, what: String) -> Self {
        let outside = Unseen { reason, what };
        Self { time, outside }
    }
}

/// The time of the event at a revision, or of the next one that can be read, or else the log's last.
pub(crate) fn time_of(store: &Store, revision: u64) -> Time {
    // The event of a base that was loaded from a backup cannot be read.
    let mut events = [revision, revision.saturating_add(1)]
        .into_iter()
        .filter_map(|revision| store.recorded_at(revision.max(1)).ok().flatten());
    let event = events.next();
    event.map_or_else(|| store.view().time(), |event| event.envelope.time)
}

fn horizon(store: &Store, view: &View, resource: &str) -> Option<Start> {
    let horizon = view.retention.horizon_of(resource);
    if horizon == 0 {
        return None;
    }
    let time = time_of(store, horizon);
    let mut what = format!("history before revision {horizon} ({})", time.milli());
    if horizon > view.retention.horizon() {
        what = format!("the contents of {resource} in {what}");
    }
    Some(Start::new(time, UnseenReason::Pruned, what))
}

fn import(store: &Store, view: &View) -> Result<Option<Start>, ReadError> {
    let first = store.recorded(1..=view.revision, FIRST_EVENTS)?;
    let mut first = first.iter().map(|event| &event.envelope);
    let Some(restored) = first.find(|it| matches!(it.happened, EventKind::Restored { .. })) else {
        return Ok(None);
    };
    let what = format!("the time before the import at {}", restored.time.milli());
    Ok(Some(Start::new(restored.time, UnseenReason::Outside, what)))
}

/// When the mirror had listed these objects for the first time. Until it has, nothing up to `end` is covered.
fn mirror_start(
    store: &Store,
    mirror: &Recording,
    objects: &Key,
    end: Time,
) -> Result<Start, ReadError> {
    let Some((mut time, _)) = mirror.gaps.first().and_then(|gap| gap.to) else {
        let what = "the time before its first lists have ended".to_owned();
        return Ok(Start::new(end.plus_ms(1), UnseenReason::Scope, what));
    };

    // A resource that was slow to be listed has a gap of its own from the first revision.
    for gap in &mirror.gaps {
        if let Some((to, _)) = gap.to.filter(|_| gap.from.1 <= 1 && gap.overlaps(objects)) {
            time = time.max(to);
        }
    }
    if let Some(widened) = last_widening(store, &mirror.origin, objects)? {
        time = time.max(widened);
    }
    let what = format!("the time before its start at {}", time.milli());
    Ok(Start::new(time, UnseenReason::Scope, what))
}

/// The last time at which the scope lacked some of these objects that it has now.
fn last_widening(store: &Store, now: &Origin, objects: &Key) -> Result<Option<Time>, ReadError> {
    let missing_now = now.scope.missing(objects);
    let versions = store.history(&Origin::key(), None, MAX_VERSIONS)?;
    for version in &versions {
        let before = version.before.as_ref();
        let Some(before) = before.and_then(|it| stored::spec::<Origin>(it)) else {
            continue;
        };
        let scopes = before.former_scope.iter().chain([&before.scope]);
        let mut missing = scopes.flat_map(|scope| scope.missing(objects));
        if missing.any(|part| !missing_now.contains(&part)) {
            return Ok(Some(version.event.envelope.time));
        }
    }

    let oldest = versions.last().filter(|_| versions.len() == MAX_VERSIONS);
    Ok(oldest.map(|version| version.event.envelope.time))
}

/// A fork removes a mirror's hidden objects, so they are read as of the revision before it.
fn mirror_before_fork(store: &Store) -> Result<Option<Recording>, ReadError> {
    let removal = store.history(&Origin::key(), None, 1)?.pop();
    let Some(removal) = removal else {
        return Ok(None);
    };
    let origin = removal.before.as_ref().and_then(|it| stored::spec(it));

    let end = first_revision_of_request(store, &removal.event.envelope) - 1;
    let mut gaps = Vec::new();
    for resource in [CLOSED_GAPS, OPEN_GAPS] {
        // Without the gaps, no period counts as covered.
        let stored = Moment::at(store, end).and_then(|then| then.list(resource, None));
        let stored = stored.unwrap_or_default();
        gaps.extend(stored.iter().filter_map(|it| stored::spec::<Gap>(it)));
    }
    Ok(origin.map(|origin| Recording { origin, gaps }))
}

/// Each recovery writes the cluster's lineage, and each fork the record of its source.
fn lost_periods(store: &Store, since: Option<Time>) -> Result<Vec<(Time, Time)>, ReadError> {
    let mut lost = Vec::new();
    for key in [
        Key::new(Hidden::Lineage.name(), "", "cluster"),
        Key::new(Hidden::Fork.name(), "", "source"),
    ] {
        for version in store.history(&key, None, MAX_VERSIONS)? {
            let event = &version.event.envelope;
            let is_restore = matches!(event.intent, Intent::Restore { .. });
            if !is_restore || version.after.is_none() || Some(event.time) < since {
                continue;
            }

            let first = first_revision_of_request(store, event);
            let earlier = store.horizon().max(1)..=first - 1;
            let before = store.scan_events(None, earlier, Order::Descending, 1);
            if let Some(last) = before.ok().and_then(|it| it.events.into_iter().next()) {
                lost.push((last.envelope.time, time_of(store, first)));
            }
        }
    }
    Ok(lost)
}

/// The events of a recovery or a fork follow each other and share one id, so a binary search finds the first.
fn first_revision_of_request(store: &Store, event: &Envelope) -> u64 {
    let (mut low, mut high) = (store.horizon().max(1), event.first);
    while low < high {
        let middle = low + (high - low) / 2;
        let found = store.recorded_at(middle).ok().flatten();
        if found.is_some_and(|it| it.envelope.id.uuid == event.id.uuid) {
            high = middle;
        } else {
            low = middle + 1;
        }
    }
    high
}

//! What else was going on in a namespace, for an answer without a cause: no rule sees every dependency.

use std::cmp::Reverse;
use std::ops::RangeInclusive;
use std::sync::Arc;

use eventstore::{Intent, Key};
use past::Version;
use past::operation::HelmRecord;
use protocol::{PathStep, UnseenReason};

use crate::candidates::{self, Candidate};
use crate::graph::selectors;
use crate::object::Decoded;
use crate::reader::Reader;
use crate::resources::{ENDPOINTS, PODS, REPLICA_SETS, has_pod_spec};
use crate::scene::Scene;
use crate::walk::Hop;
use crate::{case, health, survey};

const MAX_FAULTS: usize = 8;
const MAX_EXAMINED: usize = 32;
/// Some of them may be among the suspects.
const MAX_CHANGES: usize = 8;
const BATCH_BYTES: usize = 16 << 10;
const MAX_EVENTS: usize = 2_000;
const BEFORE_MS: i64 = 15 * 60_000;
/// A mirror's source has controllers that count as users.
const BOOKKEEPING: [&str; 7] = [
    "apps/controllerrevisions",
    "discovery.k8s.io/endpointslices",
    "events",
    eventstore::LEASES,
    ENDPOINTS,
    PODS,
    REPLICA_SETS,
];

/// An object's workload and the Services and budgets of that, whose faults only repeat its own.
pub fn own_keys(scene: Scene, object: &Decoded) -> Vec<Key> {
    let top = scene.top(object);
    let reader = Reader::new(scene.reader.records);
    let quiet = scene.read_by(&reader);
    let selectors = has_pod_spec(top.resource()).then(|| selectors::selectors(quiet, &top));
    let selectors = selectors.into_iter().flatten().map(|edge| edge.to);
    selectors.chain([top.key().clone()]).collect()
}

/// The worst first. `is_shown` tells the objects that the answer has already.
pub fn faults(scene: Scene, namespace: &str, is_shown: &dyn Fn(&Key) -> bool) -> Vec<PathStep> {
    let reader = Reader::new(scene.reader.records);
    let quiet = scene.read_by(&reader);
    let subjects = survey::subjects(quiet, namespace).filter(|it| !is_shown(it.key()));
    let failing =
        subjects.filter(|it| health::reported(quiet, it).is_some() && !health::is_idle(quiet, it));
    let mut hops = Vec::from_iter(
        failing
            .take(MAX_EXAMINED)
            .map(|it| Hop::of(quiet, it.key())),
    );
    hops.sort_by_key(|it| Reverse((it.state.severity(), it.onset.revision(quiet))));
    if hops.len() > MAX_FAULTS {
        scene
            .reader
            .miss(&UnseenReason::Limit, "more faults in the namespace");
    }
    hops.iter().take(MAX_FAULTS).map(case::step).collect()
}

/// The revision after which a change counts as near to a hop's onset.
pub fn start(scene: Scene, hop: &Hop) -> u64 {
    let time = hop.onset.time(scene).plus_ms(-BEFORE_MS);
    scene.reader.records.revision_at(time)
}

/// Users' last changes up to a hop's onset, newest first. `is_shown` tells the events that the answer has already.
pub fn changes(scene: Scene, hop: &Hop, is_shown: &dyn Fn(u64) -> bool) -> Vec<Candidate> {
    let range = start(scene, hop) + 1..=hop.onset.revision(scene);
    let mut found = Vec::new();
    let mut count = 0;
    let is_complete = scan_edits(scene, range, MAX_EVENTS, &mut |edits| {
        let mut own = edits
            .into_iter()
            .filter(|it| it.record.key.namespace == hop.key.namespace && !is_shown(it.event.last));
        if let Some(change) = own.find_map(|it| candidates::unrelated(scene, it)) {
            // The text leaves out Helm's records, so they take no room.
            count += usize::from(HelmRecord::of(change.key()).is_none());
            found.push(change);
        }
        count < MAX_CHANGES
    });

    if !is_complete {
        let what = "earlier changes in the namespace";
        scene.reader.miss(&UnseenReason::Limit, what);
    }
    found
}

/// Shows `visit` the edits that the caller sees of each user's event, newest first, until it returns false. False if it reached `max_events`.
pub fn scan_edits(
    scene: Scene,
    range: RangeInclusive<u64>,
    max_events: usize,
    visit: &mut dyn FnMut(Vec<Version>) -> bool,
) -> bool {
    let reader = scene.reader;
    let pods = Key::new(PODS, "", "");
    let (from, mut to) = range.into_inner();
    let from = from.max(reader.past.horizon(PODS));
    let mut count = 0;
    while from <= to && reader.has_time() {
        if count >= max_events {
            return false;
        }
        let batch = reader.retained(&pods, reader.past.newest_events(from..=to, BATCH_BYTES));
        let Some(batch) = batch.filter(|it| !it.is_empty()) else {
            break;
        };

        count += batch.len();
        for event in batch.into_iter().map(Arc::new) {
            to = event.first - 1;
            if !event.actor.is_user() || event.intent == Intent::Status {
                continue;
            }

            let records = event.happened.changes().iter().filter(|it| {
                let is_object = !it.key.hidden() && !BOOKKEEPING.contains(&&*it.key.resource);
                is_object && reader.may_see(&it.key, it.revision)
            });
            let versions = records.map(|record| Version {
                event: event.clone(),
                record: record.clone(),
            });
            if !visit(
                versions
                    .filter(|it| it.is_edit() && !it.is_baseline())
                    .collect(),
            ) {
                return true;
            }
        }
    }
    true
}

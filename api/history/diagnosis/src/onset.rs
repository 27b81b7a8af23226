//! When a fault began, and what had worked before it.

use std::sync::Arc;

use eventstore::{Envelope, Intent, Key, Time};
use past::Version;
use protocol::{Health, Point};
use types::json::text;

use crate::before_recording;
use crate::graph::{self, Relation};
use crate::health::pods::{self, RECOVERY_MS};
use crate::health::{self, Defect, Fault, Source, defects};
use crate::object::Decoded;
use crate::resources::{JOBS, PODS, has_pod_spec};
use crate::scene::Scene;
use crate::status;

/// A container without a probe is ready until it crashes. Its first run has worked if it lasted this long.
const FIRST_RUN_MS: i64 = 10_000;
/// A later run that ends otherwise than by a crash has worked if it lasted this long.
const SETTLED_MS: i64 = 60_000;
/// A change that has worked is a suspect only for this long.
pub const RECENT_MS: i64 = 3_600_000;
/// Of the versions of one object: about a day of a crash loop.
const MAX_BYTES: usize = 4 << 20;
/// The earlier states in which a defect is looked for.
const MAX_STATES: usize = 32;

#[derive(Clone, Default)]
pub struct Onset {
    /// The first event with the fault, as far as the search went.
    pub first: Option<Arc<Envelope>>,
    /// The start of the present symptom, if the fault began with another.
    pub changed: Option<Arc<Envelope>>,
    /// The search ended at a bound or at the horizon.
    pub or_earlier: bool,
    /// The last revision without the fault. None if the object has never worked, or if that is not known.
    pub good: Option<u64>,
    /// The changes up to this revision have worked: a pod was created then, and ran.
    pub tested: Option<u64>,
    /// `first` is the listing with which a mirror or an import began.
    pub predates_recording: bool,
    /// A better time than that of `first`, from the objects themselves.
    pub dated: Option<Time>,
}

impl Onset {
    pub fn revision(&self, scene: Scene) -> u64 {
        self.first.as_ref().map_or(scene.at, |it| it.last)
    }

    pub fn time(&self, scene: Scene) -> Time {
        self.first.as_ref().map_or(scene.time, |it| it.time)
    }

    pub fn has_never_worked(&self) -> bool {
        self.first.is_some() && !self.or_earlier && self.good.is_none() && self.tested.is_none()
    }

    /// The start of the present symptom.
    pub fn point(&self) -> Option<Point> {
        let changed = self.changed.as_ref().map(|it| Point::of(it));
        changed.or_else(|| self.first_point())
    }

    /// The start of the fault.
    pub fn first_point(&self) -> Option<Point> {
        let mut point = Point::of(self.first.as_ref()?);
        point.source_time = self.dated.map(before_recording::at).or(point.source_time);
        Some(point)
    }

    pub fn at(event: Arc<Envelope>) -> Self {
        let before = Some(event.first - 1);
        Self {
            first: Some(event),
            good: before,
            tested: before,
            ..Self::default()
        }
    }

    pub fn of(scene: Scene, object: &Decoded, fault: &Fault) -> Self {
        let mut onset = Self::recorded(scene, object, fault);
        let first = onset.first.as_ref();
        if first.is_some_and(|it| it.intent == Intent::Listed { is_first: true }) {
            onset.predates_recording = true;
            onset.or_earlier = true;
            onset.dated = before_recording::since(object, fault);
        }
        onset
    }

    fn recorded(scene: Scene, object: &Decoded, fault: &Fault) -> Self {
        match &fault.source {
            Source::Deletion => scene
                .reader
                .deletion(object.key(), scene.at)
                .map_or_default(|it| Self::at(it.event)),
            Source::Defect(Defect {
                since: Some(time), ..
            }) => of_time(scene, *time),
            Source::Defect(defect) => of_defect(scene, object, defect),
            Source::Status if has_pod_spec(object.resource()) => of_pods(scene, object, fault),
            Source::Status => {
                health::reporter(scene, object).map_or_default(|it| of_status(scene, &it))
            }
        }
    }
}

/// No event brought it about, so the last one before that time stands for it.
fn of_time(scene: Scene, time: Time) -> Onset {
    let records = scene.reader.records;
    let revision = records.revision_at(time).clamp(1, scene.at);
    let first = scene.reader.past.event(revision).ok().flatten();
    Onset {
        first,
        good: Some(revision),
        tested: Some(revision),
        dated: Some(time),
        ..Onset::default()
    }
}

/// Back to the object's creation.
pub fn versions<'a>(
    scene: Scene<'a>,
    key: &'a Key,
) -> impl Iterator<Item = (Version, Decoded)> + 'a {
    let (mut bytes, mut is_done) = (0, false);
    scene
        .reader
        .changes(key, 0, scene.at)
        .map_while(move |version| {
            let object =
                (!is_done && bytes < MAX_BYTES).then(|| scene.reader.after(&version))??;
            (bytes, is_done) = (
                bytes + object.stored.bytes.len(),
                version.record.before == 0,
            );
            Some((version, object))
        })
}

fn of_pods(scene: Scene, object: &Decoded, fault: &Fault) -> Onset {
    let mut onset = if pods::is_batch(object) {
        Onset::default()
    } else {
        of_status(scene, object)
    };
    if onset.first.is_none()
        && let Some(failing) = fault.pod.clone().or_else(|| scene.creators(object).pop())
    {
        let own = of_status(scene, &failing);
        onset = Onset {
            good: own.good.or(onset.good),
            tested: own.tested.or(onset.tested),
            ..own
        };
    }
    let top = scene.top(object);
    if onset.tested.is_none() && pods::is_batch(&top) {
        onset.tested = Time::parse(text(&top["status"]["lastSuccessfulTime"]))
            .map(|it| scene.reader.records.revision_at(it));
        onset.good = onset.tested;
    } else if top.resource() == JOBS {
        // A Job's pod that has run has not yet worked.
        let creation = scene.reader.creation(&top, scene.at);
        onset.tested = creation.map(|it| it.event.first - 1).or(onset.tested);
    } else if onset.tested.is_none() && top.key() != object.key() {
        let of_owner = of_status(scene.earlier(onset.revision(scene)), &top);
        (onset.good, onset.tested) = (of_owner.good, of_owner.tested);
    }
    onset
}

fn of_status(scene: Scene, object: &Decoded) -> Onset {
    let mut onset = Onset {
        or_earlier: true,
        ..Onset::default()
    };
    let mut end = (scene.at, scene.time);
    let present = status::symptom(object.resource(), object);
    let mut oldest_alike = None;
    for (Version { event, record }, version) in versions(scene, object.key()) {
        let then = scene.earlier(event.last);
        let symptom = status::symptom(object.resource(), &version);
        let is_bad = symptom.is_some();
        if let Some((present, symptom)) = present.as_ref().zip(symptom.as_ref())
            && onset.good.is_none()
            && onset.changed.is_none()
        {
            if is_same_state(present, symptom) {
                oldest_alike = Some(event.clone());
            } else {
                onset.changed = oldest_alike.take();
            }
        }

        // Between two failing templates, a rollout has a moment without an unavailable pod.
        let is_bad = is_bad || (onset.first.is_some() && is_between_templates(&version));
        let mut ready = if is_bad || !has_pod_spec(object.resource()) {
            Vec::new()
        } else {
            then.pods(&version)
        };
        ready.retain(|pod| status::symptom(PODS, pod).is_none());
        if is_bad || ready.iter().any(|pod| is_between_crashes(scene, pod, end)) {
            if onset.good.is_some() {
                break;
            }
            if is_bad {
                end = (event.last, event.time);
            }
            (onset.or_earlier, onset.first) = (record.before > 0, Some(event));
            continue;
        }
        // A workload's status lags behind its pods.
        if ready.is_empty()
            && status::number(&version["status"]["availableReplicas"]) > 0
            && scene.reader.may_see(&version.sibling(PODS, ""), event.last)
            && has_pod_spec(object.resource())
        {
            continue;
        }
        onset.or_earlier = false;
        onset.good.get_or_insert(event.last);
        if !has_pod_spec(object.resource()) {
            // A status follows its cause with a delay, so all of the last healthy period is in doubt.
            onset.tested = Some(if record.before == 0 {
                event.first - 1
            } else {
                event.last
            });
            if onset.time(scene).since_ms(event.time) > RECENT_MS {
                break;
            }
        } else if let Some(pod) = ready.last() {
            onset.good = Some(event.last);
            let by_time = || scene.reader.records.revision_at(pod.stored.stamps.created);
            onset.tested = Some(
                scene
                    .reader
                    .creation(pod, event.last)
                    .map_or_else(by_time, |it| it.event.last),
            );
            break;
        }
    }
    onset
}

/// An object that is down stays so whatever its numbers. Each count of a degraded one is a state of its own.
fn is_same_state(one: &status::Symptom, other: &status::Symptom) -> bool {
    one == other || (one.0 == Health::Down && other.0 == Health::Down)
}

fn is_between_templates(object: &Decoded) -> bool {
    let count = |field: &str| status::number(&object["status"][field]);
    object.resource() == crate::resources::DEPLOYMENTS
        && object["spec"]["paused"] != true
        && count("updatedReplicas") < count("replicas")
}

/// Whether a ready pod's run was too short to count. `end` is the next moment with a symptom, or the present.
fn is_between_crashes(scene: Scene, pod: &Decoded, (end, time): (u64, Time)) -> bool {
    let restarts = pods::restarts(pod);
    let needed_ms = if restarts > 0 {
        RECOVERY_MS
    } else {
        FIRST_RUN_MS
    };
    let ran_ms = pods::started(pod).map_or(i64::MAX, |start| time.since_ms(start));
    if ran_ms >= needed_ms {
        return false;
    }
    let versions = scene
        .reader
        .changes(pod.key(), pod.stored.revision(), end)
        .filter(|it| it.record.uid == pod.stored.uid());
    let last = versions
        .filter(Version::is_alive)
        .find_map(|it| scene.reader.after(&it))
        .unwrap_or_else(|| pod.clone());
    let has_exited = pods::restarts(&last) > restarts
        || types::json::items(&last["status"]["containerStatuses"])
            .iter()
            .any(|it| it["state"]["running"].is_null());
    // A short run after a restart proves nothing, and neither does one that still lasts.
    has_exited || (restarts > 0 && (end == scene.at || ran_ms < SETTLED_MS))
}

/// Looks for the defect just before each edit of the objects concerned, newest first.
fn of_defect(scene: Scene, object: &Decoded, defect: &Defect) -> Onset {
    let mut keys = vec![object.key().clone()];
    keys.extend(defect.target.clone());
    let before = scene.earlier(
        scene
            .reader
            .records
            .revision_at(scene.time.plus_ms(-RECENT_MS))
            .max(
                scene
                    .reader
                    .creation(object, scene.at)
                    .map_or(0, |it| it.event.last),
            ),
    );
    for scene in [scene, before] {
        let mut holders = vec![object.clone()];
        holders.extend(defect.target.as_ref().and_then(|it| scene.get(it)));
        for relation in [Relation::ServedBy, Relation::Selects] {
            let next = holders
                .iter()
                .flat_map(|it| graph::needs(scene, it, defect.stage.alone()))
                .filter(|it| it.relation == relation);
            holders.extend(Vec::from_iter(next.filter_map(|it| {
                keys.push(it.to.clone());
                scene.get(&it.to)
            })));
        }
        keys.extend(
            holders
                .iter()
                .filter_map(|it| Some(health::reporter(scene, it)?.key().clone())),
        );
        if defect.is_doubtful {
            keys.extend(
                holders
                    .iter()
                    .flat_map(|it| graph::edges(scene, it, defect.stage.alone()))
                    .map(|it| it.to),
            );
        }
    }
    keys.sort();
    keys.dedup();
    let edits = |key| {
        scene
            .reader
            .changes(key, 0, scene.at)
            .filter(|it| it.event.intent != Intent::Status)
            .take(MAX_STATES)
    };
    let events = std::collections::BTreeMap::from_iter(
        keys.iter()
            .flat_map(edits)
            .map(|it| (it.event.last, it.event)),
    );
    let mut onset = Onset {
        or_earlier: true,
        ..Onset::default()
    };
    for event in events.into_values().rev().take(MAX_STATES) {
        let then = scene.earlier(event.first - 1);
        let Some(earlier) = then.get(object.key()) else {
            return Onset {
                first: Some(event),
                or_earlier: !then.lacks(object.key()),
                ..onset
            };
        };
        if !defects::of(then, &earlier, crate::stage::Stage::ALL)
            .iter()
            .any(|it| it.is_like(defect))
        {
            let onset = Onset::at(event.clone());
            // A controller's write follows the change that led to it.
            return if event.actor.is_user() {
                onset
            } else {
                Onset {
                    tested: Some(before.at.min(then.at)),
                    ..onset
                }
            };
        }
        onset.first = Some(event);
    }
    onset
}

//! What the release gate needs beyond an object's state: whether its fault is a wait, when it last crashed, and what the release broke.

use eventstore::{Envelope, Key, Time};
use protocol::Broken;
use std::collections::BTreeSet;
use types::json::text;

use crate::forecast;
use crate::health::defects;
use crate::object::Decoded;
use crate::resources::{AUTOSCALERS, CLAIMS, NODES, VOLUMES, has_pod_spec};
use crate::scene::Scene;
use crate::stage::Stage;
use crate::status::container_statuses;
use crate::walk::Hop;

/// The reasons with which a node reports that a container cannot start as it is specified.
const START_ERRORS: [&str; 3] = [
    "CreateContainerConfigError",
    "CreateContainerError",
    "RunContainerError",
];

/// Whether the fault is a wait for a node, a volume, an image or a missing object, any of which may still come.
pub fn is_wait(scene: Scene, hop: &Hop) -> bool {
    let (Some(object), Some(fault)) = (&hop.object, &hop.fault) else {
        return false;
    };
    // An autoscaler waits for the first metrics of its pods.
    if [CLAIMS, VOLUMES, NODES, AUTOSCALERS].contains(&object.resource()) {
        return true;
    }

    let mut targets = defects::of(scene, object, Stage::ALL)
        .into_iter()
        .filter_map(|it| it.target);
    if targets.any(|it| scene.lacks(&it)) {
        return true;
    }
    match fault.stage {
        Stage::Scheduling | Stage::Node | Stage::Image => true,
        Stage::Start => !fault.pod.as_ref().is_some_and(has_start_error),
        Stage::Admission | Stage::Runtime | Stage::Connection | Stage::Status => false,
    }
}

fn has_start_error(pod: &Decoded) -> bool {
    container_statuses(pod)
        .any(|it| START_ERRORS.contains(&text(&it["state"]["waiting"]["reason"])))
}

/// The newest end of a container that its node starts again, if that is not before `since`.
pub fn last_crash(scene: Scene, hop: &Hop, since: Time) -> Option<String> {
    let is_crash = hop
        .fault
        .as_ref()
        .is_some_and(|it| it.stage == Stage::Runtime);
    let workload = hop
        .object
        .as_ref()
        .filter(|it| is_crash && has_pod_spec(it.resource()))?;

    let mut pods = scene.pods(workload);
    pods.retain(|it| it["spec"]["restartPolicy"] != "Never" && !it.stored.is_terminating());
    let statuses = pods.iter().flat_map(|pod| container_statuses(pod));
    let ends = statuses.flat_map(|it| {
        // An init container that has done its work has no earlier run.
        let has_failed = it["state"]["terminated"]["exitCode"] != 0;
        let current = has_failed.then(|| &it["state"]["terminated"]);
        current.into_iter().chain([&it["lastState"]["terminated"]])
    });
    let newest = ends
        .filter_map(|it| Time::parse(it["finishedAt"].as_str()?))
        .max()?;
    (newest.s() >= since.s()).then(|| newest.to_string())
}

/// The defects that the event gave an object by the rule of `plan`, and that it still has.
pub fn broken(
    scene: Scene,
    event: &Envelope,
    written: &BTreeSet<Key>,
    object: &Decoded,
) -> Vec<Broken> {
    let mut present = defects::of(scene, object, Stage::ALL);
    if present.is_empty() || object.resource() == NODES {
        return Vec::new();
    }

    // A later change may have broken something too, so the comparison is across the event alone.
    let (before, after) = (scene.earlier(event.first - 1), scene.earlier(event.last));
    let added = after
        .get(object.key())
        .map(|it| forecast::added_faults(before, after, &it, written));
    let added = added.unwrap_or_default();
    present.retain(|defect| {
        added
            .iter()
            .any(|it| it.text == defect.text && it.supplier.is_none())
    });
    present.dedup();

    let entry = |text: String| Broken {
        key: object.key().into(),
        text,
    };
    present.into_iter().map(|it| entry(it.text)).collect()
}

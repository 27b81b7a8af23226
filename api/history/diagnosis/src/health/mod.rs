//! The health of an object of any kind: by its `status`, its `pods`, its controller's wait, and its `defects`.

mod connections;
pub mod defects;
mod fault;
pub mod pods;

pub use fault::{Defect, Fault, Run, Source};

use eventstore::Time;
use protocol::Health;
use types::json::{entries, items, text};

use crate::graph::selectors;
use crate::object::Decoded;
use crate::resources::{CLAIMS, ENDPOINTS, SERVICES, STORAGE_CLASSES, has_pod_spec};
use crate::scene::Scene;
use crate::status;

/// A deletion that takes longer is stuck.
const DELETION_MS: i64 = 60_000;
const DNS_VERSIONS: usize = 4;

/// The fault that a status or a controller reports.
pub fn reported(scene: Scene, object: &Decoded) -> Option<Fault> {
    let own = if has_pod_spec(object.resource()) {
        pods::fault(scene, object)
    } else {
        symptom(scene, object).map(|it| Fault {
            reason: reason(scene, object),
            ..Fault::new(it, Source::Status)
        })
    };
    let is_stuck = Time::parse(text(&object["metadata"]["deletionTimestamp"]))
        .is_some_and(|it| scene.time.since_ms(it) > DELETION_MS);
    match own {
        Some(fault)
            if object.stored.is_terminating() && fault.stage == crate::stage::Stage::Status =>
        {
            Some(Fault {
                source: Source::Deletion,
                ..fault
            })
        }
        Some(fault) => Some(fault),
        None if is_stuck => {
            let finalizers =
                Vec::from_iter(items(&object["metadata"]["finalizers"]).iter().map(text))
                    .join(", ");
            let reason =
                (!finalizers.is_empty()).then(|| format!("it has the finalizers {finalizers}"));
            Some(Fault {
                reason,
                ..Fault::new(
                    (Health::Degraded, "its deletion has not finished".to_owned()),
                    Source::Deletion,
                )
            })
        }
        None => scene.reader.records.wait(object.key()).map(|why| Fault {
            is_blocked: true,
            ..Fault::new(
                (Health::Degraded, format!("its controller waits: {why}")),
                Source::Status,
            )
        }),
    }
}

/// The object whose status stands for this one's.
pub fn reporter(scene: Scene, object: &Decoded) -> Option<Decoded> {
    endpoints_of(scene, object).map_or(Some(object.clone()), |key| scene.get(&key))
}

/// Of a Service that pods serve. The agents answer for the cluster's DNS until an add-on does.
fn endpoints_of(scene: Scene, service: &Decoded) -> Option<eventstore::Key> {
    if service.resource() != SERVICES
        || service["spec"]["selector"].is_null()
        || service["spec"]["type"] == "ExternalName"
    {
        return None;
    }
    let key = service.sibling(ENDPOINTS, &service.key().name);
    let had_pods = || {
        scene
            .reader
            .changes(&key, 0, scene.at)
            .take(DNS_VERSIONS)
            .filter_map(|it| scene.reader.after(&it))
            .any(|it| it.mentions("targetRef"))
    };
    (*service.key() != crate::resources::cluster_dns()
        || !selectors::workloads(scene, service).is_empty()
        || had_pods())
    .then_some(key)
}

pub fn symptom(scene: Scene, object: &Decoded) -> Option<status::Symptom> {
    if endpoints_of(scene, object).is_some_and(|it| scene.lacks(&it)) {
        return status::symptom(ENDPOINTS, &serde_json::Value::Null);
    }
    reporter(scene, object).and_then(|it| status::symptom(it.resource(), &it))
}

fn reason(scene: Scene, object: &Decoded) -> Option<String> {
    match object.resource() {
        SERVICES
            if selectors::workloads(scene, object)
                .iter()
                .all(|it| it["spec"]["replicas"] == 0) =>
        {
            let labels = Vec::from_iter(
                entries(&object["spec"]["selector"])
                    .map(|(label, value)| format!("{label}={}", text(value))),
            );
            Some(format!(
                "no pod was found with the labels {}",
                labels.join(",")
            ))
        }
        CLAIMS => scene.events(object).first().map(|it| status::report(it)),
        _ => status::failing_condition(object)
            .map(|(_, it)| status::report(it))
            .filter(|it| !it.is_empty()),
    }
}

/// Whether it is a claim that only waits for a pod to get a node.
pub fn is_idle(scene: Scene, object: &Decoded) -> bool {
    let class = || {
        scene.get(&eventstore::Key::new(
            STORAGE_CLASSES,
            "",
            text(&object["spec"]["storageClassName"]),
        ))
    };
    object.resource() == CLAIMS
        && object["spec"]["volumeName"].is_null()
        && object["metadata"]["annotations"]["volume.kubernetes.io/selected-node"].is_null()
        && class().is_some_and(|it| it["volumeBindingMode"] == "WaitForFirstConsumer")
}

//! What the objects still tell about the time before a mirror or an import began: the times of conditions, and old ReplicaSets.

use eventstore::{Folded, Time};
use past::diff;
use protocol::{Certainty, ChangeType, Culprit, Link, SourceTime};
use serde_json::{Value, json};
use types::json::text;

use crate::health::Fault;
use crate::object::Decoded;
use crate::resources::DEPLOYMENTS;
use crate::scene::Scene;
use crate::status::failing_condition;
use crate::walk::Hop;

/// The earliest time since which the object or its failing pod has been as it is.
pub fn since(object: &Decoded, fault: &Fault) -> Option<Time> {
    let of_condition =
        |object: &Decoded| Time::parse(text(&failing_condition(object)?.1["lastTransitionTime"]));
    let of_pod = fault
        .pod
        .as_ref()
        .map(|pod| of_condition(pod).unwrap_or(pod.stored.stamps.created));
    of_condition(object).into_iter().chain(of_pod).min()
}

pub fn at(time: Time) -> SourceTime {
    SourceTime {
        earliest: time.milli(),
        latest: time.milli(),
    }
}

/// A Deployment's last rollout, if the failing pods are from it, and its dry run.
pub fn last_rollout(scene: Scene, hop: &Hop) -> Option<(Culprit, String)> {
    let listing = hop
        .onset
        .first
        .as_ref()
        .filter(|_| hop.onset.predates_recording)?;
    let deployment = scene.top(hop.object.as_ref()?);
    let mut sets = (deployment.resource() == DEPLOYMENTS).then(|| scene.creators(&deployment))?;
    let number = |set: &Decoded| {
        text(&set["metadata"]["annotations"]["deployment.kubernetes.io/revision"])
            .parse::<u64>()
            .ok()
    };
    sets.sort_by_key(number);
    let [.., old, new] = &sets[..] else {
        return None;
    };
    let pod = hop.fault.as_ref()?.pod.as_ref();
    let is_from_it = pod.is_none_or(|pod| pod.mentions(&new.stored.uid().to_string()));
    // A finished rollout has worked.
    let has_old_pods = old["status"]["replicas"].as_i64().unwrap_or(0) > 0;
    let is_unfinished = has_old_pods || new["status"]["availableReplicas"].is_null();
    if !is_from_it || !is_unfinished || new.stored.stamps.created > listing.time {
        return None;
    }
    let kind = scene.reader.records.catalog().by_resource(DEPLOYMENTS);
    let mut lines = diff::of_kind(kind, &template(scene, old), &template(scene, new));
    lines.truncate(diff::LINES_MAX);
    let mut event = scene.reader.records.describe(listing);
    event.source_time = Some(at(new.stored.stamps.created));
    let key = deployment.key();
    let culprit = Culprit {
        certainty: Certainty::Suspect,
        evidence: format!(
            "before the recording began, {} replaced {}; the author is not known",
            new.key().name,
            old.key().name
        ),
        change: Link {
            event,
            key: Some(key.into()),
            change: Some(ChangeType::Updated),
            diff: Some(lines),
            ..Link::default()
        },
        ..Culprit::default()
    };
    let dry_run = format!(
        "kubectl rollout undo deployment/{} -n {} --dry-run=server",
        key.name, key.namespace
    );
    Some((culprit, dry_run))
}

/// As the caller may see it, because the ReplicaSet may have been deleted since the scene.
fn template(scene: Scene, set: &Decoded) -> Value {
    let (_, mut shown) = scene.reader.records.masked(&Folded {
        key: set.key().clone(),
        revision: set.stored.revision(),
        before: None,
        after: Some(set.stored.clone()),
    });
    let mut template = shown["spec"]["template"].take();
    template["metadata"]["labels"]["pod-template-hash"] = "".into();
    json!({"spec": {"template": template}})
}

//! A StatefulSet has at most one pod for each ordinal. A pod that may still run is removed only when its agent confirms that it is gone,
//! because its replacement would otherwise run beside it.

use super::{Change, Objects, PODS, Violation, controller, has_ended};
use eventstore::Actor;
use serde_json::Value;

const NAME: &str = "one pod per StatefulSet identity";

pub(super) fn check(objects: &Objects, change: &Change) -> Result<(), Violation> {
    if let Some(identity) = change.created().and_then(identity) {
        let pods = objects.list(PODS, &change.key.namespace);
        if pods
            .filter(|pod| self::identity(pod) == Some(identity))
            .count()
            > 1
        {
            return change.violates(NAME, "has the ordinal of another pod");
        }
    }
    if let (Some(pod), None) = (change.before, change.after)
        && identity(pod).is_some()
        && pod["spec"]["nodeName"].is_string()
        && !has_ended(pod)
        && !matches!(change.by.actor, Actor::Agent { .. })
    {
        let detail = format!("was removed by {:?} while it may run", change.by.actor);
        return change.violates(NAME, &detail);
    }
    Ok(())
}

/// (the StatefulSet's uid, the ordinal).
fn identity(pod: &Value) -> Option<(&str, &Value)> {
    let ordinal = &pod["metadata"]["labels"]["apps.kubernetes.io/pod-index"];
    Some((controller(pod, "StatefulSet")?, ordinal))
}

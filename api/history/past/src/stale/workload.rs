//! The workload of a pod: which template the pod was made from, and whether a new template replaces it.

use std::sync::Arc;

use eventstore::{Key, Object};
use serde_json::Value;
use types::json::{drop_nulls, ensure_map, text};

use super::{NoRollout, Pod, Search};
use crate::history::Read;
use crate::{owners, set_claims};

const REVISIONS: &str = "apps/controllerrevisions";

pub(super) struct Workload {
    pub stored: Arc<Object>,
    pub rollout: Rollout,
    /// The pod's template is not the present one.
    pub is_outdated: bool,
    /// The pod's template is neither the present one nor the one from before the change.
    pub has_later_template: bool,
}

/// What a new template does to the pod.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Rollout {
    Replaces,
    /// Only while all pods of the workload are ready.
    ReplacesInOrder,
    Never(NoRollout),
}

impl Workload {
    /// None unless a workload with a template controls the pod.
    pub fn of(search: Search, pod: &Pod) -> Read<Option<Self>> {
        let controller = |object: &Value| {
            let owner = owners::resolve(search.catalog, object, owners::controller(object)?)?;
            let is_workload = super::RESOURCES.contains(&&*owner.key.resource);
            search.view.get(&owner.key).filter(|_| is_workload).cloned()
        };
        let Some(creator) = controller(&pod.value) else {
            return Ok(None);
        };
        let (stored, made_from) = match controller(&creator.to_value()) {
            Some(deployment) => (deployment, Some(template(&creator.to_value()))),
            None => (
                creator.clone(),
                template_at_creation(search, pod, &creator.key)?,
            ),
        };
        let value = stored.to_value();
        let is_outdated = made_from.as_ref().is_some_and(|it| *it != template(&value));
        let mut has_later_template = is_outdated && pod.is_newer()?;
        if has_later_template {
            let earlier = search.reader.object(&stored.key, search.since)?;
            has_later_template = made_from != earlier.map(|it| template(&it.to_value()));
        }
        Ok(Some(Self {
            rollout: rollout(&value, &pod.stored.key.name),
            stored,
            is_outdated,
            has_later_template,
        }))
    }

    /// Whether its rollout waits for this pod to become ready.
    pub fn waits_for(&self, pod: &Pod) -> bool {
        self.rollout == Rollout::ReplacesInOrder && !pod.is_ready()
    }
}

/// By the pod's ControllerRevision, or else by history.
fn template_at_creation(search: Search, pod: &Pod, workload: &Key) -> Read<Option<Value>> {
    let hash = text(&pod.value["metadata"]["labels"]["controller-revision-hash"]);
    let names = [hash.to_owned(), format!("{}-{hash}", workload.name)];
    let mut keys = names
        .into_iter()
        .map(|name| Key::new(REVISIONS, workload.namespace.clone(), name));
    if let Some(revision) = keys.find_map(|key| search.view.get(&key)) {
        return Ok(Some(template(&revision.to_value()["data"])));
    }

    let revision = pod.creation()?.unwrap_or(search.since);
    let then = search.reader.object(workload, revision)?;
    Ok(then.map(|it| template(&it.to_value())))
}

/// Without what a controller adds to its copy.
pub(super) fn template(workload: &Value) -> Value {
    let mut template = workload["spec"]["template"].clone();
    ensure_map(&mut template).shift_remove("$patch");
    ensure_map(&mut template["metadata"]["labels"]).shift_remove("pod-template-hash");
    drop_nulls(&mut template);
    template
}

fn rollout(workload: &Value, pod: &str) -> Rollout {
    let spec = &workload["spec"];
    let strategy = &spec["updateStrategy"];
    let ordinal = set_claims::split(pod).map_or(0, |(_, ordinal)| ordinal);
    let place = ordinal - set_claims::ordinals(spec).start;
    match text(&workload["kind"]) {
        _ if strategy["type"] == "OnDelete" => Rollout::Never(NoRollout::OnDelete),
        "Deployment" if spec["paused"] == true => Rollout::Never(NoRollout::Paused),
        "Deployment" | "DaemonSet" => Rollout::Replaces,
        "StatefulSet" if Some(place) < strategy["rollingUpdate"]["partition"].as_i64() => {
            Rollout::Never(NoRollout::BelowPartition)
        }
        "StatefulSet" if strategy["type"] == "Recreate" => Rollout::Replaces,
        "StatefulSet" if spec["podManagementPolicy"] == "Parallel" => Rollout::Replaces,
        "StatefulSet" => Rollout::ReplacesInOrder,
        _ => Rollout::Never(NoRollout::Unsupported),
    }
}

//! The workload of a pod: which template the pod was made from, and whether a new template replaces it.

use std::sync::Arc;

use eventstore::{Key, Object};
use serde_json::Value;
use types::json::{drop_nulls, ensure_map, text};

use super::Pod;
use crate::history::Read;
use crate::inputs::Inputs;
use crate::{owners, set_claims};

const REVISIONS: &str = "apps/controllerrevisions";

pub(super) struct Workload {
    pub stored: Arc<Object>,
    pub rollout: Rollout,
    /// The pod's template is not the present one.
    pub is_outdated: bool,
    /// Nor is it the one from before the change.
    pub has_later_template: bool,
}

/// What a new template does to the pod.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Rollout {
    Replaces,
    /// Only while all pods of the workload are ready.
    ReplacesInOrder,
    /// With the reason.
    Never(&'static str),
}

impl Workload {
    /// None unless a workload with a template controls the pod.
    pub fn of(inputs: &Inputs, pod: &Pod) -> Read<Option<Self>> {
        let controller = |object: &Value| {
            let owner = owners::resolve(inputs.catalog, object, owners::controller(object)?)?;
            let is_workload = super::RESOURCES.contains(&&*owner.key.resource);
            inputs.view.get(&owner.key).filter(|_| is_workload).cloned()
        };
        let Some(creator) = controller(&pod.value) else {
            return Ok(None);
        };
        let (stored, made_from) = match controller(&creator.to_value()) {
            Some(deployment) => (deployment, Some(template(&creator.to_value()))),
            None => (
                creator.clone(),
                template_at_creation(inputs, pod, &creator.key)?,
            ),
        };
        let value = stored.to_value();
        let is_outdated = made_from.as_ref().is_some_and(|it| *it != template(&value));
        let mut has_later_template = is_outdated && pod.creation().is_some();
        if has_later_template {
            let earlier = inputs.writers.object(&stored.key, inputs.since)?;
            has_later_template = made_from != earlier.map(|it| template(&it.to_value()));
        }
        Ok(Some(Self {
            rollout: rollout(&value, &pod.stored.key.name),
            stored,
            is_outdated,
            has_later_template,
        }))
    }

    pub fn waits_for_pods(&self) -> bool {
        self.rollout == Rollout::ReplacesInOrder
    }
}

/// By the pod's ControllerRevision, or else by history.
fn template_at_creation(inputs: &Inputs, pod: &Pod, workload: &Key) -> Read<Option<Value>> {
    let hash = text(&pod.value["metadata"]["labels"]["controller-revision-hash"]);
    let names = [hash.to_owned(), format!("{}-{hash}", workload.name)];
    let mut keys = names
        .into_iter()
        .map(|name| Key::new(REVISIONS, workload.namespace.clone(), name));
    if let Some(revision) = keys.find_map(|key| inputs.view.get(&key)) {
        return Ok(Some(template(&revision.to_value()["data"])));
    }
    let then = inputs
        .writers
        .object(workload, pod.creation().unwrap_or(inputs.since))?;
    Ok(then.map(|it| template(&it.to_value())))
}

/// Without what a controller adds to its copy.
fn template(workload: &Value) -> Value {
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
        _ if strategy["type"] == "OnDelete" => {
            Rollout::Never("its workload has the strategy OnDelete, so delete it when it suits you")
        }
        "Deployment" if spec["paused"] == true => Rollout::Never("its Deployment is paused"),
        "Deployment" | "DaemonSet" => Rollout::Replaces,
        "StatefulSet" if Some(place) < strategy["rollingUpdate"]["partition"].as_i64() => {
            Rollout::Never("it is below its StatefulSet's partition")
        }
        "StatefulSet" if spec["podManagementPolicy"] == "Parallel" => Rollout::Replaces,
        "StatefulSet" => Rollout::ReplacesInOrder,
        _ => Rollout::Never("its workload makes no rollouts, so delete it when it suits you"),
    }
}

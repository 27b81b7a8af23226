//! NodeDeclaredFeatureValidator and PodResizeValidator: a bound pod is resized only in ways that its node declares, and within its capacity.

use crate::{Attributes, Effects, Overlay, Plugin};
use eventstore::Key;
use kinds::kind::Checked;
use serde_json::{Value, json};
use types::error::StatusError;
use types::json::{items, or_default, text};
use types::pod::Pod;
use types::resources::{ResourceList, Resources};

pub(super) struct PodResize;

impl Plugin for PodResize {
    fn handles(&self, request: &Attributes) -> bool {
        request.subresource == "resize" && request.key.resource == "pods"
    }

    fn validate(
        &self,
        request: &Attributes,
        pod: &Value,
        cluster: &Overlay,
        _: &mut Effects,
    ) -> Checked<()> {
        let (spec, name) = (&pod["spec"], text(&pod["spec"]["nodeName"]));
        let old = request.old.map(|old| &old["spec"]);
        let Some(old) = old.filter(|old| !name.is_empty() && *old != spec) else {
            return Ok(());
        };
        let node = cluster.get(&Key::node_object(name));
        let node = node.ok_or_else(|| request.forbidden(&format!("node {name:?} not found")))?;
        let node = node.to_value();
        let declared = items(&node["status"]["declaredFeatures"]);
        let missing =
            required_features(old, spec).filter(|one| declared.iter().all(|own| own != one));
        let missing = Vec::from_iter(missing).join(", ");
        if !missing.is_empty() {
            return Err(request.forbidden(&format!(
                "pod update requires features {missing} which are not available on node {name:?}"
            )));
        }
        let refuse = |cause: &str, why: String| {
            let mut error = request.forbidden(&why);
            error.details["causes"] = json!([{"reason": cause}]);
            Err(error)
        };
        let os = node["metadata"]["labels"]["kubernetes.io/os"].as_str();
        if let Some(os) = os.filter(|os| *os != "linux") {
            let why =
                format!("pod resize is only supported on linux nodes, node {name:?} is {os:?}");
            return refuse("UnsupportedPlatform", why);
        }
        match shortages(pod, &node).map_err(|error| StatusError::internal(&error.to_string()))? {
            none if none.is_empty() => Ok(()),
            shortages => refuse(
                "NodeCapacity",
                format!("node didn't have enough allocatable resources: {shortages}"),
            ),
        }
    }
}

fn required_features(old: &Value, new: &Value) -> impl Iterator<Item = &'static str> + use<> {
    let mut init = items(&old["initContainers"])
        .iter()
        .zip(items(&new["initContainers"]));
    let resizes_init = init
        .any(|(old, new)| old["restartPolicy"] != "Always" && old["resources"] != new["resources"]);
    let resizes_pod = old["resources"] != new["resources"];
    let features = [
        resizes_pod.then_some("InPlacePodLevelResourcesVerticalScaling"),
        resizes_init.then_some("InPlacePodVerticalScalingInitContainers"),
    ];
    features.into_iter().flatten()
}

/// Where the pod alone asks for more than the node has.
fn shortages(pod: &Value, node: &Value) -> serde_json::Result<String> {
    let requests = Pod::parse(pod)?.spec.requests();
    let allocatable: ResourceList = or_default(&node["status"]["allocatable"])?;
    let allocatable = Resources::from(&allocatable);
    let shortages = ["cpu", "memory"].into_iter().filter_map(|name| {
        let (requested, allocatable) = (requests.get(name), allocatable.get(name));
        (requested > allocatable)
            .then(|| format!("{name}, requested: {requested}, allocatable: {allocatable}"))
    });
    Ok(Vec::from_iter(shortages).join("; "))
}

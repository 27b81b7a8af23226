//! NodeDeclaredFeatureValidator and PodResizeValidator: a bound pod is resized only in ways that its node declares, and within its capacity.

use crate::{Attributes, Effects, Overlay, Plugin};
use eventstore::Key;
use kinds::kind::Checked;
use serde_json::{Value, json};
use types::error::StatusError;
use types::json::{or_default, text};
use types::pod::{FeatureSet, NodeDescription, Pod};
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
        let Some(old) = (request.old).filter(|old| !name.is_empty() && old["spec"] != *spec) else {
            return Ok(());
        };
        let node = cluster.get(&Key::node_object(name));
        let node = node.ok_or_else(|| request.forbidden(&format!("node {name:?} not found")))?;
        let node = node.to_value();

        let unreadable = |error: serde_json::Error| StatusError::internal(&error.to_string());
        let old = Pod::parse(old).map_err(unreadable)?;
        let new = Pod::parse(pod).map_err(unreadable)?;
        let needed = FeatureSet::needed_to_resize(&old.spec, &new.spec);
        let missing = needed.without(NodeDescription::of(&node).features());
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
        match shortages(&new, &node).map_err(unreadable)? {
            none if none.is_empty() => Ok(()),
            shortages => refuse(
                "NodeCapacity",
                format!("node didn't have enough allocatable resources: {shortages}"),
            ),
        }
    }
}

/// Where the pod alone asks for more than the node has.
fn shortages(pod: &Pod, node: &Value) -> serde_json::Result<String> {
    let requests = pod.spec.requests();
    let allocatable: ResourceList = or_default(&node["status"]["allocatable"])?;
    let allocatable = Resources::from(&allocatable);
    let shortages = ["cpu", "memory"].into_iter().filter_map(|name| {
        let (requested, allocatable) = (requests.get(name), allocatable.get(name));
        (requested > allocatable)
            .then(|| format!("{name}, requested: {requested}, allocatable: {allocatable}"))
    });
    Ok(Vec::from_iter(shortages).join("; "))
}

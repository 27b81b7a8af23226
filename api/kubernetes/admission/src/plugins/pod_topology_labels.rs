//! PodTopologyLabels (KEP-4742): a pod gets its node's zone and region labels when it is bound, or created on a node.
//!
//! It does not get a label that its controller's selector rejects, because the controller would release and replace each such pod.

use crate::{Attributes, Overlay, Plugin, controller};
use eventstore::Key;
use kinds::kind::Checked;
use serde::Deserialize;
use serde_json::Value;
use types::json::{ensure_map, text};
use types::selector::LabelSelector;

const PREFIX: &str = "topology.kubernetes.io/";

pub(super) struct PodTopologyLabels;

/// Only this much of a Node is decoded, because every bind comes here.
#[derive(Deserialize)]
struct Node {
    metadata: Metadata,
}

#[derive(Deserialize)]
struct Metadata {
    labels: Labels,
}

#[derive(Deserialize)]
struct Labels {
    #[serde(rename = "topology.kubernetes.io/region")]
    region: Option<String>,
    #[serde(rename = "topology.kubernetes.io/zone")]
    zone: Option<String>,
}

impl Plugin for PodTopologyLabels {
    fn handles(&self, request: &Attributes) -> bool {
        request.creates("pods")
            || (request.subresource == "binding" && request.key.resource == "pods")
    }

    fn mutate(&self, request: &Attributes, pod: &mut Value, cluster: &Overlay) -> Checked<()> {
        let node = cluster.get(&Key::node_object(text(&pod["spec"]["nodeName"])));
        let json = node.and_then(|node| str::from_utf8(&node.bytes).ok());
        let json = json.filter(|json| json.contains(PREFIX));
        let Some(Ok(Node { metadata })) = json.map(serde_json::from_str) else {
            return Ok(());
        };

        let selector = topology_selector(pod, &request.key.namespace, cluster).unwrap_or_default();
        let Labels { region, zone } = metadata.labels;
        for (name, value) in [("region", region), ("zone", zone)] {
            let Some(value) = value else { continue };
            let key = format!("{PREFIX}{name}");
            let mut requirements = selector.requirements().iter();
            if requirements.all(|it| it.key != key || it.matches(Some(&value))) {
                let labels = ensure_map(&mut pod["metadata"]["labels"]);
                labels.insert(key, value.into());
                labels.sort_keys();
            }
        }
        Ok(())
    }
}

/// The selector of the pod's controller. A controller that names no topology label is not decoded.
fn topology_selector(pod: &Value, namespace: &str, cluster: &Overlay) -> Option<LabelSelector> {
    let workload = controller::workload_of(pod, namespace, cluster)?;
    if !str::from_utf8(&workload.bytes).ok()?.contains(PREFIX) {
        return None;
    }
    controller::selector_of(workload)
}

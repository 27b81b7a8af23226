//! A DaemonSet's pod template with the tolerations that every daemon gets: the nodes that it fits, and its pod for one node.

use crate::controllers::owned_pods::replica::REVISION_LABEL;
use crate::controllers::owned_pods::template::from_template;
use crate::world::{CachedObject, Node, Pod};
use eventstore::Text;
use serde_json::{Value, json};
use types::json::{ensure_list, ensure_map, text};
use types::selector::Operator;

/// The API server counts the template's changes in this annotation, and pods have the count as a label.
const GENERATION_ANNOTATION: &str = "deprecated.daemonset.template.generation";
const GENERATION_LABEL: &str = "pod-template-generation";
const NODE_NAME: &str = "metadata.name";

const TOLERATED: [(&str, &str); 6] = [
    ("node.kubernetes.io/not-ready", "NoExecute"),
    ("node.kubernetes.io/unreachable", "NoExecute"),
    ("node.kubernetes.io/disk-pressure", "NoSchedule"),
    ("node.kubernetes.io/memory-pressure", "NoSchedule"),
    ("node.kubernetes.io/pid-pressure", "NoSchedule"),
    ("node.kubernetes.io/unschedulable", "NoSchedule"),
];
const TOLERATED_ON_HOST_NETWORK: (&str, &str) =
    ("node.kubernetes.io/network-unavailable", "NoSchedule");

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fit {
    /// The node should have a pod.
    Eligible,
    /// Only a NoSchedule taint is in the way: a pod may stay, but none is created.
    Tolerated,
    Ineligible,
    /// There is no such node.
    Missing,
}

pub struct Template {
    json: Value,
    /// What the scheduler would read of a pod of this template.
    view: Pod,
}

impl Template {
    /// `object` is the DaemonSet's JSON.
    pub fn of(object: &Value) -> Result<Self, String> {
        let mut json = object["spec"]["template"].clone();
        ensure_map(&mut json);
        ensure_map(&mut json["spec"]);
        let host_network = json["spec"]["hostNetwork"] == true;
        let tolerations = ensure_list(&mut json["spec"]["tolerations"]);
        let extra = host_network.then_some(TOLERATED_ON_HOST_NETWORK);
        for (key, effect) in TOLERATED.into_iter().chain(extra) {
            let added = json!({ "key": key, "operator": "Exists", "effect": effect });
            let is_same = |given: &&mut Value| {
                let mut fields = ["key", "operator", "value", "effect"].iter();
                fields.all(|field| text(&given[field]) == text(&added[field]))
            };
            match tolerations.iter_mut().find(is_same) {
                Some(given) => *given = added,
                None => tolerations.push(added),
            }
        }
        let view = Pod::decode(json.to_string().as_bytes()).map_err(|error| error.to_string())?;
        Ok(Self { json, view })
    }

    pub fn fit(&self, cached: &CachedObject, node: &Node) -> Fit {
        let (pod, name) = (&self.view, &cached.object.key.name);
        if pod.node.as_ref().is_some_and(|only| only != name) || !pod.matches_node(cached) {
            return Fit::Ineligible;
        }
        if pod.untolerated_taint(node).is_none() {
            return Fit::Eligible;
        }
        let mut evicting = node.taints.iter().filter(|it| it.effect == "NoExecute");
        if evicting.all(|taint| pod.first_toleration(taint).is_some()) {
            Fit::Tolerated
        } else {
            Fit::Ineligible
        }
    }

    /// The template's required node affinity is replaced by one that names the node.
    pub fn pod(&self, set: &CachedObject, name: &str, node: &str, hash: &str) -> Value {
        let mut pod = from_template(set, &self.json, name);
        let labels = ensure_map(&mut pod["metadata"]["labels"]);
        labels.insert(REVISION_LABEL.into(), json!(hash));
        if let Some(generation) = set.meta.annotation(GENERATION_ANNOTATION) {
            labels.insert(GENERATION_LABEL.into(), json!(generation));
        }
        let term =
            json!({ "matchFields": [{ "key": NODE_NAME, "operator": "In", "values": [node] }] });
        pod["spec"]["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"] =
            json!({ "nodeSelectorTerms": [term] });
        pod
    }
}

/// The node that a pod is bound or pinned to.
pub fn target_node(pod: &Pod) -> Option<&Text> {
    pod.node.as_ref().or_else(|| {
        let terms = pod.required_terms.iter().flatten();
        let mut fields = terms.flat_map(|term| &term.match_fields);
        let pin = fields.find(|field| field.key == NODE_NAME && field.operator == Operator::In)?;
        pin.values.first().filter(|_| pin.values.len() == 1)
    })
}

//! What an agent writes of its own Node: the object itself when there is none, some labels, and the status.

mod cloud;
mod extended;
mod pod_cidrs;

use super::{ReportError, Writer, labels, validate};
use agent_protocol::proto::{Hello, NodeStatus};
use cloud::{Cloud, merge_status};
use eventstore::{Expectation, Expected, Intent, Key, View};
use pod_cidrs::Conflict;
use recovery::new_cluster::fork;
use serde_json::{Map, Value, json};
use types::WIREGUARD_KEY;
use types::events::{InvolvedObject, Severity};
use types::json::ensure_map;
use types::write::Operation;

const NODES: &str = "nodes";
const WIREGUARD_KEY_CHARS: usize = 44;
/// Refused labels of one Hello that are reported.
const REFUSALS_MAX: usize = 10;
/// The seconds for which a node may use a cached Secret or ConfigMap. An agent is sent each change.
const CACHE_TTL_ANNOTATION: &str = "node.alpha.kubernetes.io/ttl";

/// Checks that the certificate of simulated nodes does not take over a real node. The session must open under the returned
/// expectation, because the view may be stale.
pub(crate) fn check_simulated(view: &View, name: &str) -> Result<Expectation, String> {
    let key = Key::new(NODES, "", name);
    let is = match view.get(&key) {
        Some(node) if node.to_value()["metadata"]["labels"][labels::SIMULATED] == "true" => {
            Expected::Revision(node.revision())
        }
        Some(_) => {
            return Err(format!(
                "node {name:?} is not a simulated node (it lacks the label {}=true); choose another name",
                labels::SIMULATED
            ));
        }
        // A deleted Node no longer says what it was, and its pods would bring their Secrets along.
        None if view.session(name).is_some()
            && view
                .pods_on(name.into(), Default::default())
                .next()
                .is_some() =>
        {
            return Err(format!(
                "pods are still bound to the deleted node {name:?}; wait until they are gone"
            ));
        }
        None => Expected::Absent,
    };
    Ok(Expectation { key, is })
}

/// `said` is the Hello's Node.
fn annotate(node: &mut Value, hello: &Hello, said: &Value) {
    if hello.simulated {
        return;
    }
    let annotations = &mut node["metadata"]["annotations"];
    // In Kubernetes every Node has annotations, and node add-ons rely on that: Flannel panics if the map is missing.
    let annotations = ensure_map(annotations);
    annotations
        .entry(CACHE_TTL_ANNOTATION)
        .or_insert_with(|| json!("0"));
    match said["metadata"]["annotations"][WIREGUARD_KEY]
        .as_str()
        .filter(|key| key.len() == WIREGUARD_KEY_CHARS)
    {
        Some(key) => annotations.insert(WIREGUARD_KEY.to_owned(), json!(key)),
        None => annotations.shift_remove(WIREGUARD_KEY),
    };
}

/// A Node with its defaults, and without the times of its conditions, which alone are no reason to write it.
fn without_times(mut node: Value) -> Value {
    (kinds::resources::core::node::KIND.hooks.default)(&mut node);
    ensure_map(&mut node["metadata"]["labels"]);
    let conditions = node
        .pointer_mut("/status/conditions")
        .and_then(Value::as_array_mut);
    for condition in conditions
        .into_iter()
        .flatten()
        .filter_map(Value::as_object_mut)
    {
        condition.shift_remove("lastHeartbeatTime");
        condition.shift_remove("lastTransitionTime");
    }
    node
}

impl Writer {
    /// Whether the session of a known node must open before the Node is updated. A webhook that has to admit the update may run on
    /// this very node, where it is reached through the session.
    pub(crate) fn registers_later(&self) -> bool {
        self.replica.view().get(&self.node_key()).is_some()
            && self.registry.reviews_updates_of(NODES)
    }

    /// Creates the Node, or takes over its status and its labels under kubernetes.io, except what a cloud provider owns.
    ///
    /// A refused label is left out and reported. The session opens all the same, because the agent's pods are running.
    pub(crate) async fn register(&self, hello: &Hello) -> Result<(), ReportError> {
        let mut said = validate::parse("Hello.node", &hello.node)?;
        let status = said.get_mut("status").map(Value::take);
        let status = status.filter(Value::is_object).map(validate::node_status);
        let status = status.transpose()?;
        let (mut allowed, mut refused) = (Map::new(), Vec::new());
        for (name, value) in said["metadata"]["labels"].as_object().into_iter().flatten() {
            match labels::refusal(name, value, hello.simulated) {
                None => drop(allowed.insert(name.clone(), value.clone())),
                Some(why) => refused.push((name, value, why)),
            }
        }
        // In a fork, a Node keeps the labels of the real one.
        if hello.simulated && !fork::is_fork(&self.replica.view()) {
            allowed.insert(labels::SIMULATED.to_owned(), json!("true"));
        }
        let mut spec = validate::node_spec(&said["spec"])?;
        let conflict = self.pod_cidr_conflict(hello, &spec);
        if conflict.is_some() {
            pod_cidrs::remove(&mut spec);
        }
        let cloud = Cloud::of(&said);
        // A write makes an earlier decision of the node controller fail. `LateLoss` covers only sessions that register at once.
        let may_skip = hello.held.is_some() && !self.registers_later();
        let boot_id = |status: &Value| types::json::text(&status["nodeInfo"]["bootID"]).to_owned();
        let last_boot = self
            .replica
            .view()
            .get(&self.node_key())
            .map(|node| boot_id(&node.to_value()["status"]));
        self.change(&self.node_key(), &|current| {
            let Some(object) = current else {
                let mut node = json!({
                    "kind": "Node", "apiVersion": "v1", "metadata": {"name": self.node, "labels": allowed},
                    "spec": spec, "status": status.clone().unwrap_or_else(|| json!({})),
                });
                cloud.annotate(&mut node);
                annotate(&mut node, hello, &said);
                return Some((Intent::Create, vec![Operation::Create(node)]));
            };
            let mut node = object.to_value();
            let present = node["metadata"]["labels"].as_object().cloned();
            let mut present = present.unwrap_or_default();
            if !hello.simulated {
                present.shift_remove(labels::SIMULATED);
            }
            for (name, value) in &allowed {
                let is_providers = cloud.owns_label(name) && present.contains_key(name);
                if labels::is_in_domain(name, "kubernetes.io") && !is_providers {
                    present.insert(name.clone(), value.clone());
                }
            }
            node["metadata"]["labels"] = present.into();
            if let Some(status) = &status {
                node["status"] = cloud.merge_first_status(&node["status"], status);
            }
            cloud.annotate(&mut node);
            annotate(&mut node, hello, &said);
            let mut operations = Vec::new();
            let (stored, wanted) = (node["spec"].get("providerID"), spec.get("providerID"));
            match (stored, wanted) {
                (None, Some(id)) => {
                    node["spec"]["providerID"] = id.clone();
                    operations.push(Operation::Update(node.clone()));
                }
                (Some(stored), Some(wanted)) if stored != wanted => tracing::warn!(
                    node = self.node, %stored, %wanted,
                    "the agent's --provider-id differs from the Node's, which cannot be changed; delete the Node and restart the agent"
                ),
                _ => {}
            }
            if may_skip && without_times(node.clone()) == without_times(object.to_value()) {
                return None;
            }
            operations.push(Operation::Status(node));
            Some((Intent::Status, operations))
        })
        .await?;
        if let Some((before, now)) = last_boot.zip(status.as_ref().map(boot_id))
            && !(before.is_empty() || before == now || hello.simulated)
        {
            let message = format!("Node {} has been rebooted, boot id: {now}", self.node);
            self.write_node_event(Severity::Warning, "Rebooted", &message, self.replica.now())
                .await?;
        }
        if let Some(conflict) = conflict {
            let (message, now) = (conflict.message(), self.replica.now());
            self.write_node_event(Severity::Warning, "PodCIDRTaken", &message, now)
                .await?;
        }
        for (name, value, why) in refused.into_iter().take(REFUSALS_MAX) {
            self.report_refused_label(name, value, &why).await?;
        }
        Ok(())
    }

    /// `None` for a stored Node, which keeps its ranges whatever its agent brings.
    fn pod_cidr_conflict(&self, hello: &Hello, spec: &Value) -> Option<Conflict> {
        let view = self.replica.view();
        if hello.simulated || view.get(&self.node_key()).is_some() {
            return None;
        }
        Conflict::find(&view, spec)
    }

    async fn report_refused_label(
        &self,
        name: &str,
        value: &Value,
        why: &str,
    ) -> Result<(), ReportError> {
        let Some(node) = self.replica.view().get(&self.node_key()).cloned() else {
            return Ok(());
        };
        // An administrator has set it, or an earlier release took it.
        if node.to_value()["metadata"]["labels"].get(name) == Some(value) {
            return Ok(());
        }
        let message = format!("The agent's label {name:?} was not set: {why}");
        tracing::warn!(node = self.node, label = ?name, why, "refused a node label");
        let involved = InvolvedObject {
            api_version: "v1",
            kind: "Node",
            name: &self.node,
            uid: &node.uid().to_string(),
            ..InvolvedObject::default()
        };
        self.write_event(&involved, Severity::Warning, "LabelRefused", &message)
            .await
    }

    pub(super) async fn write_node_status(&self, report: &NodeStatus) -> Result<(), ReportError> {
        let status = validate::node_status(validate::parse("NodeStatus", &report.status)?)?;
        self.change(&self.node_key(), &|current| {
            let mut node = current?.to_value();
            node["status"] = merge_status(&node["status"], &status);
            Some((Intent::Status, vec![Operation::Status(node)]))
        })
        .await
    }

    pub(crate) fn node_key(&self) -> Key {
        Key::new(NODES, "", self.node.as_str())
    }
}

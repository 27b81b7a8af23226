//! What an agent writes of its own Node: the object itself when there is none, some labels, and the status.

mod cloud;
mod deleted;
mod extended;
mod pod_cidrs;
mod repair;

pub(crate) use deleted::Registration;
pub(super) use repair::NodeRepair;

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
pub(crate) fn check_simulated(
    view: &View,
    name: &str,
    deleted: Option<&Value>,
) -> Result<Expectation, String> {
    let key = Key::new(NODES, "", name);
    let is_simulated = |node: &Value| node["metadata"]["labels"][labels::SIMULATED] == "true";
    let is = match view.get(&key) {
        Some(node) if is_simulated(&node.to_value()) => Expected::Revision(node.revision()),
        Some(_) => {
            return Err(format!(
                "node {name:?} is not a simulated node (it lacks the label {}=true); choose another name",
                labels::SIMULATED
            ));
        }
        None if deleted.is_some_and(is_simulated) => Expected::Absent,
        // The deleted Node may have been a real one, whose pods would bring their Secrets along.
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

/// The status in a Hello, as a report that can be repeated.
pub(super) fn status_in(hello: &Hello) -> Option<NodeStatus> {
    let mut said = validate::parse("Hello.node", &hello.node).ok()?;
    let mut status = said.get_mut("status")?.take();
    Cloud::of(&said).drop_provisional_addresses(&mut status);
    Some(NodeStatus {
        status: status.to_string().into_bytes(),
    })
}

/// Gives a Node that exists, or has existed, the agent's labels under kubernetes.io.
fn take_labels(node: &mut Value, allowed: &Map<String, Value>, hello: &Hello, cloud: &Cloud) {
    let present = ensure_map(&mut node["metadata"]["labels"]);
    if !hello.simulated {
        present.shift_remove(labels::SIMULATED);
    }
    for (name, value) in allowed {
        let is_providers = cloud.owns_label(name) && present.contains_key(name);
        if labels::is_in_domain(name, "kubernetes.io") && !is_providers {
            present.insert(name.clone(), value.clone());
        }
    }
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
    pub(crate) async fn register(
        &self,
        hello: &Hello,
        registration: &Registration,
    ) -> Result<(), ReportError> {
        let returning = match registration {
            Registration::Ordinary | Registration::Update => None,
            Registration::Return(node) => Some(deleted::to_create(node)),
            Registration::StayAway(_) => {
                tracing::info!(
                    node = self.node,
                    "the Node was deleted, and stays away until its agent restarts"
                );
                return Ok(());
            }
        };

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
        if let Some(node) = &returning {
            let provider_id = spec.get("providerID").cloned();
            spec = node["spec"].clone();
            ensure_map(&mut spec).extend(provider_id.map(|id| ("providerID".to_owned(), id)));
        }
        let conflict = self.pod_cidr_conflict(hello, &spec);
        if conflict.is_some() {
            pod_cidrs::remove(&mut spec);
        }
        let cloud = Cloud::of(&said);
        let may_skip = hello.held.is_some();
        let take_over = |node: &mut Value| {
            take_labels(node, &allowed, hello, &cloud);
            if let Some(status) = &status {
                node["status"] = cloud.merge_first_status(&node["status"], status);
            }
            cloud.annotate(node);
            annotate(node, hello, &said);
        };
        let boot_id = |status: &Value| types::json::text(&status["nodeInfo"]["bootID"]).to_owned();
        let last_boot = self
            .replica
            .view()
            .get(&self.node_key())
            .map(|node| boot_id(&node.to_value()["status"]));
        self.change(&self.node_key(), &|current| {
            let Some(object) = current else {
                let mut node = match &returning {
                    Some(node) => node.clone(),
                    // It was deleted after the opening. The session ends at its next heartbeat.
                    None if matches!(registration, Registration::Update) => return None,
                    None => json!({
                        "kind": "Node", "apiVersion": "v1", "metadata": {"name": self.node, "labels": allowed}, "status": {},
                    }),
                };
                node["spec"] = spec.clone();
                take_over(&mut node);
                return Some((Intent::Create, vec![Operation::Create(node)]));
            };
            let mut node = object.to_value();
            take_over(&mut node);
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
        if returning.is_some() {
            let (message, now) = (deleted::return_message(&self.node), self.replica.now());
            self.write_node_event(Severity::Warning, "NodeReturned", &message, now)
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

//! What an agent writes of the pods that are bound to its node: their status, and their removal once they have stopped.

use super::{ReportError, Writer, put, validate};
use crate::agents::outbound::message;
use crate::agents::pods::{PODS, Placed};
use agent_protocol::proto::{PodGone, PodRemoved, PodStatus, ServerMessage, server_message::Kind};
use eventstore::{Change, Intent, Key, Object, What};
use serde_json::{Map, Value};
use tokio::sync::mpsc;

impl Writer {
    fn is_own(&self, pod: &Object, uid: &str) -> bool {
        pod.uid().to_string() == uid && Placed::of(pod).node == self.node
    }

    /// Whether this pod exists and is bound to the agent's node.
    pub(super) fn has_pod(&self, namespace: &str, name: &str, uid: &str) -> bool {
        let view = self.replica.view();
        let pod = view.get(&Key::new(PODS, namespace, name));
        pod.is_some_and(|pod| self.is_own(pod, uid))
    }

    pub(super) async fn write_pod_status(
        &self,
        report: &PodStatus,
        outbound: &mpsc::Sender<ServerMessage>,
    ) -> Result<(), ReportError> {
        if !self.has_pod(&report.namespace, &report.name, &report.uid) {
            // The pod is gone or was never this node's. The answer does not tell which.
            let removed = PodRemoved {
                namespace: report.namespace.clone(),
                name: report.name.clone(),
                uid: report.uid.clone(),
                revision: self.replica.view().revision,
            };
            let _ = outbound.try_send(message(Kind::PodRemoved(removed)));
            return Ok(());
        }
        let status = validate::pod_status(&report.status)?;
        let key = Key::new(PODS, report.namespace.as_str(), report.name.as_str());
        self.change(&key, |current| {
            let Some(object) = current.filter(|object| self.is_own(object, &report.uid)) else {
                return Ok(None);
            };
            let pod = with_status(&object.to_value(), &status)?;
            put(object, &pod, Intent::Status)
        })
        .await
    }

    /// All of the pod is gone from the node: the object goes, unless finalizers hold it.
    pub(super) async fn write_pod_gone(&self, report: &PodGone) -> Result<(), ReportError> {
        let key = Key::new(PODS, report.namespace.as_str(), report.name.as_str());
        // An empty or invalid last status must not keep the pod from going.
        let status = validate::pod_status(&report.status).ok();
        self.change(&key, |current| {
            let Some(object) = current.filter(|object| self.is_own(object, &report.uid)) else {
                return Ok(None);
            };
            let Some(deletion) = object.stamps.deletion else {
                return Ok(None);
            };
            let mut pod = object.to_value();
            let held = pod["metadata"]["finalizers"]
                .as_array()
                .is_some_and(|finalizers| !finalizers.is_empty());
            if !held {
                let intent = Intent::Remove {
                    reason: format!("its containers are gone from {}", self.node).into(),
                };
                return Ok(Some((
                    intent,
                    Change {
                        key: key.clone(),
                        what: What::Remove,
                    },
                )));
            }
            if let Some(Ok(last)) = status.as_ref().map(|status| with_status(&pod, status)) {
                pod = last;
            }
            // Grace 0: whoever takes the last finalizer away removes it.
            match put(object, &pod, Intent::Status)? {
                Some((
                    intent,
                    Change {
                        key,
                        what: What::Put { body, .. },
                    },
                )) => Ok(Some((
                    intent,
                    Change {
                        key,
                        what: What::Put {
                            body,
                            delete_grace_s: Some(0),
                        },
                    },
                ))),
                _ if deletion.grace_s == 0 => Ok(None),
                _ => Ok(Some((
                    Intent::Status,
                    Change {
                        key: key.clone(),
                        what: What::Put {
                            body: object.body(),
                            delete_grace_s: Some(0),
                        },
                    },
                ))),
            }
        })
        .await
    }
}

fn with_status(old: &Value, status: &Value) -> Result<Value, ReportError> {
    let mut new = old.clone();
    new["status"] = merged_status(&old["status"], status);
    validate::pod_update(old, &new)?;
    Ok(new)
}

/// The agent's status, with what others write in it carried over: conditions it does not name, the QoS class, nominations.
fn merged_status(before: &Value, said: &Value) -> Value {
    let mut status = said.as_object().cloned().unwrap_or_else(Map::new);
    for field in ["nominatedNodeName", "resourceClaimStatuses"] {
        if let (None, Some(value)) = (status.get(field), before.get(field)) {
            status.insert(field.to_owned(), value.clone());
        }
    }
    // Set at creation, and immutable.
    if let Some(class) = before.get("qosClass") {
        status.insert("qosClass".to_owned(), class.clone());
    }
    let mut conditions = status
        .get("conditions")
        .and_then(Value::as_array)
        .cloned()
        .unwrap_or_default();
    for condition in before["conditions"].as_array().into_iter().flatten() {
        if !conditions
            .iter()
            .any(|said| said["type"] == condition["type"])
        {
            conditions.push(condition.clone());
        }
    }
    status.insert("conditions".to_owned(), Value::Array(conditions));
    Value::Object(status)
}

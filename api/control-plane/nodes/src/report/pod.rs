//! What an agent writes of the pods that are bound to its node: their status, and their removal once they have stopped.

use super::{ReportError, Writer, validate};
use crate::outbound::message;
use crate::pods::PODS;
use agent_protocol::proto::{PodGone, PodRemoved, PodStatus, ServerMessage, server_message::Kind};
use encoding::scan::Part;
use eventstore::{Intent, Key, Object};
use serde_json::Value;
use tokio::sync::mpsc;
use types::deletion::{self, DeleteOptions};
use types::pod::merged_status;
use types::write::Operation;

impl Writer {
    /// A mirror pod also answers to the uid of its static pod.
    fn is_own(&self, pod: &Object, uid: &str) -> bool {
        if pod.uid().to_string() == uid {
            pod.node == self.node
        } else {
            self.mirrored_uid(pod).as_deref() == Some(uid)
        }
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
        self.warn_of_ignored_fields(report).await?;
        let key = Key::new(PODS, report.namespace.as_str(), report.name.as_str());
        self.change(&key, &|current| {
            let object = current.filter(|object| self.is_own(object, &report.uid))?;
            // A session that starts afresh repeats the status of every pod.
            let stored = object.part(&Part::Only(&[("status", Part::All)]))["status"].take();
            let status = Some(merged_status(&stored, &status))
                .filter(|merged| !types::json::equal(merged, &stored))?;
            let mut pod = object.part(&Part::AllBut(&[("status", Part::Nothing)]));
            pod["status"] = status;
            Some((Intent::Status, vec![Operation::Status(pod)]))
        })
        .await
    }

    /// A terminating pod has left the node, so its grace period ends. Only finalizers can still hold it.
    pub(super) async fn write_pod_gone(&self, report: &PodGone) -> Result<(), ReportError> {
        let key = Key::new(PODS, report.namespace.as_str(), report.name.as_str());
        let finish = async |status: Option<&Value>| {
            let decide = |current: Option<&Object>| {
                let object = current
                    .filter(|object| self.is_own(object, &report.uid) && object.is_terminating())?;
                let (pod, delete) = (
                    object.to_value(),
                    Operation::Delete(DeleteOptions::immediately()),
                );
                if !deletion::has_finalizers(&pod, false) {
                    let reason = format!("its containers are gone from {}", self.node).into();
                    return Some((Intent::Remove { reason }, vec![delete]));
                }
                let last = status.map(|status| Operation::Status(with_status(pod, status)));
                Some((Intent::Status, last.into_iter().chain([delete]).collect()))
            };
            self.change(&key, &decide).await
        };
        // An empty or invalid last status must not keep the pod.
        let status = validate::pod_status(&report.status).ok();
        // This report may have replaced the one with the final phase, which watchers must see before the pod goes.
        let final_phase = |current: Option<&Object>| {
            let (pod, status) = (
                current
                    .filter(|object| self.is_own(object, &report.uid) && object.is_terminating())?
                    .to_value(),
                status.as_ref()?,
            );
            let is_news = matches!(status["phase"].as_str(), Some("Succeeded" | "Failed"))
                && pod["status"]["phase"] != status["phase"];
            (is_news && !deletion::has_finalizers(&pod, false)).then(|| {
                (
                    Intent::Status,
                    vec![Operation::Status(with_status(pod, status))],
                )
            })
        };
        let _ = self.change(&key, &final_phase).await;
        match finish(status.as_ref()).await {
            Err(ReportError::Invalid(_)) if status.is_some() => finish(None).await,
            result => result,
        }
    }
}

fn with_status(mut pod: Value, status: &Value) -> Value {
    pod["status"] = merged_status(&pod["status"], status);
    pod
}

//! Creates and deletes the mirror pods of an agent's static pods, within the limits of Kubernetes' NodeRestriction.

use super::{ReportError, Writer, validate};
use crate::pods::PODS;
use crate::{AgentIdentity, Hub, validate_static_pod};
use agent_protocol::proto::MirrorPodRequest;
use agent_protocol::proto::mirror_pod_request::Action;
use eventstore::{Intent, Key, Object};
use serde_json::json;
use tonic::Status;
use types::deletion::DeleteOptions;
use types::json::text;
use types::pod::MIRROR_ANNOTATION;
use types::write::Operation;

impl Hub {
    /// Writes under the epoch of the caller's session, which must be with this server. Repeating a write does no harm.
    pub async fn write_mirror(
        &self,
        identity: &AgentIdentity,
        request: &MirrorPodRequest,
    ) -> Result<(), Status> {
        let refusal = || Status::permission_denied("the certificate does not belong to a node");
        let node = identity.node().ok_or_else(refusal)?;
        let epoch = self.sessions().get(node).map(|session| session.epoch);
        let epoch = epoch.ok_or_else(|| Status::unavailable("the node has no session here"))?;
        let writer = Writer::new(self.registry().clone(), node, epoch);
        let key = Key::new(PODS, request.namespace.as_str(), request.name.as_str());
        let written = match &request.action {
            Some(Action::Create(pod)) => writer.create_mirror(&key, pod).await,
            Some(Action::DeleteUid(uid)) => writer.delete_mirror(&key, uid).await,
            None => Err(ReportError::Invalid("the request has no action".to_owned())),
        };
        written.map_err(|error| match error {
            ReportError::Later(why) => Status::unavailable(why),
            other => Status::failed_precondition(other.to_string()),
        })
    }
}

impl Writer {
    /// The uid of the static pod, if `pod` is a mirror pod of this node.
    pub(super) fn mirrored_uid(&self, pod: &Object) -> Option<String> {
        let object = (pod.node == self.node).then(|| pod.to_value())?;
        let uid = object["metadata"]["annotations"][MIRROR_ANNOTATION].as_str();
        uid.map(str::to_owned)
    }

    async fn create_mirror(&self, key: &Key, pod: &[u8]) -> Result<(), ReportError> {
        let invalid = |why: &str| ReportError::Invalid(why.to_owned());
        let said = validate::parse("the static pod", pod)?;
        let said = validate_static_pod(said).map_err(ReportError::Invalid)?;
        let (metadata, uid) = (&said["metadata"], text(&said["metadata"]["uid"]));
        if uid.is_empty() || said["spec"]["nodeName"] != self.node.as_str() {
            return Err(invalid(
                "a static pod needs a uid, and spec.nodeName set to its node",
            ));
        }
        let node = self
            .replica
            .view()
            .get(&Key::node_object(&self.node))
            .cloned();
        let node = node.ok_or_else(|| invalid("the Node does not exist"))?;
        let owner = json!({"apiVersion": "v1", "kind": "Node", "name": self.node, "uid": node.uid().to_string(), "controller": true});
        let mut mirror = json!({
            "apiVersion": "v1", "kind": "Pod", "spec": said["spec"],
            "metadata": {
                "name": key.name.as_str(), "namespace": key.namespace.as_str(), "ownerReferences": [owner],
                "labels": metadata["labels"], "annotations": metadata["annotations"],
            },
        });
        mirror["metadata"]["annotations"][MIRROR_ANNOTATION] = json!(uid);
        types::json::drop_nulls(&mut mirror);
        self.change(key, &|current| {
            let create = || (Intent::Create, vec![Operation::Create(mirror.clone())]);
            current.is_none().then(create)
        })
        .await?;
        match self.replica.view().get(key) {
            Some(stored) if self.mirrored_uid(stored).is_none() => {
                Err(invalid("another pod already has this name"))
            }
            _ => Ok(()),
        }
    }

    async fn delete_mirror(&self, key: &Key, uid: &str) -> Result<(), ReportError> {
        self.change(key, &|current| {
            self.mirrored_uid(current.filter(|pod| pod.uid().to_string() == uid)?)?;
            let reason = format!("{} has removed or replaced this mirror pod", self.node).into();
            let delete = Operation::Delete(DeleteOptions::immediately());
            Some((Intent::Remove { reason }, vec![delete]))
        })
        .await
    }
}

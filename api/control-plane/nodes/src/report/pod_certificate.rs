//! Creates the PodCertificateRequest for an agent's order, and reads the signer's answer. Only the public key comes from the agent.

use admission::plugins::node_restriction::pod_certificates::identity;
use agent_protocol::proto::{CertificateOrder, PodCertificate};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use eventstore::{Digest, Intent, Key, Time};
use kinds::resources::certificates::pod_request::state;
use serde_json::{Value, json};
use types::certificates::{POD_REQUESTS, projected};
use types::json::{drop_nulls, text};
use types::write::Operation;

use super::{ReportError, Writer};

impl Writer {
    pub(crate) async fn order_certificate(
        &self,
        pod: &Value,
        order: &CertificateOrder,
    ) -> Result<PodCertificate, ReportError> {
        let get = |key: &Key| {
            self.replica
                .view()
                .get(key)
                .map_or_default(|it| it.to_value())
        };
        let (_, source) = projected(pod, "podCertificate")
            .nth(order.position as usize)
            .ok_or_else(|| {
                ReportError::Invalid("the pod projects no such certificate".to_owned())
            })?;
        let mut spec = identity(&self.node, pod, &get).map_err(ReportError::Invalid)?;
        spec["signerName"] = source["signerName"].clone();
        spec["maxExpirationSeconds"] = source["maxExpirationSeconds"].clone();
        spec["unverifiedUserAnnotations"] = source["userAnnotations"].clone();
        spec["stubPKCS10Request"] = json!(BASE64_STANDARD.encode(&order.stub));
        let digest = Digest::of(&[spec.to_string().as_bytes()]).to_string();
        let key = Key::new(
            POD_REQUESTS,
            text(&pod["metadata"]["namespace"]),
            format!("req-{digest:.24}"),
        );
        if get(&key).is_null() {
            let owner = json!({"apiVersion": "v1", "kind": "Pod", "name": spec["podName"], "uid": spec["podUID"]});
            let metadata =
                json!({"name": key.name, "namespace": key.namespace, "ownerReferences": [owner]});
            let mut request = json!({"kind": "PodCertificateRequest", "apiVersion": "certificates.k8s.io/v1", "metadata": metadata, "spec": spec});
            drop_nulls(&mut request);
            self.change(&key, &|current| {
                current
                    .is_none()
                    .then(|| (Intent::Create, vec![Operation::Create(request.clone())]))
            })
            .await?;
        }
        let (request, signer, now) = (get(&key), text(&source["signerName"]), self.replica.now());
        let status = &request["status"];
        match state(&request) {
            "Issued" => Ok(PodCertificate {
                chain: text(&status["certificateChain"]).to_owned(),
                refresh_in_ms: Time::parse(text(&status["beginRefreshAt"]))
                    .unwrap_or(now)
                    .since_ms(now),
                expires_in_ms: Time::parse(text(&status["notAfter"]))
                    .unwrap_or(now)
                    .since_ms(now),
            }),
            "Pending" => Err(ReportError::Later(format!(
                "the signer {signer} has not answered the PodCertificateRequest {}",
                key.name
            ))),
            answer => Err(ReportError::Denied(format!(
                "the signer {signer} answered {answer}: {}",
                ["reason", "message"]
                    .map(|it| text(&status["conditions"][0][it]))
                    .join(": ")
            ))),
        }
    }
}

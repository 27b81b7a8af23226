//! A new CertificateSigningRequest records who asked, and may not ask the API's signer for the group `system:masters`
//! (Kubernetes: `CertificateSubjectRestriction`).

use super::{Attributes, Effects, Overlay, Plugin};
use crate::kind::Checked;
use crate::resources::certificates::request::{RESOURCE, pem};
use eventstore::Actor;
use serde_json::{Value, json};
use types::json::take_from;

const IDENTITY_FIELDS: [&str; 4] = ["username", "uid", "groups", "extra"];
const CLIENT_SIGNER: &str = "kubernetes.io/kube-apiserver-client";

pub(super) struct SigningRequests;

impl Plugin for SigningRequests {
    fn handles(&self, request: &Attributes) -> bool {
        request.creates(RESOURCE)
    }

    fn mutate(&self, request: &Attributes, object: &mut Value, _: &Overlay) -> Checked<()> {
        let identity = identity(request.actor);
        for key in IDENTITY_FIELDS {
            take_from(&identity, &mut object["spec"], key);
        }
        Ok(())
    }

    fn validate(
        &self,
        request: &Attributes,
        object: &Value,
        _: &Overlay,
        _: &mut Effects,
    ) -> Checked<()> {
        let (spec, identity) = (&object["spec"], identity(request.actor));
        if let Some(key) = IDENTITY_FIELDS
            .iter()
            .find(|key| spec[**key] != identity[**key])
        {
            return Err(
                request.forbidden(&format!("an admission webhook may not change spec.{key}"))
            );
        }
        let asks_for_masters =
            |groups: Vec<String>| groups.iter().any(|group| group == "system:masters");
        if spec["signerName"] == CLIENT_SIGNER
            && pem::organizations(&spec["request"]).is_ok_and(asks_for_masters)
        {
            return Err(request.forbidden(&format!(
                "use of {CLIENT_SIGNER} signer with system:masters group is not allowed"
            )));
        }
        Ok(())
    }
}

fn identity(actor: &Actor) -> Value {
    match actor {
        Actor::User { user, groups, .. } if groups.is_empty() => json!({"username": user}),
        Actor::User { user, groups, .. } => json!({"username": user, "groups": groups}),
        Actor::Reconciler { .. } | Actor::Agent { .. } | Actor::Server { .. } => json!({}),
    }
}

//! Writing a signer's ClusterTrustBundle needs the verb `attest` on the signer (Kubernetes: `ClusterTrustBundleAttest`), and answering a
//! PodCertificateRequest needs `sign`.

use super::signing_requests::require_right;
use crate::{Attributes, Effects, Overlay, Plugin, Verb};
use kinds::kind::Checked;
use serde_json::Value;
use types::certificates::{POD_REQUESTS, TRUST_BUNDLES};
use types::json::text;

pub(super) struct SignerRights;

impl Plugin for SignerRights {
    fn handles(&self, request: &Attributes) -> bool {
        request.verb != Verb::Delete
            && matches!(&*request.key.resource, POD_REQUESTS | TRUST_BUNDLES)
    }

    fn validate(
        &self,
        request: &Attributes,
        object: &Value,
        _: &Overlay,
        _: &mut Effects,
    ) -> Checked<()> {
        let signer = text(&object["spec"]["signerName"]);
        let changes = |field: &str| {
            request
                .old
                .is_none_or(|old| old.pointer(field) != object.pointer(field))
        };
        match &*request.key.resource {
            // Pods select bundles by their labels.
            TRUST_BUNDLES
                if !signer.is_empty()
                    && ["/spec", "/metadata/labels", "/metadata/annotations"]
                        .into_iter()
                        .any(changes) =>
            {
                require_right(request, "attest", signer)
            }
            POD_REQUESTS if request.verb == Verb::Update && changes("/status") => {
                require_right(request, "sign", signer)
            }
            _ => Ok(()),
        }
    }
}

//! A new CertificateSigningRequest records who asked, and may not ask the API's signer for a reserved group. Approving and signing need
//! a right on the signer (Kubernetes: `CertificateSubjectRestriction`, `CertificateApproval`, `CertificateSigning`).

use crate::{Attributes, Effects, Overlay, Plugin, Verb};
use encoding::go::go_quote;
use eventstore::Actor;
use kinds::kind::Checked;
use kinds::resources::certificates::request::{CLIENT_SIGNER, RESERVED_GROUPS, RESOURCE, pem};
use serde_json::{Value, json};
use types::access::Access;
use types::json::{items, take_from, text};

const IDENTITY_FIELDS: [&str; 4] = ["username", "uid", "groups", "extra"];

pub(super) struct SigningRequests;

impl Plugin for SigningRequests {
    fn handles(&self, request: &Attributes) -> bool {
        request.verb != Verb::Delete && &*request.key.resource == RESOURCE
    }

    fn mutate(&self, request: &Attributes, object: &mut Value, _: &Overlay) -> Checked<()> {
        if request.verb == Verb::Create {
            let identity = identity(request);
            for key in IDENTITY_FIELDS {
                take_from(&identity, &mut object["spec"], key);
            }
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
        let Some(old) = request.old else {
            return validate_create(request, &object["spec"]);
        };
        let (before, after) = (&old["status"], &object["status"]);
        let signs = before["certificate"] != after["certificate"]
            || items(&before["conditions"]) != items(&after["conditions"]);
        let signer = text(&old["spec"]["signerName"]);
        match request.subresource {
            "approval" => require_right(request, "approve", signer),
            "status" if signs => require_right(request, "sign", signer),
            _ => Ok(()),
        }
    }
}

fn validate_create(request: &Attributes, spec: &Value) -> Checked<()> {
    let identity = identity(request);
    let mut fields = IDENTITY_FIELDS.iter();
    if let Some(key) = fields.find(|key| spec[**key] != identity[**key]) {
        return Err(request.forbidden(&format!("an admission webhook may not change spec.{key}")));
    }
    if spec["signerName"] != CLIENT_SIGNER {
        return Ok(());
    }
    let groups = pem::organizations(&spec["request"]).unwrap_or_default();
    let mut groups = groups.iter();
    match groups.find(|group| RESERVED_GROUPS.contains(&group.as_str())) {
        Some(group) => Err(request.forbidden(&format!(
            "use of {CLIENT_SIGNER} signer with {group} group is not allowed"
        ))),
        None => Ok(()),
    }
}

/// The right is on the signer's name, or on `DOMAIN/*`. The built-in approver and signers have no requester.
pub(super) fn require_right(request: &Attributes, verb: &str, signer: &str) -> Checked<()> {
    let Some(requester) = request.requester else {
        return Ok(());
    };
    let may = |name: &str| {
        requester.may(&Access {
            version: "*".to_owned(),
            ..Access::to(verb, "certificates.k8s.io", "signers", "", name)
        })
    };
    let domain = signer.split('/').next().unwrap_or_default();
    if may(signer) || may(&format!("{domain}/*")) {
        return Ok(());
    }
    Err(request.forbidden(&format!(
        "user not permitted to {verb} requests with signerName {}",
        go_quote(signer)
    )))
}

fn identity(request: &Attributes) -> Value {
    if let Some(requester) = request.requester {
        return requester.user().to_value();
    }
    match request.actor {
        Actor::User { user, groups, .. } if groups.is_empty() => json!({"username": user}),
        Actor::User { user, groups, .. } => json!({"username": user, "groups": groups}),
        Actor::Reconciler { .. }
        | Actor::Agent { .. }
        | Actor::Server { .. }
        | Actor::Mirrored(_) => json!({}),
    }
}

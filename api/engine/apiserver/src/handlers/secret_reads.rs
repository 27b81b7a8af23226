//! Tells the access history which Secrets a response of the Kubernetes API shows the values of, or masks them at the caller's request.

use crate::access_log::{AccessLog, Sender};
use crate::conversion::restamp;
use crate::request::negotiate::Form;
use crate::request::{RequestContext, Target};
use crate::response::through;
use eventstore::{Key, Object};
use kinds::mask;
use kinds::table::IncludeObject;
use std::sync::Arc;
use types::error::StatusError;

/// `kubectl apply` keeps the values in this annotation, so the metadata alone shows them.
const COPY: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// For the decrypted objects of a get or a list. `showSecrets=false` masks a table or metadata. A whole object is never masked, so that
/// nobody applies a mask.
pub(super) fn mask_or_record(
    call: &RequestContext,
    target: &Target,
    objects: &mut [Arc<Object>],
) -> Result<(), StatusError> {
    let Some(reads) = SecretReads::of(call, target) else {
        return Ok(());
    };
    if !call.query.is_off("showSecrets") || call.accept()?.form == Form::Whole {
        reads.record(objects.iter());
        return Ok(());
    }

    through(objects.len(), || {
        objects.iter_mut().try_for_each(|secret| {
            let mut value = secret.to_value();
            mask::object(&target.kind, &mut value);
            restamp(secret, &value)
        })
    })
}

pub(super) struct SecretReads {
    log: AccessLog,
    sender: Sender,
    route: String,
    shown: IncludeObject,
}

impl SecretReads {
    /// None for any other kind.
    pub fn of(call: &RequestContext, target: &Target) -> Option<Self> {
        if target.kind.strategy.sensitive_fields().is_empty() {
            return None;
        }
        let shown = match call.accept().ok()?.form {
            Form::Whole => IncludeObject::Object,
            Form::Partial => IncludeObject::Metadata,
            Form::Table => call.include().ok()?,
        };
        let part = if shown == IncludeObject::Metadata {
            " of annotations"
        } else {
            ""
        };
        let route = format!(
            "{}{part}{}",
            call.info.verb,
            if call.info.at.is_some() {
                " in the past"
            } else {
                ""
            }
        );
        Some(Self {
            log: call.registry().access_log().clone(),
            sender: call.sender(),
            route,
            shown,
        })
    }

    /// `secrets` are decrypted.
    pub fn record<'a>(&self, secrets: impl IntoIterator<Item = &'a Arc<Object>>) {
        let shown = secrets.into_iter().filter(|secret| match self.shown {
            IncludeObject::Object => true,
            IncludeObject::Metadata => String::from_utf8_lossy(&secret.bytes).contains(COPY),
            IncludeObject::None => false,
        });
        self.record_keys(shown.map(|secret| &secret.key));
    }

    pub fn record_keys<'a>(&self, keys: impl IntoIterator<Item = &'a Key>) {
        self.log.read(&self.sender, keys, &self.route);
    }
}

//! PersistentVolumeClaimResize: a claim may ask for more storage only if its class has `allowVolumeExpansion`.

use crate::{Attributes, Effects, Origin, Overlay, Plugin, Verb};
use eventstore::Key;
use kinds::kind::Checked;
use kinds::resources::core::persistentvolume::class_of;
use kinds::resources::core::persistentvolumeclaim::requested;
use kinds::resources::storage::storageclass;
use serde_json::Value;

pub(super) struct ClaimResize;

impl Plugin for ClaimResize {
    fn handles(&self, request: &Attributes) -> bool {
        request.verb == Verb::Update
            && request.key.resource == "persistentvolumeclaims"
            && request.subresource.is_empty()
            && request.origin != Origin::Restore
    }

    /// Validation has already refused the expansion of a claim that is not bound.
    fn validate(
        &self,
        request: &Attributes,
        claim: &Value,
        cluster: &Overlay,
        _: &mut Effects,
    ) -> Checked<()> {
        let Some(old) = request.old.filter(|old| requested(claim) > requested(old)) else {
            return Ok(());
        };
        let name = class_of(claim).filter(|name| class_of(old) == Some(name));
        let class = name.and_then(|name| cluster.get(&Key::new(storageclass::RESOURCE, "", name)));
        if class.is_some_and(|class| class.to_value()["allowVolumeExpansion"] == true) {
            return Ok(());
        }
        Err(request.forbidden(
            "only dynamically provisioned pvc can be resized and the storageclass that provisions the pvc must support resize",
        ))
    }
}

//! While a server of release 0.3 can be a member, refuses what that release would ignore or get wrong: the kinds of Kubernetes 1.37, and an
//! autoscaler with `minReplicas: 0`, whose target it would leave at zero for ever.

use crate::{Attributes, Effects, Overlay, Plugin, Verb};
use kinds::kind::Checked;
use serde_json::Value;
use types::certificates::{POD_REQUESTS, TRUST_BUNDLES};

const AUTOSCALERS: &str = "autoscaling/horizontalpodautoscalers";
const RESOURCES: [&str; 5] = [
    AUTOSCALERS,
    POD_REQUESTS,
    TRUST_BUNDLES,
    "resource.k8s.io/devicetaintrules",
    "storagemigration.k8s.io/storageversionmigrations",
];

pub(super) struct UnfinishedUpgrade;

impl Plugin for UnfinishedUpgrade {
    fn handles(&self, request: &Attributes) -> bool {
        request.verb != Verb::Delete
            && request.subresource.is_empty()
            && RESOURCES.contains(&&*request.key.resource)
    }

    fn validate(
        &self,
        request: &Attributes,
        object: &Value,
        cluster: &Overlay,
        _: &mut Effects,
    ) -> Checked<()> {
        let what = match &*request.key.resource {
            _ if cluster.base().level >= eventstore::VERSION_FACTS => return Ok(()),
            AUTOSCALERS if object["spec"]["minReplicas"] != 0 => return Ok(()),
            AUTOSCALERS => "scaling to zero",
            _ => "this kind",
        };
        Err(request.forbidden(&format!(
            "{what} needs the upgrade to 0.4 to be finished; see 'reckon upgrade status'"
        )))
    }
}

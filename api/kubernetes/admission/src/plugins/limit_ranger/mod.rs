//! LimitRanger: gives containers the default requests and limits of their namespace's LimitRanges, and holds pods and volume claims to
//! the bounds of these. A restore skips it, because its objects were admitted once.

mod bounds;
mod defaults;

use crate::{Attributes, Effects, Origin, Overlay, Plugin, Verb};
use encoding::weight::Budget;
use kinds::kind::Checked;
use serde::Deserialize;
use serde_json::Value;
use types::json::or_default;
use types::quota::{PODS, VOLUME_CLAIMS};
use types::resources::ResourceList;

pub(super) const LIMIT_RANGES: &str = "limitranges";

pub(super) struct LimitRanger;

/// An item of a LimitRange's `spec.limits`.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Limit {
    r#type: String,
    #[serde(deserialize_with = "or_default")]
    min: ResourceList,
    #[serde(deserialize_with = "or_default")]
    max: ResourceList,
    #[serde(deserialize_with = "or_default")]
    max_limit_request_ratio: ResourceList,
    default: Value,
    default_request: Value,
}

impl Plugin for LimitRanger {
    fn handles(&self, request: &Attributes) -> bool {
        let is_limited = matches!(
            (&*request.key.resource, request.verb, request.subresource),
            (PODS, Verb::Create, "")
                | (PODS, Verb::Update, "resize")
                | (VOLUME_CLAIMS, Verb::Create | Verb::Update, "")
        );
        // A range must not keep the finalizers of a terminating object from being removed.
        let is_terminating = |old: &Value| !old["metadata"]["deletionTimestamp"].is_null();
        is_limited && request.origin != Origin::Restore && !request.old.is_some_and(is_terminating)
    }

    fn mutate(&self, request: &Attributes, object: &mut Value, cluster: &Overlay) -> Checked<()> {
        if request.key.resource == PODS {
            let budget = Budget::default();
            for limits in ranges(request, cluster)? {
                let applied = defaults::apply(&limits, object, &budget);
                applied.map_err(|why| {
                    request.forbidden(&format!("the LimitRanges' defaults add {why}"))
                })?;
            }
        }
        Ok(())
    }

    fn validate(
        &self,
        request: &Attributes,
        object: &Value,
        cluster: &Overlay,
        _: &mut Effects,
    ) -> Checked<()> {
        let stored = cluster.list(LIMIT_RANGES, &request.key.namespace);
        for (limits, range) in ranges(request, cluster)?.into_iter().zip(stored) {
            let refuse = |why: &str| {
                request
                    .forbidden(why)
                    .by(LIMIT_RANGES, &range.key.namespace, &range.key.name)
            };
            let violations = match &*request.key.resource {
                PODS => bounds::of_pod(&limits, object),
                _ => bounds::of_claim(&limits, object),
            };
            match &violations[..] {
                [] => {}
                [one] => return Err(refuse(one)),
                several => return Err(refuse(&format!("[{}]", several.join(", ")))),
            }
        }
        Ok(())
    }
}

/// The items of each LimitRange in the request's namespace, in the order of the ranges' names.
fn ranges(request: &Attributes, cluster: &Overlay) -> Checked<Vec<Vec<Limit>>> {
    let stored = cluster.list(LIMIT_RANGES, &request.key.namespace);
    let ranges = stored.map(|range| {
        or_default(&range.to_value()["spec"]["limits"]).map_err(|error: serde_json::Error| {
            let name = &range.key.name;
            request.forbidden(&format!("failed to read LimitRange {name}: {error}"))
        })
    });
    ranges.collect()
}

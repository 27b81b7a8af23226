//! Bounds the parts of a pod for each of which its agent does work and reports a status. Kubernetes has no such limits.

use crate::{Attributes, Effects, Overlay, Plugin, Verb};
use kinds::kind::Checked;
use serde_json::Value;
use types::json::items;
use types::quota::PODS;

const MAX_CONTAINERS: usize = 500;
const MAX_VOLUMES: usize = 2_000;
const MAX_MOUNTS: usize = 10_000;
const MAX_TOKENS: usize = 100;

pub(super) struct PodSize;

impl Plugin for PodSize {
    fn handles(&self, request: &Attributes) -> bool {
        let adds_parts = matches!(
            (request.verb, request.subresource),
            (Verb::Create, "") | (_, "ephemeralcontainers")
        );
        request.key.resource == PODS && adds_parts && !request.origin.is_restore()
    }

    fn validate(
        &self,
        request: &Attributes,
        object: &Value,
        _: &Overlay,
        _: &mut Effects,
    ) -> Checked<()> {
        let (spec, lists) = (
            &object["spec"],
            ["containers", "initContainers", "ephemeralContainers"],
        );
        let (containers, volumes) = (
            lists.iter().flat_map(|list| items(&spec[list])),
            items(&spec["volumes"]),
        );
        let mounts = containers
            .clone()
            .flat_map(|container| items(&container["volumeMounts"]));
        let sources = volumes
            .iter()
            .flat_map(|volume| items(&volume["projected"]["sources"]));
        let tokens = sources.filter(|source| source["serviceAccountToken"].is_object());
        for (count, limit, what) in [
            (containers.count(), MAX_CONTAINERS, "containers"),
            (volumes.len(), MAX_VOLUMES, "volumes"),
            (mounts.count(), MAX_MOUNTS, "volume mounts"),
            (tokens.count(), MAX_TOKENS, "service account tokens"),
        ] {
            if count > limit {
                return Err(request.forbidden(&format!(
                    "a pod may have at most {limit} {what}, and this one has {count}"
                )));
            }
        }
        Ok(())
    }
}

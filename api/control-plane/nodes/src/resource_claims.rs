//! Tells an agent the ResourceClaims of one of its pods, once all are reserved for that pod.

use agent_protocol::proto::{ClaimUse, PodVolume, ReservedClaim};
use serde::Deserialize;
use serde_json::Value;
use types::json::{items, text};
use types::pod::PodResourceClaim;
use types::quota::RESOURCE_CLAIMS;

/// `get` reads an object of the pod's namespace; null if it does not exist.
pub(crate) fn of_pod(
    get: &dyn Fn(&str, &str) -> Value,
    node: &str,
    asked: &PodVolume,
) -> Result<Vec<ReservedClaim>, String> {
    let pod = get("pods", &asked.pod);
    if pod["spec"]["nodeName"] != node || pod["metadata"]["uid"] != *asked.uid {
        return Err("this node has no such pod".to_owned());
    }
    let [spec, statuses] = [
        &pod["spec"]["resourceClaims"],
        &pod["status"]["resourceClaimStatuses"],
    ]
    .map(|it| Vec::deserialize(it).unwrap_or_default());
    PodResourceClaim::resolve(&spec, &statuses).iter().map(|entry| {
let name = entry.resource_claim_name.as_ref().ok_or_else(|| format!("the ResourceClaim for {} has not been created yet", entry.name))?;
let claim = get(RESOURCE_CLAIMS, name);
if items(&claim["status"]["reservedFor"]).iter().all(|it| it["uid"] != *asked.uid) {
return Err(format!("the ResourceClaim {name} does not exist, or is not allocated and reserved for this pod"));
}
let results = items(&claim["status"]["allocation"]["devices"]["results"]).iter();
let exclusive = results.clone().filter(|it| it["adminAccess"] != true && it["shareID"].is_null());
let uses = ["initContainers", "containers"].into_iter().flat_map(|it| items(&pod["spec"][it])).flat_map(|container| {
let own = items(&container["resources"]["claims"]).iter().filter(|it| it["name"] == *entry.name);
own.map(|it| ClaimUse { container: text(&container["name"]).to_owned(), request: text(&it["request"]).to_owned() })
});
Ok(ReservedClaim {
name: name.to_string(),
uid: text(&claim["metadata"]["uid"]).to_owned(),
drivers: results.map(|it| text(&it["driver"]).to_owned()).collect(),
devices: exclusive.map(|it| ["driver", "pool", "device"].map(|field| text(&it[field])).join("/")).collect(),
uses: uses.collect(),
})
}).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_node_gets_only_claims_that_are_reserved_for_its_pod() {
        let pod = json!({"metadata": {"uid": "p"}, "spec": {"nodeName": "n", "resourceClaims": [{"name": "gpu", "resourceClaimName": "c"}],
            "containers": [{"name": "a", "resources": {"claims": [{"name": "gpu"}]}}, {"name": "b"}]}});
        let results = json!([{"driver": "d", "pool": "p", "device": "0"}, {"driver": "d", "pool": "p", "device": "1", "adminAccess": true}]);
        for (node, consumer, expected) in [
            ("n", "p", Some(("d/p/0".to_owned(), 1))),
            ("other", "p", None),
            ("n", "earlier", None),
        ] {
            let claim = json!({"status": {"reservedFor": [{"uid": consumer}], "allocation": {"devices": {"results": results}}}});
            let found = of_pod(
                &|resource, _| {
                    if resource == "pods" {
                        pod.clone()
                    } else {
                        claim.clone()
                    }
                },
                node,
                &PodVolume {
                    uid: "p".into(),
                    ..PodVolume::default()
                },
            );
            assert_eq!(
                found
                    .ok()
                    .map(|it| (it[0].devices.concat(), it[0].uses.len())),
                expected
            );
        }
    }
}

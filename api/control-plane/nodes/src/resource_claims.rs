//! Tells an agent the ResourceClaims of one of its pods, once all are reserved for that pod.

use agent_protocol::proto::{ClaimUse, DeviceShare, PodVolume, ReservedClaim};
use serde::Deserialize;
use serde_json::Value;
use types::json::{items, text};
use types::pod::{ExtendedClaimStatus, PodResourceClaim};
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
    let mut claims = Vec::new();
    for entry in &PodResourceClaim::resolve(&spec, &statuses) {
        let unmade = || {
            format!(
                "the ResourceClaim for {} has not been created yet",
                entry.name
            )
        };
        let name = entry.resource_claim_name.as_ref().ok_or_else(unmade)?;
        claims.push(reserved(get, name, &asked.uid, uses_of(&pod, &entry.name))?);
    }

    let extended = &pod["status"]["extendedResourceClaimStatus"];
    if extended.is_object() {
        let status = ExtendedClaimStatus::deserialize(extended).map_err(|it| it.to_string())?;
        let uses = status.request_mappings.iter().map(|it| ClaimUse {
            container: it.container_name.to_string(),
            request: it.request_name.to_string(),
        });
        let name = &status.resource_claim_name;
        claims.push(reserved(get, name, &asked.uid, uses.collect())?);
    }
    Ok(claims)
}

/// The containers that refer to an entry of `spec.resourceClaims`.
fn uses_of(pod: &Value, entry: &str) -> Vec<ClaimUse> {
    let containers = ["initContainers", "containers"].map(|it| items(&pod["spec"][it]));
    let uses = containers.into_iter().flatten().flat_map(|container| {
        let references = items(&container["resources"]["claims"]).iter();
        references
            .filter(|it| it["name"] == entry)
            .map(|it| ClaimUse {
                container: text(&container["name"]).to_owned(),
                request: text(&it["request"]).to_owned(),
            })
    });
    uses.collect()
}

fn reserved(
    get: &dyn Fn(&str, &str) -> Value,
    name: &str,
    pod_uid: &str,
    uses: Vec<ClaimUse>,
) -> Result<ReservedClaim, String> {
    let claim = get(RESOURCE_CLAIMS, name);
    let mut consumers = items(&claim["status"]["reservedFor"]).iter();
    if !consumers.any(|it| it["uid"] == pod_uid) {
        return Err(format!(
            "the ResourceClaim {name} does not exist, or is not allocated and reserved for this pod"
        ));
    }

    let mut reserved = ReservedClaim {
        name: name.to_owned(),
        uid: text(&claim["metadata"]["uid"]).to_owned(),
        uses,
        ..ReservedClaim::default()
    };
    for result in items(&claim["status"]["allocation"]["devices"]["results"]) {
        reserved.drivers.push(text(&result["driver"]).to_owned());
        let device = ["driver", "pool", "device"].map(|it| text(&result[it]));
        let device = device.join("/");
        match result["shareID"].as_str().map(str::to_owned) {
            _ if result["adminAccess"] == true => {}
            Some(id) => reserved.shares.push(DeviceShare { device, id }),
            None => reserved.devices.push(device),
        }
    }
    Ok(reserved)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_claim_for_extended_resources_comes_with_its_containers_and_shares() {
        let mappings =
            json!([{"containerName": "a", "resourceName": "a.io/gpu", "requestName": "r"}]);
        let status = json!({"resourceClaimName": "c", "requestMappings": mappings});
        let pod = json!({"metadata": {"uid": "p"}, "spec": {"nodeName": "n"}, "status": {"extendedResourceClaimStatus": status}});
        let results = json!([{"driver": "d", "pool": "p", "device": "0", "shareID": "s"}]);
        let claim = json!({"status": {"reservedFor": [{"uid": "p"}], "allocation": {"devices": {"results": results}}}});
        let get = |resource: &str, _: &str| match resource {
            "pods" => pod.clone(),
            _ => claim.clone(),
        };
        let asked = PodVolume {
            uid: "p".into(),
            ..PodVolume::default()
        };

        let expected = ReservedClaim {
            name: "c".into(),
            drivers: vec!["d".into()],
            uses: vec![ClaimUse {
                container: "a".into(),
                request: "r".into(),
            }],
            shares: vec![DeviceShare {
                device: "d/p/0".into(),
                id: "s".into(),
            }],
            ..ReservedClaim::default()
        };
        assert_eq!(of_pod(&get, "n", &asked), Ok(vec![expected]));
    }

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

//! Checks a Service's IP families against its `ipFamilyPolicy` and the cluster's Service ranges (KEP-563). A family is `true` for IPv6.

use super::has_manual_endpoints;
use serde_json::Value;
use std::net::IpAddr;
use types::error::FieldError;
use types::json::{items, text};

const POLICY: &str = "spec.ipFamilyPolicy";
/// The lists with one entry for each family, and what errors call one entry and several.
const LISTS: [(&str, &str, &str); 2] = [
    ("clusterIPs", "cluster IP", "cluster IPs"),
    ("ipFamilies", "IP family", "IP families"),
];

/// Returns the families that the Service may be given addresses of, the default one first. An update to `SingleStack` loses its second
/// family here. A Service that is `restored` may have fewer families than its policy requires.
pub fn admit_families(
    old: Option<&Value>,
    new: &mut Value,
    cluster: &[bool],
    restored: bool,
) -> Result<Vec<bool>, Vec<FieldError>> {
    let (old, spec) = (old.map(|old| &old["spec"]), &mut new["spec"]);
    let is_same = |key: &&str| old.is_some_and(|old| old[*key] == spec[*key]);
    let fields = ["type", "ipFamilyPolicy", "clusterIPs", "ipFamilies"];
    // A Service keeps its families when the cluster gains one.
    if spec["type"] == "ExternalName" || fields.iter().all(is_same) {
        return Ok(items(&spec["ipFamilies"]).iter().map(is_ipv6).collect());
    }
    let mut errors = apply_policy(old, spec);
    if errors.is_empty() {
        errors = unconfigured(spec, cluster, restored);
    }
    if errors.is_empty() {
        Ok(cluster.to_vec())
    } else {
        Err(errors)
    }
}

fn is_ipv6(family: &Value) -> bool {
    family == "IPv6"
}

fn apply_policy(old: Option<&Value>, spec: &mut Value) -> Vec<FieldError> {
    let policy = spec["ipFamilyPolicy"].clone();
    let mut errors = Vec::new();
    for (key, one, several) in LISTS {
        let before = old.map_or(&[][..], |old| items(&old[key]));
        let Some(list) = spec.get_mut(key).and_then(Value::as_array_mut) else {
            continue;
        };
        let fault = if policy != "SingleStack" {
            (before.len() > 1 && list.len() == 1)
                .then(|| format!("must be 'SingleStack' to release the secondary {one}"))
        } else if list.as_slice() == before {
            list.truncate(1);
            None
        } else {
            (list.len() > 1).then(|| {
                format!("must be 'RequireDualStack' or 'PreferDualStack' when multiple {several} are specified")
            })
        };
        errors.extend(fault.map(|fault| FieldError::invalid(POLICY, policy.clone(), fault)));
    }
    errors
}

fn unconfigured(spec: &Value, cluster: &[bool], restored: bool) -> Vec<FieldError> {
    let (families, mut errors) = (items(&spec["ipFamilies"]), Vec::new());
    let named = items(&spec["clusterIPs"]).iter().enumerate();
    for (index, address) in named.skip(families.len()) {
        if let Ok(address) = text(address).parse::<IpAddr>()
            && !cluster.contains(&address.is_ipv6())
        {
            let family = if address.is_ipv6() { "IPv6" } else { "IPv4" };
            errors.push(FieldError::invalid(
                format!("spec.clusterIPs[{index}]"),
                spec["clusterIPs"].clone(),
                format!("{family} is not configured on this cluster"),
            ));
        }
    }
    if !errors.is_empty() || has_manual_endpoints(spec) {
        return errors;
    }
    if spec["ipFamilyPolicy"] == "RequireDualStack" && cluster.len() < 2 && !restored {
        let fault = "this cluster is not configured for dual-stack services";
        errors.push(FieldError::invalid(POLICY, "RequireDualStack", fault));
    }
    for (index, family) in families.iter().enumerate() {
        if !cluster.contains(&is_ipv6(family)) {
            errors.push(FieldError::invalid(
                format!("spec.ipFamilies[{index}]"),
                family.clone(),
                "not configured on this cluster",
            ));
        }
    }
    errors
}

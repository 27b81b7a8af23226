//! The rules for a pod's Windows options, which only a stock kubelet reads.

use super::each;
use crate::resources::checks::Findings;
use serde_json::Value;
use types::names;

pub(super) fn validate(spec: &Value, path: &str, found: &mut Findings) {
    let of_pod = options(spec, path, found);
    let mut kinds = Vec::new();
    for key in ["containers", "initContainers"] {
        for (container, at) in each(spec, path, key) {
            let own = options(container, &at, found);
            if let (Some(own), Some(of_pod)) = (own, of_pod)
                && own != of_pod
            {
                let at = format!("{at}.securityContext.windowsOptions.hostProcess");
                found.invalid(at, own, "must be the same as the pod's");
            }
            kinds.push(own.or(of_pod) == Some(true));
        }
    }
    if kinds.contains(&true) && kinds.contains(&false) {
        found.invalid(
            path,
            "",
            "either all containers are host processes, or none is",
        );
    }
    if kinds.contains(&true) && spec["hostNetwork"] != true {
        found.invalid(
            format!("{path}.hostNetwork"),
            false,
            "must be true for host processes",
        );
    }
}

/// Returns `hostProcess`.
fn options(holder: &Value, path: &str, found: &mut Findings) -> Option<bool> {
    let options = holder["securityContext"].get("windowsOptions")?;
    found.format_if_set(
        format!("{path}.securityContext.windowsOptions.gmsaCredentialSpecName"),
        &options["gmsaCredentialSpecName"],
        names::subdomain,
    );
    options["hostProcess"].as_bool()
}

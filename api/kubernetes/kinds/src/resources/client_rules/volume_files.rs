//! The rules for the mode of an `emptyDir`, and for the owners of the files that a volume projects.

use super::each;
use crate::resources::checks::Findings;
use crate::resources::core::pod::validation::user_id;
use serde_json::Value;
use types::json::items;

/// With the sticky bit.
const DIRECTORY_MODE_MAX: i64 = 0o1777;

pub(super) fn validate(volume: &Value, path: &str, found: &mut Findings) {
    if let Some(mode) = volume["emptyDir"]["mode"].as_i64()
        && !(0..=DIRECTORY_MODE_MAX).contains(&mode)
    {
        let why = "must be a number between 0 and 01777 (octal), both inclusive";
        found.invalid(format!("{path}.emptyDir.mode"), mode, why);
    }

    for key in ["secret", "configMap", "downwardAPI", "projected"] {
        if let Some(user) = volume[key].get("defaultUser") {
            user_id(user, format!("{path}.{key}.defaultUser"), found);
        }
    }
    owners(volume, path, found);
    for (source, at) in each(
        &volume["projected"],
        &format!("{path}.projected"),
        "sources",
    ) {
        owners(source, &at, found);
    }
}

/// `holder` is a volume, or a source of a projected volume.
fn owners(holder: &Value, path: &str, found: &mut Findings) {
    for key in ["secret", "configMap"] {
        for (file, at) in each(&holder[key], &format!("{path}.{key}"), "items") {
            user_id(&file["user"], format!("{at}.user"), found);
        }
    }
    // As in Kubernetes, this path has no index.
    for file in items(&holder["downwardAPI"]["items"]) {
        user_id(&file["user"], format!("{path}.downwardAPI.user"), found);
    }
    for key in [
        "serviceAccountToken",
        "clusterTrustBundle",
        "podCertificate",
    ] {
        if let Some(user) = holder[key].get("user") {
            user_id(user, format!("{path}.{key}.user"), found);
        }
    }
}

//! Validates `spec.conversion`. The paths in errors are those of Kubernetes' internal type.

use crate::resources::apiextensions::names;
use crate::resources::checks::Findings;
use crate::resources::client_config::{self, is_valid_ca_bundle};
use serde_json::Value;
use std::collections::BTreeSet;
use types::json::{items, text};

const CONFIG: &str = "spec.conversion.webhookClientConfig";
const REVIEW_VERSIONS: &str = "spec.conversion.conversionReviewVersions";

/// `established` is the old `spec.conversion` of a definition that is served.
pub(super) fn validate(conversion: &Value, established: Option<&Value>, found: &mut Findings) {
    if conversion.is_null() {
        return;
    }
    found.one_of(
        "spec.conversion.strategy",
        &conversion["strategy"],
        &["None", "Webhook"],
    );
    let (config, versions) = (
        &conversion["webhook"]["clientConfig"],
        &conversion["webhook"]["conversionReviewVersions"],
    );
    if conversion["strategy"] != "Webhook" {
        for (path, is_set) in [
            (CONFIG, !config.is_null()),
            (REVIEW_VERSIONS, !items(versions).is_empty()),
        ] {
            if is_set {
                found.forbidden(
                    path,
                    "should not be set when strategy is not set to Webhook",
                );
            }
        }
        return;
    }
    match config {
        Value::Null => found.required(CONFIG, "required when strategy is set to Webhook"),
        _ => client_config::validate(config, CONFIG, found),
    }
    // Charts install a placeholder that an injector replaces, so only a working bundle is protected from a broken one.
    let worked = established
        .is_some_and(|old| is_valid_ca_bundle(&old["webhook"]["clientConfig"]["caBundle"]));
    if worked && !is_valid_ca_bundle(&config["caBundle"]) {
        let detail = "unable to load root certificates: unable to parse bytes as PEM block";
        found.invalid(
            format!("{CONFIG}.caBundle"),
            config["caBundle"].clone(),
            detail,
        );
    }
    validate_review_versions(versions, found);
}

fn validate_review_versions(versions: &Value, found: &mut Findings) {
    let mut seen = BTreeSet::new();
    for (index, version) in items(versions).iter().map(text).enumerate() {
        let path = format!("{REVIEW_VERSIONS}[{index}]");
        if seen.insert(version) {
            names::check_label(version, path, found)
        } else {
            found.invalid(path, version, "duplicate version")
        }
    }
    if seen.is_empty() {
        found.required(REVIEW_VERSIONS, "");
    } else if !seen.contains("v1") && !seen.contains("v1beta1") {
        found.invalid(
            REVIEW_VERSIONS,
            versions.clone(),
            "must include at least one of v1, v1beta1",
        );
    }
}

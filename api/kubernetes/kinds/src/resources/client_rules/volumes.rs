//! The strict rules for volumes.

use super::containers::downward;
use super::each;
use crate::resources::checks::Findings;
use crate::resources::core::persistentvolume::source::validate_in_pod;
use crate::resources::core::persistentvolumeclaim::validate_spec;
use crate::resources::core::pod::validation::descending;
use crate::resources::metadata;
use serde_json::Value;
use std::collections::BTreeSet;
use types::json::{items, text};
use types::names;
use types::quantity::Quantity;

pub(super) fn validate(spec: &Value, path: &str, found: &mut Findings) {
    for (volume, at) in each(spec, path, "volumes") {
        if Quantity::from_json(&volume["emptyDir"]["sizeLimit"])
            .is_some_and(|limit| limit.sign() < 0)
        {
            found.forbidden(
                format!("{at}.emptyDir.sizeLimit"),
                "SizeLimit field must be a valid resource quantity",
            );
        }
        if let Some(source) = volume.get("csi") {
            csi(source, &format!("{at}.csi"), found);
        }
        if let Some(claim) = volume["ephemeral"].get("volumeClaimTemplate") {
            let at = format!("{at}.ephemeral.volumeClaimTemplate");
            metadata::validate_labels(
                &claim["metadata"]["labels"],
                &format!("{at}.metadata.labels"),
                found,
            );
            validate_spec(&claim["spec"], &format!("{at}.spec"), found);
        }
        if let Some(source) = volume.get("gitRepo") {
            found.requires_fields(&format!("{at}.gitRepo"), source, &["repository"]);
            descending(
                text(&source["directory"]),
                &format!("{at}.gitRepo.directory"),
                found,
            );
        }
        found.supported_if_set(
            format!("{at}.image.pullPolicy"),
            &volume["image"]["pullPolicy"],
            &["Always", "IfNotPresent", "Never"],
        );
        validate_in_pod(volume, &at, found);
        downward_files(volume, &at, found);
        projected(&volume["projected"], &format!("{at}.projected"), found);
    }
}

fn csi(source: &Value, path: &str, found: &mut Findings) {
    match text(&source["driver"]) {
        "" => found.all(&format!("{path}.driver"), "", names::subdomain("")),
        _ => found.driver_name(format!("{path}.driver"), &source["driver"]),
    }
    match source
        .get("nodePublishSecretRef")
        .map(|secret| text(&secret["name"]))
    {
        None => {}
        Some("") => found.required(format!("{path}.nodePublishSecretRef.name"), ""),
        Some(name) => found.all(&format!("{path}.name"), name, names::subdomain(name)),
    }
}

fn downward_files(holder: &Value, path: &str, found: &mut Findings) {
    for file in items(&holder["downwardAPI"]["items"]) {
        downward(file, &format!("{path}.downwardAPI"), found);
    }
}

fn projected(volume: &Value, path: &str, found: &mut Findings) {
    let mut seen = BTreeSet::new();
    for (source, at) in each(volume, path, "sources") {
        downward_files(source, &at, found);
        let certificate_files = super::certificates::validate(source, &at, found);
        let files = ["secret", "configMap", "downwardAPI"]
            .into_iter()
            .flat_map(|key| items(&source[key]["items"]));
        for name in files
            .map(|file| text(&file["path"]))
            .chain(certificate_files)
            .filter(|name| !name.is_empty() && !seen.insert(*name))
        {
            found.invalid(path, name, "conflicting duplicate paths");
        }
    }
}

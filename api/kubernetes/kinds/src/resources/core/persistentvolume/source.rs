//! The sources of a PersistentVolume: where its data is. A volume has exactly one.

use crate::resources::checks::{Findings, range};
use crate::resources::core::pod::validation::{host_path, no_way_up};
use regex::Regex;
use serde_json::Value;
use std::sync::LazyLock;
use types::json::{entries, items, text};
use types::names;

/// Each source with its required fields, in the order in which Kubernetes looks for them.
pub(super) const SOURCES: &[(&str, &[&str])] = &[
    ("hostPath", &[]),
    ("gcePersistentDisk", &["pdName"]),
    ("awsElasticBlockStore", &["volumeID"]),
    ("glusterfs", &["endpoints", "path"]),
    ("flocker", &[]),
    ("nfs", &["server", "path"]),
    ("rbd", &["monitors", "image"]),
    ("quobyte", &["registry", "volume"]),
    ("cephfs", &["monitors"]),
    ("iscsi", &["targetPortal", "iqn"]),
    ("cinder", &["volumeID"]),
    ("fc", &[]),
    ("flexVolume", &["driver"]),
    ("azureFile", &["secretName", "shareName"]),
    ("vsphereVolume", &["volumePath"]),
    ("photonPersistentDisk", &["pdID"]),
    ("portworxVolume", &["volumeID"]),
    ("azureDisk", &["diskName", "diskURI"]),
    ("scaleIO", &["gateway", "system", "volumeName"]),
    ("local", &["path"]),
    ("storageos", &["volumeName"]),
    ("csi", &["volumeHandle"]),
];

const CSI_SECRETS: &[&str] = &[
    "controllerPublishSecretRef",
    "controllerExpandSecretRef",
    "nodePublishSecretRef",
    "nodeExpandSecretRef",
];
/// The largest partition number and SCSI LUN.
const UNIT_MAX: i64 = 255;

static ISCSI_NAME: LazyLock<Regex> = LazyLock::new(|| {
    Regex::new(r"^(iqn\.[0-9]{4}-[0-9]{2}\.[A-Za-z0-9.-]+:[^,;*$|& \t\r\n]+|eui\.[A-Za-z0-9]{16}|naa\.[A-Za-z0-9]{32})$")
        .expect("the pattern is valid")
});

pub(super) fn validate(spec: &Value, path: &str, found: &mut Findings) {
    let mut given = SOURCES.iter().filter(|(key, _)| !spec[*key].is_null());
    let Some((key, required)) = given.next() else {
        return found.required(path, "must specify a volume type");
    };
    let (source, at) = (&spec[*key], format!("{path}.{key}"));
    found.requires_fields(&at, source, required);
    validate_source(key, source, &at, found);
    if *key == "local" && spec["nodeAffinity"].is_null() {
        found.required(
            format!("{path}.nodeAffinity"),
            "Local volume requires node affinity",
        );
    }
    for (key, _) in given {
        found.forbidden(
            format!("{path}.{key}"),
            "may not specify more than 1 volume type",
        );
    }
}

/// Checks the sources that a pod's volume shares with a PersistentVolume, and that have no rules of their own there.
pub(crate) fn validate_in_pod(volume: &Value, path: &str, found: &mut Findings) {
    for (key, required) in SOURCES {
        let source = &volume[*key];
        if source.is_null() || matches!(*key, "hostPath" | "nfs" | "csi") {
            continue;
        }
        let at = format!("{path}.{key}");
        found.requires_fields(&at, source, required);
        match *key {
            // A pod's reference has no namespace.
            "cinder" | "storageos" if !source["secretRef"].is_null() => {
                found.requires_fields(&format!("{at}.secretRef"), &source["secretRef"], &["name"]);
            }
            "iscsi" if source["secretRef"].is_object() => iscsi_target(source, &at, found),
            _ => validate_source(key, source, &at, found),
        }
        validate_names(key, source, &at, found);
    }
}

/// The rules that earlier releases did not apply to a PersistentVolume.
pub(crate) fn validate_names_in(spec: &Value, path: &str, found: &mut Findings) {
    for (key, _) in SOURCES {
        validate_names(key, &spec[*key], &format!("{path}.{key}"), found);
    }
}

fn validate_names(key: &str, source: &Value, path: &str, found: &mut Findings) {
    match key {
        "storageos" => {
            for field in ["volumeName", "volumeNamespace"] {
                found.format_unless_empty(format!("{path}.{field}"), &source[field], names::label);
            }
        }
        "quobyte" => {
            let registry = text(&source["registry"]);
            if !registry.is_empty() && !registry.split(',').all(|pair| pair.contains(':')) {
                let why = "must be HOST:PORT, or several of them with commas between";
                found.invalid(format!("{path}.registry"), registry, why);
            }
        }
        "flocker" => {
            let name = text(&source["datasetName"]);
            if name.contains('/') || !(name.is_empty() || source["datasetUUID"].is_null()) {
                let why = "must not contain a slash, or be given beside datasetUUID";
                found.invalid(format!("{path}.datasetName"), name, why);
            }
        }
        _ => {}
    }
}

fn validate_source(key: &str, source: &Value, path: &str, found: &mut Findings) {
    let at = |field: &str| format!("{path}.{field}");
    match key {
        "hostPath" => host_path(source, path, found),
        "local" => no_way_up(text(&source["path"]), &at("path"), found),
        "nfs" if !text(&source["path"]).starts_with('/') => {
            found.invalid(
                at("path"),
                text(&source["path"]),
                "must be an absolute path",
            );
        }
        "csi" => {
            found.driver_name(at("driver"), &source["driver"]);
            for secret in CSI_SECRETS
                .iter()
                .filter(|secret| !source[**secret].is_null())
            {
                let reference = &source[*secret];
                found.requires_format(
                    format!("{path}.{secret}.name"),
                    &reference["name"],
                    names::subdomain,
                );
                found.requires_format(
                    format!("{path}.{secret}.namespace"),
                    &reference["namespace"],
                    names::label,
                );
            }
        }
        "gcePersistentDisk" | "awsElasticBlockStore" => {
            unit(&source["partition"], at("partition"), 1, found)
        }
        "glusterfs" => found.format_if_set(
            at("endpointsNamespace"),
            &source["endpointsNamespace"],
            names::label,
        ),
        "flocker" if source["datasetName"].is_null() && source["datasetUUID"].is_null() => {
            found.required(path, "one of datasetName and datasetUUID is required");
        }
        "cinder" | "storageos" if !source["secretRef"].is_null() => {
            found.requires_fields(
                &at("secretRef"),
                &source["secretRef"],
                &["name", "namespace"],
            );
        }
        "azureFile" if source["secretNamespace"] == "" => found.required(at("secretNamespace"), ""),
        "iscsi" => iscsi(source, path, found),
        "fc" => fibre_channel(source, path, found),
        "azureDisk" => azure_disk(source, path, found),
        "flexVolume" => {
            for (option, _) in entries(&source["options"]) {
                let domain = format!(
                    ".{}",
                    option.split('/').next().unwrap_or_default().to_lowercase()
                );
                if domain.ends_with(".kubernetes.io") || domain.ends_with(".k8s.io") {
                    found.invalid(
                        format!("{path}.options[{option}]"),
                        option.as_str(),
                        "kubernetes.io and k8s.io namespaces are reserved",
                    );
                }
            }
        }
        _ => {}
    }
}

/// `first` is the lowest number that the message names: partition 0 stands for the whole disk.
fn unit(number: &Value, path: String, first: i64, found: &mut Findings) {
    if number
        .as_i64()
        .is_some_and(|number| !(0..=UNIT_MAX).contains(&number))
    {
        found.invalid(path, number.clone(), range(first, UNIT_MAX));
    }
}

fn iscsi_target(source: &Value, path: &str, found: &mut Findings) {
    for (key, shown) in [("iqn", "iqn"), ("initiatorName", "initiatorname")] {
        let name = text(&source[key]);
        if !name.is_empty() && !ISCSI_NAME.is_match(name) {
            found.invalid(format!("{path}.{shown}"), name, "must be valid format");
        }
    }
    unit(&source["lun"], format!("{path}.lun"), 0, found);
}

fn iscsi(source: &Value, path: &str, found: &mut Findings) {
    iscsi_target(source, path, found);
    if !source["secretRef"].is_null() {
        found.requires_fields(
            &format!("{path}.secretRef"),
            &source["secretRef"],
            &["name"],
        );
    } else if source["chapAuthDiscovery"] == true || source["chapAuthSession"] == true {
        found.required(format!("{path}.secretRef"), "");
    }
}

fn fibre_channel(source: &Value, path: &str, found: &mut Findings) {
    let (targets, at) = (&source["targetWWNs"], format!("{path}.targetWWNs"));
    match (
        items(targets).is_empty(),
        items(&source["wwids"]).is_empty(),
    ) {
        (true, true) => found.required(at, "must specify either targetWWNs or wwids, but not both"),
        (false, false) => found.invalid(
            at,
            targets.clone(),
            "targetWWNs and wwids can not be specified simultaneously",
        ),
        (false, true) if source["lun"].is_null() => found.required(
            format!("{path}.lun"),
            "lun is required if targetWWNs is specified",
        ),
        (false, true) => unit(&source["lun"], format!("{path}.lun"), 0, found),
        (true, false) => {}
    }
}

fn azure_disk(source: &Value, path: &str, found: &mut Findings) {
    found.supported_if_set(
        format!("{path}.cachingMode"),
        &source["cachingMode"],
        &["None", "ReadOnly", "ReadWrite"],
    );
    found.supported_if_set(
        format!("{path}.kind"),
        &source["kind"],
        &["Dedicated", "Managed", "Shared"],
    );
    let (prefix, form) = match text(&source["kind"]) {
        "Managed" => (
            "/subscriptions/",
            "/subscriptions/{sub-id}/resourcegroups/{group-name}/providers/microsoft.compute/disks/{disk-id}",
        ),
        _ => (
            "https://",
            "https://{account-name}.blob.core.windows.net/{container-name}/{disk-name}.vhd",
        ),
    };
    let uri = text(&source["diskURI"]);
    if !uri.starts_with(prefix) {
        found.not_supported(format!("{path}.diskURI"), uri, &[form]);
    }
}

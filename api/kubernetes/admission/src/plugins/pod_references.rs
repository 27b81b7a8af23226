//! The API objects that a pod names. A mirror pod may name none, because its node could then read them.

use serde_json::Value;
use types::json::{entries, items, text};
use types::pod::references::{self, CONFIG_MAPS, SECRETS, SERVICE_ACCOUNTS};

pub(super) use types::pod::MIRROR_ANNOTATION;

/// The volume types that need no API object, unless they name a Secret.
const SELF_CONTAINED: &str = "awsElasticBlockStore azureDisk cephfs cinder downwardAPI emptyDir fc flexVolume flocker gcePersistentDisk \
    gitRepo hostPath image iscsi nfs photonPersistentDisk portworxVolume projected quobyte rbd scaleIO storageos vsphereVolume";

pub(super) fn is_mirror(pod: &Value) -> bool {
    !pod["metadata"]["annotations"][MIRROR_ANNOTATION].is_null()
}

pub(super) fn projections(volume: &Value) -> &[Value] {
    items(&volume["projected"]["sources"])
}

pub(super) fn names_secret(pod: &Value) -> bool {
    names(pod, SECRETS)
}

fn names(pod: &Value, resource: &str) -> bool {
    let all = references::all(pod, text(&pod["metadata"]["name"]));
    all.iter().any(|(one, _)| one.resource == resource)
}

/// The first resource that the pod names, in Kubernetes' words.
pub fn named_resource(pod: &Value) -> Option<&'static str> {
    let spec = &pod["spec"];
    if names(pod, SERVICE_ACCOUNTS) {
        Some("serviceaccounts")
    } else if names_secret(pod) {
        Some("secrets")
    } else if names(pod, CONFIG_MAPS) {
        Some("configmaps")
    } else if !items(&spec["resourceClaims"]).is_empty() {
        Some("resourceclaims")
    } else {
        let volumes = items(&spec["volumes"]);
        let all = volumes.iter().chain(volumes.iter().flat_map(projections));
        let sources = all.flat_map(entries);
        let mut sources = sources.filter(|(field, source)| *field != "name" && !source.is_null());
        sources.find_map(|(field, _)| resource_of_source(field))
    }
}

/// For a volume's source, or a projected volume's.
fn resource_of_source(field: &str) -> Option<&'static str> {
    Some(match field {
        _ if SELF_CONTAINED.split_whitespace().any(|one| one == field) => return None,
        "csi" => "csidrivers (via CSI volumes)",
        "glusterfs" => "endpoints (via glusterFS volumes)",
        "persistentVolumeClaim" => "persistentvolumeclaims",
        "ephemeral" => "persistentvolumeclaims (via ephemeral volumes)",
        "serviceAccountToken" => "serviceaccounts (via projected volumes)",
        "clusterTrustBundle" => "clustertrustbundles",
        "podCertificate" => "podcertificates",
        _ => "API objects (via volumes)",
    })
}

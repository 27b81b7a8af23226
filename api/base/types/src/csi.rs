//! The names by which the attach and detach controller, the server and the agent refer to CSI volumes and drivers.

use serde_json::Value;

use crate::local_volume::PROVISIONER;

/// Starts each CSI entry of a Node's `status.volumesInUse` and `status.volumesAttached`.
pub const VOLUME_NAME_PREFIX: &str = "kubernetes.io/csi/";
/// On a Node: a JSON object with the node's id for each driver.
pub const NODE_ID_ANNOTATION: &str = "csi.volume.kubernetes.io/nodeid";
/// On a Node whose volumes the controller attaches.
pub const MANAGED_ANNOTATION: &str = "volumes.kubernetes.io/controller-managed-attach-detach";

/// A volume's name in a Node's status.
pub fn volume_name(driver: &str, handle: &str) -> String {
    format!("{VOLUME_NAME_PREFIX}{driver}^{handle}")
}

/// The `spec.csi` of a PersistentVolume, unless it belongs to the built-in class, which needs no driver.
pub fn source(volume: &Value) -> Option<&Value> {
    let source = volume["spec"].get("csi");
    source.filter(|source| source.is_object() && source["driver"] != PROVISIONER)
}

/// Whether a driver's volumes need a VolumeAttachment. `driver` is its CSIDriver, or null if it has none.
pub fn requires_attachment(driver: &Value) -> bool {
    driver["spec"]["attachRequired"] != false
}

/// Whether pods with a driver's volumes may be scheduled only to nodes that have the driver. `driver` is its CSIDriver.
pub fn must_be_installed(driver: &Value) -> bool {
    driver["spec"]["preventPodSchedulingIfMissing"] == true
}

//! The fields in which an object names another, for diagnosis, restore and the Node authorizer. `kinds` tests them against the schemas.
//!
//! What a pod mounts, reads and runs as is in [`crate::pod::references`], which is an access rule of its own.

use serde_json::Value;

use crate::definition::DEFINITIONS;
use crate::json::values_at;
use crate::pod::references::{CLAIMS, RESOURCE_CLAIMS, RUNTIME_CLASSES, SECRETS};
use Role::{NodeCredentials, Optional, Required};

pub const PODS: &str = "pods";
pub const SERVICES: &str = "services";
pub const VOLUMES: &str = "persistentvolumes";
pub const STORAGE_CLASSES: &str = "storage.k8s.io/storageclasses";
pub const PRIORITY_CLASSES: &str = "scheduling.k8s.io/priorityclasses";
pub const DEVICE_CLASSES: &str = "resource.k8s.io/deviceclasses";
pub const CLAIM_TEMPLATES: &str = "resource.k8s.io/resourceclaimtemplates";
pub const TRUST_BUNDLES: &str = "certificates.k8s.io/clustertrustbundles";
/// The reference has a `kind` of its own.
pub const BY_KIND: &str = "";

const ATTRIBUTES_CLASSES: &str = "storage.k8s.io/volumeattributesclasses";
const STATEFUL_SETS: &str = "apps/statefulsets";
const INGRESSES: &str = "networking.k8s.io/ingresses";
const HTTP_ROUTES: &str = "gateway.networking.k8s.io/httproutes";
const GATEWAYS: &str = "gateway.networking.k8s.io/gateways";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Required,
    /// The holder may work without the target.
    Optional,
    /// A node needs this Secret to mount the volume, and may therefore read it.
    NodeCredentials,
}

#[derive(Debug)]
pub struct Field {
    /// A resource. [`PODS`] also stands for a workload's template.
    pub holder: &'static str,
    /// Through every item of the lists on the way, to a name or to an object that has one.
    pub path: &'static str,
    /// A resource, or [`BY_KIND`].
    pub target: &'static str,
    pub role: Role,
}

const fn field(
    holder: &'static str,
    path: &'static str,
    target: &'static str,
    role: Role,
) -> Field {
    Field {
        holder,
        path,
        target,
        role,
    }
}

#[rustfmt::skip]
pub const BUILT_IN: &[Field] = &[
    field(PODS, "spec.priorityClassName", PRIORITY_CLASSES, Required),
    field(PODS, "spec.runtimeClassName", RUNTIME_CLASSES, Required),
    field(PODS, "spec.resourceClaims.resourceClaimName", RESOURCE_CLAIMS, Required),
    field(PODS, "spec.resourceClaims.resourceClaimTemplateName", CLAIM_TEMPLATES, Required),
    field(PODS, "spec.volumes.projected.sources.clusterTrustBundle", TRUST_BUNDLES, Required),
    field(PODS, "spec.volumes.ephemeral.volumeClaimTemplate.spec.storageClassName", STORAGE_CLASSES, Required),
    field(PODS, "spec.volumes.ephemeral.volumeClaimTemplate.spec.volumeAttributesClassName", ATTRIBUTES_CLASSES, Optional),
    field(STATEFUL_SETS, "spec.volumeClaimTemplates.spec.storageClassName", STORAGE_CLASSES, Required),
    field(STATEFUL_SETS, "spec.volumeClaimTemplates.spec.volumeAttributesClassName", ATTRIBUTES_CLASSES, Optional),
    field(CLAIMS, "spec.volumeName", VOLUMES, Required),
    field(CLAIMS, "spec.storageClassName", STORAGE_CLASSES, Required),
    field(CLAIMS, "spec.dataSourceRef", BY_KIND, Optional),
    field(CLAIMS, "spec.volumeAttributesClassName", ATTRIBUTES_CLASSES, Optional),
    field(VOLUMES, "spec.storageClassName", STORAGE_CLASSES, Optional),
    field(VOLUMES, "spec.volumeAttributesClassName", ATTRIBUTES_CLASSES, Optional),
    field(VOLUMES, "spec.csi.driver", "storage.k8s.io/csidrivers", Optional),
    field(VOLUMES, "spec.csi.controllerExpandSecretRef", SECRETS, Optional),
    field(VOLUMES, "spec.csi.controllerPublishSecretRef", SECRETS, Required),
    field(VOLUMES, "spec.csi.nodeExpandSecretRef", SECRETS, NodeCredentials),
    field(VOLUMES, "spec.csi.nodePublishSecretRef", SECRETS, NodeCredentials),
    field(VOLUMES, "spec.csi.nodeStageSecretRef", SECRETS, NodeCredentials),
    field(VOLUMES, "spec.azureFile", SECRETS, NodeCredentials),
    field(VOLUMES, "spec.cephfs.secretRef", SECRETS, NodeCredentials),
    field(VOLUMES, "spec.cinder.secretRef", SECRETS, NodeCredentials),
    field(VOLUMES, "spec.flexVolume.secretRef", SECRETS, NodeCredentials),
    field(VOLUMES, "spec.iscsi.secretRef", SECRETS, NodeCredentials),
    field(VOLUMES, "spec.rbd.secretRef", SECRETS, NodeCredentials),
    field(VOLUMES, "spec.scaleIO.secretRef", SECRETS, NodeCredentials),
    field(VOLUMES, "spec.storageos.secretRef", SECRETS, NodeCredentials),
    field(RESOURCE_CLAIMS, "spec.devices.requests.exactly.deviceClassName", DEVICE_CLASSES, Required),
    field(RESOURCE_CLAIMS, "spec.devices.requests.firstAvailable.deviceClassName", DEVICE_CLASSES, Required),
    field(CLAIM_TEMPLATES, "spec.spec.devices.requests.exactly.deviceClassName", DEVICE_CLASSES, Required),
    field(CLAIM_TEMPLATES, "spec.spec.devices.requests.firstAvailable.deviceClassName", DEVICE_CLASSES, Required),
    field(INGRESSES, "spec.rules.http.paths.backend.service", SERVICES, Required),
    field(INGRESSES, "spec.defaultBackend.service", SERVICES, Required),
    field(INGRESSES, "spec.tls.secretName", SECRETS, Optional),
    field(INGRESSES, "spec.ingressClassName", "networking.k8s.io/ingressclasses", Optional),
    field("apiregistration.k8s.io/apiservices", "spec.service", SERVICES, Required),
    field(DEFINITIONS, "spec.conversion.webhook.clientConfig.service", SERVICES, Required),
];

/// Of Kubernetes' own custom resources.
#[rustfmt::skip]
const CUSTOM: &[Field] = &[
    field("snapshot.storage.k8s.io/volumesnapshots", "status.boundVolumeSnapshotContentName", "snapshot.storage.k8s.io/volumesnapshotcontents", Required),
    field(HTTP_ROUTES, "spec.rules.backendRefs", SERVICES, Required),
    field(HTTP_ROUTES, "spec.parentRefs", GATEWAYS, Required),
    field(GATEWAYS, "spec.gatewayClassName", "gateway.networking.k8s.io/gatewayclasses", Required),
];

/// One reference in an object.
#[derive(Clone, Copy, Debug)]
pub struct Named<'a> {
    pub field: &'static Field,
    pub value: &'a Value,
}

impl<'a> Named<'a> {
    pub fn name(self) -> &'a str {
        let names = [self.value, &self.value["name"], &self.value["secretName"]];
        names
            .into_iter()
            .find_map(Value::as_str)
            .unwrap_or_default()
    }

    /// None if the reference has no namespace of its own.
    pub fn namespace(self) -> Option<&'a str> {
        let mut fields = ["namespace", "secretNamespace"].into_iter();
        let namespace = fields.find_map(|field| self.value[field].as_str());
        namespace.filter(|it| !it.is_empty())
    }

    pub fn is_optional(self) -> bool {
        self.field.role == Optional || self.value["optional"] == true
    }
}

/// The references of an object of this resource. None has an empty name.
pub fn of<'a>(resource: &str, object: &'a Value) -> Vec<Named<'a>> {
    let mut found = Vec::new();
    let fields = BUILT_IN.iter().chain(CUSTOM);
    for field in fields.filter(|field| field.holder == resource) {
        let values = values_at(object, field.path).into_iter();
        found.extend(values.map(|value| Named { field, value }));
    }
    found.retain(|it| !it.name().is_empty());
    found
}

/// The resource of the class that a field such as `storageClassName` names. Custom resources use the same field names.
pub fn class_named_by(field_name: &str) -> Option<&'static str> {
    if !field_name.ends_with("ClassName") {
        return None;
    }
    let is_last = |field: &&Field| field.path.rsplit('.').next() == Some(field_name);
    BUILT_IN.iter().find(is_last).map(|field| field.target)
}

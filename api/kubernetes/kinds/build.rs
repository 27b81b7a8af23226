//! Writes the descriptions of the built-in schemas as compressed JSON. They come from k8s-openapi's `JsonSchema` implementations, which
//! would take megabytes of the program.

use flate2::{Compression, write::GzEncoder};
use k8s_openapi::schemars::{JsonSchema, SchemaGenerator};
use serde_json::{Map, Value};
use std::io::Write;

/// Calls only functions that k8s-openapi has compiled already.
macro_rules! roots {
    ($($($module:ident)::+ => [$($root:ty),+])+) => {
        fn collect() -> Map<String, Value> {
            let (mut schemas, mut generator) = (Map::new(), SchemaGenerator::default());
            $({
                use k8s_openapi::$($module)::+::*;
                $(schemas.insert(<$root>::schema_name().into(), <$root>::json_schema(&mut generator).into());)+
            })+
            schemas.append(generator.definitions_mut());
            schemas
        }
    };
}

// The types that no other type contains. A test fails if a served kind is missing.
roots! {
    api::admissionregistration::v1 => [MutatingAdmissionPolicy, MutatingAdmissionPolicyBinding, MutatingWebhookConfiguration,
        ValidatingAdmissionPolicy, ValidatingAdmissionPolicyBinding, ValidatingWebhookConfiguration]
    api::apps::v1 => [ControllerRevision, DaemonSet, Deployment, ReplicaSet, StatefulSet]
    api::authentication::v1 => [SelfSubjectReview, TokenRequest, TokenReview]
    api::authorization::v1 => [LocalSubjectAccessReview, SelfSubjectAccessReview, SelfSubjectRulesReview, SubjectAccessReview]
    api::autoscaling::v1 => [HorizontalPodAutoscaler, Scale]
    api::autoscaling::v2 => [HorizontalPodAutoscaler]
    api::batch::v1 => [CronJob, Job]
    api::certificates::v1 => [CertificateSigningRequest, ClusterTrustBundle, PodCertificateRequest]
    api::coordination::v1 => [Lease]
    api::core::v1 => [Binding, ComponentStatus, ConfigMap, Endpoints, Event, LimitRange, Namespace, Node, PersistentVolume, Pod,
        PodTemplate, ReplicationController, ResourceQuota, Secret, Service, ServiceAccount]
    api::discovery::v1 => [EndpointSlice]
    api::events::v1 => [Event]
    api::flowcontrol::v1 => [FlowSchema, PriorityLevelConfiguration]
    api::networking::v1 => [IPAddress, Ingress, IngressClass, NetworkPolicy, ServiceCIDR]
    api::node::v1 => [RuntimeClass]
    api::policy::v1 => [Eviction, PodDisruptionBudget]
    api::rbac::v1 => [ClusterRole, ClusterRoleBinding, Role, RoleBinding]
    api::resource::v1 => [DeviceClass, DeviceTaintRule, ResourceClaim, ResourceClaimTemplate, ResourceSlice]
    api::scheduling::v1 => [PriorityClass]
    api::storage::v1 => [CSIDriver, CSINode, CSIStorageCapacity, StorageClass, VolumeAttachment, VolumeAttributesClass]
    api::storagemigration::v1 => [StorageVersionMigration]
    apiextensions_apiserver::pkg::apis::apiextensions::v1 => [CustomResourceDefinition]
    apimachinery::pkg::apis::meta::v1 => [APIGroupList, APIResourceList, APIVersions, Patch, Status]
    apimachinery::pkg::version => [Info]
    kube_aggregator::pkg::apis::apiregistration::v1 => [APIService]
}

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo::rerun-if-changed=build.rs");
    let file = std::fs::File::create(std::env::var("OUT_DIR")? + "/descriptions.json.gz")?;
    let mut compressed = GzEncoder::new(file, Compression::best());
    let mut schemas = collect();
    schemas.insert("io.k8s.api.resource.v1.NodeAllocatableResourceMapping".to_owned(), serde_json::json!({"description": "Removed in Kubernetes 1.37. It is accepted, and dropped."}));
    compressed.write_all(&serde_json::to_vec(&schemas)?)?;
    compressed.finish()?;
    Ok(())
}

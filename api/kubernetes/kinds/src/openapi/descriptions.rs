//! The descriptions of the built-in schemas, which `kubectl explain` shows. They come from k8s-openapi's `JsonSchema` implementations.
//!
//! They are collected for one rendering and then dropped, so a server that nobody asks never holds them.

use super::format::Format;
use serde_json::{Map, Value, json};
use types::k8s_openapi::schemars::{JsonSchema, SchemaGenerator};

/// Calls only functions that k8s-openapi has compiled already.
macro_rules! roots {
    ($($($module:ident)::+ => [$($root:ty),+])+) => {
        fn collect() -> Map<String, Value> {
            let (mut schemas, mut generator) = (Map::new(), SchemaGenerator::default());
            $({
                use types::k8s_openapi::$($module)::+::*;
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
    api::certificates::v1 => [CertificateSigningRequest]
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
    api::resource::v1 => [DeviceClass, ResourceClaim, ResourceClaimTemplate, ResourceSlice]
    api::scheduling::v1 => [PriorityClass]
    api::storage::v1 => [CSIDriver, CSINode, CSIStorageCapacity, StorageClass, VolumeAttachment, VolumeAttributesClass]
    apiextensions_apiserver::pkg::apis::apiextensions::v1 => [CustomResourceDefinition]
    apimachinery::pkg::apis::meta::v1 => [APIGroupList, APIResourceList, APIVersions, Patch, Status]
    apimachinery::pkg::version => [Info]
    kube_aggregator::pkg::apis::apiregistration::v1 => [APIService]
}

/// JSON schemas by name.
pub(super) struct Descriptions(Map<String, Value>);

impl Descriptions {
    pub fn load() -> Self {
        Self(collect())
    }

    /// Copies the descriptions of a schema and its fields into its rendering.
    pub fn add(&self, name: &str, schema: &mut Value, format: Format) {
        let list = self.of_list(name);
        let Some(source) = self.0.get(name).or(list.as_ref()) else {
            return;
        };
        describe(schema, source, format);
        let fields = schema.get_mut("properties").and_then(Value::as_object_mut);
        for (field, node) in fields.into_iter().flatten() {
            describe(node, &source["properties"][field], format);
        }
    }

    /// k8s-openapi has one generic list type, without a schema.
    fn of_list(&self, name: &str) -> Option<Value> {
        let item = name.strip_suffix("List")?;
        let (fields, kind) = (&self.0.get(item)?["properties"], item.rsplit('.').next()?);
        Some(json!({
            "description": format!("The answer to a request that lists {kind} objects."),
            "properties": {
                "apiVersion": fields["apiVersion"],
                "kind": fields["kind"],
                "metadata": {"description": "The list's resource version, and the token for its next page."},
                "items": {"description": format!("The {kind} objects of this page.")},
            },
        }))
    }
}

fn describe(node: &mut Value, source: &Value, format: Format) {
    let Some(description) = source.get("description") else {
        return;
    };
    // OpenAPI v3 ignores whatever stands beside a reference.
    if format == Format::V3 && node.get("$ref").is_some() {
        *node = json!({"allOf": [node.take()]});
    }
    node["description"] = description.clone();
}

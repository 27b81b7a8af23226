//! Decodes a ReplicaSet or a ReplicationController into the same spec.

use crate::world::CachedObject;
use serde::Deserialize;
use std::collections::BTreeMap;
use types::decode;
use types::k8s_openapi::api::apps::v1::ReplicaSetSpec;
use types::k8s_openapi::api::core::v1::PodTemplateSpec;
use types::k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use types::selector::LabelSelector;

/// The spec, and its selector in the form that matches labels.
pub type Decoded = (ReplicaSetSpec, LabelSelector);

pub fn of_replica_set(cached: &CachedObject) -> Result<Decoded, String> {
    let spec = decode::present(cached.decode(decode::replica_set)?.spec)?;
    let selector = LabelSelector::try_from(&spec.selector).map_err(|error| error.to_string())?;
    Ok((spec, selector))
}

#[derive(Deserialize)]
struct ReplicationController {
    spec: Spec,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Spec {
    replicas: Option<i32>,
    min_ready_seconds: Option<i32>,
    selector: BTreeMap<String, String>,
    template: Template,
}

#[derive(Deserialize)]
struct Template {
    metadata: Metadata,
}

#[derive(Deserialize)]
struct Metadata {
    labels: Option<BTreeMap<String, String>>,
}

/// The result's template has only labels. Pods are created from the stored JSON.
pub fn of_replication_controller(cached: &CachedObject) -> Result<Decoded, String> {
    let ReplicationController { spec } = cached.decode(|json| serde_json::from_slice(json))?;
    let metadata = ObjectMeta {
        labels: spec.template.metadata.labels,
        ..ObjectMeta::default()
    };
    let converted = ReplicaSetSpec {
        replicas: spec.replicas,
        min_ready_seconds: spec.min_ready_seconds,
        template: Some(PodTemplateSpec {
            metadata: Some(metadata),
            spec: None,
        }),
        ..ReplicaSetSpec::default()
    };
    Ok((converted, LabelSelector::from_labels(spec.selector)))
}

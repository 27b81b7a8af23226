//! Decoding of stored JSON into k8s-openapi types.
//!
//! Each kind has one non-generic function, so that its large `Deserialize` implementation is compiled once, in this package.
//! The types drop fields that they do not know. Never write a decoded object back: edit the stored JSON instead.

use k8s_openapi::api::apps::v1::{DaemonSet, Deployment, ReplicaSet, StatefulSet};
use k8s_openapi::api::autoscaling::v2::HorizontalPodAutoscaler;
use k8s_openapi::api::batch::v1::{CronJob, Job};
use k8s_openapi::api::core::v1::{
    Endpoints, Event, Namespace, PersistentVolume, PersistentVolumeClaim, Service,
};
use k8s_openapi::api::discovery::v1::EndpointSlice;
use k8s_openapi::api::policy::v1::PodDisruptionBudget;
use k8s_openapi::api::storage::v1::StorageClass;

macro_rules! decoders {
    ($($name:ident: $kind:ty,)*) => {$(
        #[inline(never)]
        pub fn $name(json: &[u8]) -> Result<$kind, serde_json::Error> {
            serde_json::from_slice(json)
        }
    )*};
}

decoders! {
    cron_job: CronJob,
    daemon_set: DaemonSet,
    deployment: Deployment,
    endpoint_slice: EndpointSlice,
    endpoints: Endpoints,
    event: Event,
    horizontal_pod_autoscaler: HorizontalPodAutoscaler,
    job: Job,
    namespace: Namespace,
    persistent_volume: PersistentVolume,
    persistent_volume_claim: PersistentVolumeClaim,
    pod_disruption_budget: PodDisruptionBudget,
    replica_set: ReplicaSet,
    service: Service,
    stateful_set: StatefulSet,
    storage_class: StorageClass,
}

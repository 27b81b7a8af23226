//! Decoding of stored JSON into k8s-openapi types.
//!
//! Each kind has one non-generic function, so that its large `Deserialize` implementation is compiled once, in this package.
//! The types may be older than the schemas, and drop fields that they do not know. Never write a decoded object back: edit the stored JSON.

use k8s_openapi::api::apps::v1::{DaemonSet, Deployment, ReplicaSet, StatefulSet};
use k8s_openapi::api::batch::v1::{CronJob, Job};
use k8s_openapi::api::core::v1::{Event, Namespace, Service};
use k8s_openapi::api::discovery::v1::EndpointSlice;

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
    event: Event,
    job: Job,
    namespace: Namespace,
    replica_set: ReplicaSet,
    service: Service,
    stateful_set: StatefulSet,
}

/// k8s-openapi decodes a required spec that is missing as an empty one.
pub fn present<T: Default + PartialEq>(spec: T) -> Result<T, &'static str> {
    Some(spec)
        .filter(|it| *it != T::default())
        .ok_or("missing field `spec`")
}

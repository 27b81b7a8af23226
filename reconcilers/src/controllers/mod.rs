//! The controllers, one file or folder each. `claim` is shared by those that have label selectors,
//! and `served_kinds` by those that handle objects of any kind.

pub mod aggregated;
pub mod attach_detach;
pub mod autoscaler;
mod claim;
pub mod cron_job;
pub mod daemon_set;
pub mod definition;
pub mod deployment;
pub mod disruption;
pub mod endpoint_mirroring;
pub mod endpoint_slice;
pub mod endpoints;
pub mod ephemeral_volume;
pub mod event_retention;
mod fingerprint;
pub mod flow_schema;
pub mod garbage_collector;
mod generated_name;
pub mod job;
pub mod load_balancer;
pub mod local_volume;
pub mod namespace;
pub mod node_health;
pub mod node_ipam;
pub mod node_lease;
mod owned_pods;
pub mod persistent_volume;
pub mod pod_certificate_cleaner;
pub mod pod_gc;
pub mod replica_set;
pub mod resource_claim;
pub mod resource_quota;
mod revisions;
pub mod role_aggregation;
pub mod served_kinds;
pub mod service_account;
pub mod service_cidr;
mod share;
pub mod stateful_set;
pub mod storage_migration;
pub mod storage_protection;
pub mod taint_eviction;
pub mod trust_bundle_publisher;
pub mod volume_claim_usage;

use crate::world::selector_index;

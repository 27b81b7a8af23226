//! The reconcilers' configuration, and the list of all reconcilers.

use crate::controllers;
use crate::controllers::served_kinds::{ServedKind, ServedKinds};
use crate::runtime::{Reconciler, Reconcilers};
use crate::scheduler::Scheduler;
use crate::world::{Index, World};
use eventstore::{Body, Change, Mutation, Object};
use ipnet::{IpNet, Ipv4Net, Ipv6Net};
use serde::{Deserialize, Serialize};
use serde_json::{Map, json};

/// Stored as a hidden object, so that a round has no input but the log. A new field needs a default.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Config {
    /// How long a node that came through an agent may stay without a session before it counts as lost. The shell proposes
    /// `session lost` after it; reconcilers act on that event, and give lost nodes the same time again after a cluster-wide outage.
    /// It is also how long a node with a Lease may be silent.
    pub node_grace_ms: i64,
    /// The certificate authority of the API servers, PEM: `kube-root-ca.crt` of every namespace. Empty: none is published.
    pub root_ca_pem: String,
    /// How long an Event object is kept after it was last seen.
    pub event_ttl_ms: i64,
    /// How many finished pods the cluster keeps. The oldest of any more are deleted.
    pub finished_pods_max: usize,
    /// The range that nodes get their pod CIDRs from. None: nothing is allocated.
    pub cluster_cidr: Option<Ipv4Net>,
    /// The range of cluster IPs, which no pod CIDR may overlap.
    pub service_cidr: Option<Ipv4Net>,
    /// The same two for IPv6.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cluster_cidr_ipv6: Option<Ipv6Net>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub service_cidr_ipv6: Option<Ipv6Net>,
    /// The built-in kinds. Only an owner of one of these, or of an established definition, can be proven absent.
    pub kinds: Vec<ServedKind>,
    /// Whether LoadBalancer Services without a class get the nodes' addresses.
    pub load_balancer: bool,
    /// The TCP port that this server listens on, which a load balancer must not capture.
    pub server_port: Option<u16>,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            node_grace_ms: 40_000,
            root_ca_pem: String::new(),
            event_ttl_ms: 60 * 60 * 1000,
            finished_pods_max: 12_500,
            cluster_cidr: None,
            service_cidr: None,
            cluster_cidr_ipv6: None,
            service_cidr_ipv6: None,
            kinds: Vec::new(),
            load_balancer: true,
            server_port: None,
        }
    }
}

impl Config {
    /// Sets the ranges from the servers' flags, each of which has its CIDRs separated by commas.
    pub fn set_ranges(&mut self, cluster: &str, service: &str) {
        let ipv4 = |ranges: &str| {
            ranges
                .split(',')
                .find_map(|cidr| cidr.parse::<Ipv4Net>().ok())
        };
        let ipv6 = |ranges: &str| {
            ranges
                .split(',')
                .find_map(|cidr| cidr.parse::<Ipv6Net>().ok())
        };
        (self.cluster_cidr, self.cluster_cidr_ipv6) = (ipv4(cluster), ipv6(cluster));
        (self.service_cidr, self.service_cidr_ipv6) = (ipv4(service), ipv6(service));
    }

    /// IPv4 comes first.
    pub fn cluster_cidrs(&self) -> Vec<IpNet> {
        both(self.cluster_cidr, self.cluster_cidr_ipv6)
    }

    pub fn service_cidrs(&self) -> Vec<IpNet> {
        both(self.service_cidr, self.service_cidr_ipv6)
    }

    /// Decodes the stored configuration. None if it is unreadable.
    pub fn read(object: &Object) -> Option<Self> {
        Self::deserialize(object.to_value().get("spec")?).ok()
    }

    /// The change that stores this configuration.
    pub fn to_change(&self) -> Change {
        let key = World::config_key();
        let fields = Map::from_iter([("spec".to_owned(), json!(self))]);
        let what = Mutation::Put {
            body: Body::of_claim(&key.name, &fields),
            delete_grace_s: None,
        };
        Change { key, what }
    }
}

fn both(ipv4: Option<Ipv4Net>, ipv6: Option<Ipv6Net>) -> Vec<IpNet> {
    let ranges = [ipv4.map(IpNet::V4), ipv6.map(IpNet::V6)];
    ranges.into_iter().flatten().collect()
}

/// The indexes of every reconciler. A world that has them serves any configuration.
pub fn all_indexes() -> Vec<Index> {
    let everything = Config {
        load_balancer: true,
        ..Config::default()
    };
    all(&everything).indexes().to_vec()
}

/// Every reconciler, in the order that `WorkQueue` numbers them by.
pub fn all(config: &Config) -> Reconcilers {
    let kinds = || ServedKinds(config.kinds.clone());
    let mut all: Vec<Box<dyn Reconciler>> = vec![
        // Nodes.
        Box::new(controllers::node_health::NodeHealth),
        Box::new(controllers::node_lease::NodeLeases {
            node_grace_ms: config.node_grace_ms,
        }),
        Box::new(controllers::node_ipam::NodeIpam {
            cluster_cidrs: config.cluster_cidrs(),
            service_cidrs: config.service_cidrs(),
        }),
        Box::new(controllers::taint_eviction::TaintEviction {
            node_grace_ms: config.node_grace_ms,
        }),
        // Long-running workloads.
        Box::new(controllers::deployment::Deployments),
        Box::new(controllers::replica_set::REPLICA_SETS),
        Box::new(controllers::replica_set::REPLICATION_CONTROLLERS),
        Box::new(controllers::stateful_set::StatefulSets),
        Box::new(controllers::daemon_set::DaemonSets),
        // Batch workloads.
        Box::new(controllers::cron_job::CronJobs),
        Box::new(controllers::job::Jobs),
        Box::new(controllers::job::tracking::AbandonedPods),
        Box::new(controllers::job::ttl::TtlAfterFinished),
        // Autoscaling.
        Box::new(controllers::autoscaler::Autoscalers { kinds: kinds() }),
        // Storage.
        Box::new(controllers::ephemeral_volume::EphemeralVolumes),
        Box::new(controllers::persistent_volume::ClaimBinder),
        Box::new(controllers::persistent_volume::VolumePhases),
        Box::new(controllers::storage_protection::Protection::Claims),
        Box::new(controllers::storage_protection::Protection::Volumes),
        Box::new(controllers::storage_protection::Protection::AttributesClasses),
        Box::new(controllers::attach_detach::AttachDetach),
        Box::new(controllers::attach_detach::AttachedVolumes),
        // Local volumes.
        Box::new(controllers::local_volume::LocalProvisioner),
        Box::new(controllers::local_volume::LocalReclaimer),
        // Devices.
        Box::new(controllers::resource_claim::templates::ClaimTemplates),
        Box::new(controllers::resource_claim::reservations::Reservations),
        Box::new(controllers::resource_claim::taints::DeviceTaints),
        Box::new(controllers::resource_claim::taint_rules::TaintRules),
        // Certificates.
        Box::new(controllers::pod_certificate_cleaner::PodCertificateCleaner),
        Box::new(controllers::trust_bundle_publisher::TrustBundlePublisher {
            root_ca_pem: config.root_ca_pem.clone(),
        }),
        // Scheduling.
        Box::new(Scheduler::default()),
        // After the scheduler, whose bind of a new pod expects the pod's claims unchanged.
        Box::new(controllers::volume_claim_usage::VolumeClaimUsage),
        // Policy.
        Box::new(controllers::disruption::DisruptionBudgets),
        Box::new(controllers::disruption::StaleDisruptions),
        Box::new(controllers::resource_quota::ResourceQuotas),
        Box::new(controllers::role_aggregation::RoleAggregation),
        // Services.
        Box::new(controllers::endpoint_slice::EndpointSlices),
        Box::new(controllers::endpoint_mirroring::EndpointMirroring),
        Box::new(controllers::endpoints::ServiceEndpoints),
        Box::new(controllers::endpoints::LeftoverEndpoints),
        Box::new(controllers::service_cidr::ServiceCidrs),
        // Namespaces, definitions and cleanup.
        Box::new(controllers::namespace::Namespaces { kinds: kinds() }),
        Box::new(controllers::service_account::ServiceAccounts {
            root_ca_pem: config.root_ca_pem.clone(),
        }),
        Box::new(controllers::garbage_collector::GarbageCollector { kinds: kinds() }),
        Box::new(controllers::definition::CustomDefinitions { kinds: kinds() }),
        Box::new(controllers::storage_migration::StorageMigrations { kinds: kinds() }),
        Box::new(controllers::flow_schema::FlowSchemas),
        Box::new(controllers::pod_gc::PodGc {
            threshold: config.finished_pods_max,
        }),
        Box::new(controllers::event_retention::EventRetention {
            ttl_ms: config.event_ttl_ms,
        }),
    ];
    if config.load_balancer {
        all.push(Box::new(controllers::load_balancer::LoadBalancers {
            server_port: config.server_port,
        }));
    }
    Reconcilers::new(all)
}

//! The reasons why a key has not reached its desired state, and their text for operators.

use eventstore::Time;
use std::fmt;

/// Why a reconciler is not done with a key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Waiting {
    /// No node takes the pod: how many nodes there are, and how many each reason rules out.
    Unschedulable {
        nodes: usize,
        reasons: Vec<(String, usize)>,
    },
    /// The pod is nominated for a node, where this many pods of lower priority must terminate first.
    Preemption { node: String, victims: usize },
    /// The pod's group cannot be bound as a whole.
    PodGroup { why: String },
    /// `spec.schedulingGates` of the pod.
    Gated { gates: Vec<String> },
    /// The pod has a node, and is bound to it when these claims have their volumes.
    Provisioning { node: String, claims: Vec<String> },
    /// The pod has a node and its devices, and is bound when the driver reports these conditions of a device.
    DeviceBinding {
        node: String,
        device: String,
        conditions: Vec<String>,
    },
    /// Pods that are not yet there or not yet available.
    Pods { wanted: i64, available: i64 },
    /// The workload has as many unscheduled pods as it may have.
    Unscheduled { limit: usize },
    /// A StatefulSet goes on when this pod has done what `until` says.
    Pod { name: String, until: &'static str },
    /// A StatefulSet's pod cannot be created yet.
    PodBlocked { name: String, why: String },
    /// A DaemonSet's finished pod is not replaced before `until`.
    PodBackOff { name: String, until: Time },
    /// Pods with an older template that only a user deletes (strategy OnDelete).
    OnDelete { outdated: usize },
    /// `spec.paused` of the deployment.
    Paused,
    /// The rollout made no progress for `spec.progressDeadlineSeconds`.
    DeadlineExceeded,
    /// Pods of older revisions that must terminate first (strategy Recreate).
    OldPods { left: usize },
    /// A Job needs more pods to succeed.
    Completions {
        succeeded: i64,
        wanted: i64,
        active: i64,
    },
    /// A Job replaces its failed pods only at `until`.
    PodFailureDelay { until: Time },
    /// A Job's outcome is decided, and its last pods must end.
    TerminatingPods { left: i64 },
    /// `spec.suspend` of the Job or CronJob.
    Suspended,
    /// `spec.managedBy` of the Job.
    ManagedBy { controller: String },
    /// `spec.ttlSecondsAfterFinished` of the Job.
    TimeToLive { until: Time },
    /// A CronJob's next start.
    Schedule { next: Time },
    /// A CronJob with the concurrency policy Forbid is due, and its Jobs still run.
    ConcurrentJobs { active: usize },
    /// A CronJob's schedule or time zone cannot be used.
    InvalidSchedule { why: String },
    /// Finalizers of other controllers.
    Finalizers { finalizers: Vec<String> },
    /// The disruption budget has no healthy pod to spare.
    NoDisruptionAllowed { healthy: i64, needed: i64 },
    /// The scale of a disruption budget's pods cannot be found.
    ExpectedPodsUnknown { why: String },
    /// The pod has the condition DisruptionTarget, which is reset at `until`.
    DisruptionTarget { until: Time },
    /// The limits of a quota that are exceeded, each as `name used/hard`.
    QuotaExceeded { limits: Vec<String> },
    /// The deleted claim, volume or attributes class is protected, because this object uses it.
    InUse { by: String },
    /// The claim has no volume, or the volume cannot be bound to its claim.
    Unbound { why: String },
    /// A ResourceClaim of the pod cannot be made.
    ResourceClaim { why: String },
    /// The volume's claim is gone, and the volume has not been reclaimed.
    Released { why: String },
    /// Objects that remain in the namespace.
    Content { left: usize },
    /// These APIServices may still have objects in the namespace, or dependents of the owner.
    AggregatedObjects { services: String },
    /// Dependents that block their owner's deletion.
    Dependents { left: usize },
    /// The autoscaler cannot give its target the size that the metrics ask for.
    Autoscaling { why: String },
    /// The cluster CIDR has no free range for the node.
    PodCidr,
    /// The node's Lease and status are not being renewed.
    Heartbeat,
    /// The node is not ready, and this many others of its zone are evicted before it.
    EvictionRate { ahead: usize },
    /// The node is not ready, and neither are so many others that nothing is evicted.
    EvictionsPaused,
    /// The LoadBalancer Service has no address.
    LoadBalancer { why: String },
    /// The Service asks for topology hints, and cannot have them.
    TopologyHints { why: String },
    /// Cluster IPs that no other ServiceCIDR covers.
    AddressesInUse { left: usize, example: String },
    /// A volume of the built-in provisioner cannot be created, used or deleted.
    LocalVolume { why: String },
    /// A CSI volume is not yet attached to a node, or not yet detached from one.
    Attachment { why: String },
    /// A grace period that ends at `until`.
    Grace { until: Time },
    /// The key's object cannot be decoded as its kind.
    Unreadable { why: String },
    /// The decision panicked. The key is not retried until a trigger enqueues it again.
    Broken { why: String },
    /// Servers have repeatedly died in this decision.
    SetAside { until: Time },
    /// What the controller would build from the object is past a limit.
    TooLarge { why: String },
}

impl Waiting {
    /// For programs: `reason` in `/reckon/v1/why`.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Unschedulable { .. } => "Unschedulable",
            Self::Preemption { .. } => "Preemption",
            Self::PodGroup { .. } => "PodGroup",
            Self::Gated { .. } => "Gated",
            Self::Provisioning { .. } => "Provisioning",
            Self::DeviceBinding { .. } => "DeviceBinding",
            Self::Pods { .. } => "Pods",
            Self::Unscheduled { .. } => "Unscheduled",
            Self::Pod { .. } => "Pod",
            Self::PodBlocked { .. } => "PodBlocked",
            Self::PodBackOff { .. } => "PodBackOff",
            Self::OnDelete { .. } => "OnDelete",
            Self::Paused => "Paused",
            Self::DeadlineExceeded => "DeadlineExceeded",
            Self::OldPods { .. } => "OldPods",
            Self::Completions { .. } => "Completions",
            Self::PodFailureDelay { .. } => "PodFailureDelay",
            Self::TerminatingPods { .. } => "TerminatingPods",
            Self::Suspended => "Suspended",
            Self::ManagedBy { .. } => "ManagedBy",
            Self::TimeToLive { .. } => "TimeToLive",
            Self::Schedule { .. } => "Schedule",
            Self::ConcurrentJobs { .. } => "ConcurrentJobs",
            Self::InvalidSchedule { .. } => "InvalidSchedule",
            Self::Finalizers { .. } => "Finalizers",
            Self::NoDisruptionAllowed { .. } => "NoDisruptionAllowed",
            Self::ExpectedPodsUnknown { .. } => "ExpectedPodsUnknown",
            Self::DisruptionTarget { .. } => "DisruptionTarget",
            Self::QuotaExceeded { .. } => "QuotaExceeded",
            Self::InUse { .. } => "InUse",
            Self::Unbound { .. } => "Unbound",
            Self::ResourceClaim { .. } => "ResourceClaim",
            Self::Released { .. } => "Released",
            Self::Content { .. } => "Content",
            Self::AggregatedObjects { .. } => "AggregatedObjects",
            Self::Dependents { .. } => "Dependents",
            Self::Autoscaling { .. } => "Autoscaling",
            Self::PodCidr => "PodCidr",
            Self::Heartbeat => "Heartbeat",
            Self::EvictionRate { .. } => "EvictionRate",
            Self::EvictionsPaused => "EvictionsPaused",
            Self::LoadBalancer { .. } => "LoadBalancer",
            Self::TopologyHints { .. } => "TopologyHints",
            Self::AddressesInUse { .. } => "AddressesInUse",
            Self::LocalVolume { .. } => "LocalVolume",
            Self::Attachment { .. } => "Attachment",
            Self::Grace { .. } => "Grace",
            Self::Unreadable { .. } => "Unreadable",
            Self::Broken { .. } => "Broken",
            Self::SetAside { .. } => types::deaths::SET_ASIDE,
            Self::TooLarge { .. } => "TooLarge",
        }
    }
}

impl fmt::Display for Waiting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unschedulable { nodes: 0, .. } => {
                f.write_str("no nodes available to schedule pods")
            }
            Self::Unschedulable { nodes, reasons } => {
                let listed: Vec<String> = reasons
                    .iter()
                    .map(|(reason, count)| format!("{count} {reason}"))
                    .collect();
                write!(f, "0/{nodes} nodes are available: {}", listed.join(", "))
            }
            Self::Preemption { node, victims } => write!(
                f,
                "nominated for {node}, where {victims} pods of lower priority must terminate"
            ),
            Self::PodGroup { why } => f.write_str(why),
            Self::Gated { gates } => write!(f, "held by scheduling gates: {}", gates.join(", ")),
            Self::Provisioning { node, claims } => {
                let claims = claims.join(", ");
                write!(
                    f,
                    "waiting for volumes to be provisioned on {node}: {claims}"
                )
            }
            Self::DeviceBinding {
                node,
                device,
                conditions,
            } => write!(
                f,
                "waiting on {node} for the binding conditions of the device {device}: {}",
                conditions.join(", ")
            ),
            Self::Pods { wanted, available } => {
                write!(f, "{available} of {wanted} pods are available")
            }
            Self::Unscheduled { limit } => {
                write!(f, "no pod is created while {limit} pods are unscheduled")
            }
            Self::Pod { name, until } => write!(f, "waiting for pod {name} to {until}"),
            Self::PodBlocked { name, why } => write!(f, "cannot create pod {name} yet: {why}"),
            Self::PodBackOff { name, until } => {
                write!(
                    f,
                    "back-off: the finished pod {name} is replaced at {until}"
                )
            }
            Self::OnDelete { outdated } => write!(
                f,
                "{outdated} pods have an older template, and the strategy is OnDelete"
            ),
            Self::Paused => f.write_str("the rollout is paused"),
            Self::DeadlineExceeded => f.write_str("no progress within progressDeadlineSeconds"),
            Self::OldPods { left } => write!(f, "waiting for {left} old pods to terminate"),
            Self::Completions {
                succeeded,
                wanted,
                active,
            } => write!(
                f,
                "{succeeded} of {wanted} pods have succeeded, and {active} are active"
            ),
            Self::PodFailureDelay { until } => write!(f, "failed pods are replaced at {until}"),
            Self::TerminatingPods { left } => write!(f, "waiting for {left} pods to terminate"),
            Self::Suspended => f.write_str("spec.suspend is true"),
            Self::ManagedBy { controller } => write!(f, "the Job is managed by {controller}"),
            Self::TimeToLive { until } => write!(f, "the finished Job is deleted at {until}"),
            Self::Schedule { next } => write!(f, "the next Job starts at {next}"),
            Self::ConcurrentJobs { active } => {
                write!(
                    f,
                    "{active} Jobs still run, and concurrencyPolicy is Forbid"
                )
            }
            Self::InvalidSchedule { why } => f.write_str(why),
            Self::Finalizers { finalizers } => write!(f, "finalizers: {}", finalizers.join(", ")),
            Self::NoDisruptionAllowed { healthy, needed } => write!(
                f,
                "no disruption is allowed: {healthy} pods are healthy and {needed} are needed"
            ),
            Self::ExpectedPodsUnknown { why } => write!(f, "no disruption is allowed: {why}"),
            Self::DisruptionTarget { until } => {
                write!(f, "marked for a disruption; the mark is reset at {until}")
            }
            Self::QuotaExceeded { limits } => {
                write!(f, "usage is above the quota: {}", limits.join(", "))
            }
            Self::InUse { by } => write!(f, "still in use by {by}"),
            Self::ResourceClaim { why } => f.write_str(why),
            Self::Unbound { why } => write!(f, "not bound: {why}"),
            Self::Released { why } => write!(f, "the volume is released: {why}"),
            Self::AggregatedObjects { services } => write!(
                f,
                "the APIServices {services} may still have objects for it"
            ),
            Self::Content { left } => write!(f, "{left} objects are still in the namespace"),
            Self::Dependents { left } => write!(f, "{left} dependents block the deletion"),
            Self::Autoscaling { why } => f.write_str(why),
            Self::PodCidr => f.write_str("no pod CIDR is available"),
            Self::Heartbeat => f.write_str("the node has stopped sending heartbeats"),
            Self::EvictionRate { ahead } => write!(
                f,
                "evictions are rate-limited; {ahead} nodes of the zone come first"
            ),
            Self::EvictionsPaused => {
                f.write_str("evictions are paused because too many nodes are not ready")
            }
            Self::LoadBalancer { why } => write!(f, "the load balancer is pending: {why}"),
            Self::TopologyHints { why } => write!(f, "topology hints are disabled: {why}"),
            Self::AddressesInUse { left, example } => {
                write!(
                    f,
                    "{left} cluster IPs of the range are in use, such as {example}"
                )
            }
            Self::LocalVolume { why } | Self::Attachment { why } => f.write_str(why),
            Self::Grace { until } => write!(f, "until {until}"),
            Self::Unreadable { why } => write!(f, "failed to decode the object: {why}"),
            Self::SetAside { until } => write!(
                f,
                "set aside, because servers died repeatedly while reconciling it; it is tried again when it is edited, or at {until}"
            ),
            Self::TooLarge { why } => write!(f, "too large to be reconciled: {why}"),
            Self::Broken { why } => write!(f, "the controller panicked: {why}"),
        }
    }
}

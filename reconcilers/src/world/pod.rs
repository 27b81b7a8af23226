//! The summary of a Pod that the world keeps. It is computed from `types::pod::Pod`, which is too large to keep for every pod.

use super::pod_volumes::{self, InlineDisk, PodClaim};
use super::{CachedObject, ImageId, TermKind, Topology};
use eventstore::{Text, Time};
use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;
use types::pod::{
    ContainerPort, FeatureSet, Fields, NodeTerm, PodCondition, PodPhase, PodResourceClaim, PodSpec,
    PreferredTerm,
};
use types::resources::Resources;
use types::toleration::Toleration;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pod {
    pub node: Option<Text>,
    /// `status.nominatedNodeName`.
    pub nominated: Option<Text>,
    pub phase: PodPhase,
    /// Its condition Ready is True, since when.
    pub ready: bool,
    pub ready_since: Option<Time>,
    /// Its condition DisruptionTarget is True.
    pub is_disruption_target: bool,
    /// Its condition PodScheduled: status, reason, message.
    pub scheduled: Option<(String, String, String)>,
    pub scheduled_since: Option<Time>,
    pub ips: Vec<Text>,
    /// The most that its containers were restarted.
    pub restarts: i64,
    pub hostname: Option<Text>,
    pub subdomain: Option<Text>,
    /// The PersistentVolumeClaims of its volumes, each once. They are not in the template, because each pod of a StatefulSet has its own.
    pub claims: Box<[PodClaim]>,
    pub resource_claims: Box<[PodResourceClaim]>,
    /// `status.extendedResourceClaimStatus`.
    pub extended_claim: Option<Box<types::pod::ExtendedClaimStatus>>,
    /// Its fields are also reached directly: `pod.requests`.
    pub template: Arc<PodTemplate>,
}

/// The part of a pod's spec that is equal for all pods of one workload, which therefore share one copy.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PodTemplate {
    pub grace_s: i64,
    /// What it asks of a node, `pods` (1) among it.
    pub requests: Resources,
    pub host_ports: Vec<HostPort>,
    pub disks: Vec<InlineDisk>,
    /// Named container ports: name, protocol -> number, the first of a name.
    pub named_ports: BTreeMap<(Text, Text), i64>,
    /// One for each container and init container.
    pub images: Vec<ImageId>,
    pub priority: i64,
    /// `preemptionPolicy: Never`.
    pub never_preempts: bool,
    pub scheduler: Text,
    pub gates: Vec<Text>,
    pub node_selector: BTreeMap<Text, Text>,
    /// Required node affinity: one of the terms must hold. None: it asks nothing; an empty list: no node will do.
    pub required_terms: Option<Vec<NodeTerm>>,
    pub preferred_terms: Vec<PreferredTerm>,
    pub topology: Option<Box<Topology>>,
    pub tolerations: Vec<Toleration>,
    /// Those that its node must have.
    pub features: FeatureSet,
}

impl Deref for Pod {
    type Target = PodTemplate;

    fn deref(&self) -> &PodTemplate {
        &self.template
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct HostPort {
    /// `0.0.0.0` for every address.
    pub ip: Text,
    pub protocol: Text,
    pub port: i64,
}

impl Pod {
    /// Its containers have ended for good.
    pub fn finished(&self) -> bool {
        matches!(self.phase, PodPhase::Succeeded | PodPhase::Failed)
    }

    /// Whether it has a pod affinity term of this kind.
    pub fn has_term(&self, kind: TermKind) -> bool {
        let mut terms = self.topology.iter().flat_map(|topology| &topology.terms);
        terms.any(|(each, _)| *each == kind)
    }

    /// Counts as a replica: neither finished nor being deleted.
    pub fn active(&self, cached: &CachedObject) -> bool {
        !self.finished() && !cached.object.is_terminating()
    }

    /// Ready for at least `min_ready_s`; when it will be, if it is not yet.
    pub fn available(
        &self,
        world: &super::World,
        cached: &CachedObject,
        min_ready_s: i64,
        now: Time,
    ) -> Result<(), Option<Time>> {
        match (self.ready, self.ready_since) {
            (false, _) => Err(None),
            (true, _) if min_ready_s == 0 => Ok(()),
            (true, None) => Err(None),
            (true, Some(since)) => {
                let at = world
                    .rebase(since, cached, now)
                    .plus_ms(min_ready_s.saturating_mul(1000));
                if at <= now { Ok(()) } else { Err(Some(at)) }
            }
        }
    }

    pub(crate) fn decode(json: &[u8]) -> Result<Self, serde_json::Error> {
        let types::pod::Pod {
            metadata,
            spec,
            status,
            ..
        } = types::pod::Pod::decode(json, Fields::CONTROLLERS)?;
        let ready = status
            .condition("Ready")
            .filter(|ready| ready.status == "True");
        let scheduled = status.condition("PodScheduled");
        let since =
            |condition: &PodCondition| Time::parse(condition.last_transition_time.as_ref()?);
        let restarts = status
            .container_statuses
            .iter()
            .map(|container| container.restart_count);
        Ok(Self {
            node: non_empty(&spec.node_name),
            nominated: non_empty(&status.nominated_node_name),
            phase: status.phase,
            ready: ready.is_some(),
            ready_since: ready.and_then(since),
            is_disruption_target: status
                .condition("DisruptionTarget")
                .is_some_and(|target| target.status == "True"),
            scheduled: scheduled.map(|condition| {
                (
                    condition.status.to_string(),
                    condition.reason.to_string(),
                    condition.message.clone(),
                )
            }),
            scheduled_since: scheduled.and_then(since),
            ips: match status.pod_ips.as_slice() {
                [] => status.pod_ip.iter().cloned().collect(),
                listed => listed.iter().map(|listed| listed.ip.clone()).collect(),
            },
            restarts: restarts.max().unwrap_or(0),
            hostname: non_empty(&spec.hostname),
            subdomain: non_empty(&spec.subdomain),
            claims: pod_volumes::claims(&metadata.name, &spec),
            resource_claims: PodResourceClaim::resolve(
                &spec.resource_claims,
                &status.resource_claim_statuses,
            ),
            extended_claim: status.extended_resource_claim_status.clone(),
            template: Arc::new(PodTemplate::of(spec)),
        })
    }
}

impl PodTemplate {
    fn of(spec: PodSpec) -> Self {
        let mut requests = spec.requests();
        requests.0.insert("pods".into(), 1);
        Self {
            grace_s: spec.termination_grace_period_seconds.unwrap_or(30),
            requests,
            host_ports: host_ports(&spec),
            disks: pod_volumes::disks(&spec),
            named_ports: named_ports(&spec),
            features: FeatureSet::needed_to_schedule(&spec),
            images: (spec.containers.iter().chain(&spec.init_containers))
                .map(|container| ImageId::of(&container.image))
                .collect(),
            priority: spec.priority,
            never_preempts: spec.preemption_policy == "Never",
            scheduler: spec
                .scheduler_name
                .unwrap_or_else(|| "default-scheduler".into()),
            gates: spec
                .scheduling_gates
                .into_iter()
                .map(|gate| gate.name)
                .collect(),
            node_selector: spec.node_selector,
            required_terms: spec
                .affinity
                .node_affinity
                .required
                .map(|required| required.node_selector_terms),
            preferred_terms: spec.affinity.node_affinity.preferred,
            topology: Topology::of(
                spec.affinity.pod_affinity,
                spec.affinity.pod_anti_affinity,
                spec.topology_spread_constraints,
            ),
            tolerations: spec.tolerations,
        }
    }
}

fn non_empty(text: &str) -> Option<Text> {
    (!text.is_empty()).then(|| text.into())
}

fn protocol(port: &ContainerPort) -> Text {
    non_empty(&port.protocol).unwrap_or_else(|| "TCP".into())
}

/// The ports of the containers that keep running, which an ordinary init container does not.
fn served_ports(spec: &PodSpec) -> impl Iterator<Item = &ContainerPort> {
    let sidecars = spec.init_containers.iter().filter(|init| init.is_sidecar());
    let containers = spec.containers.iter().chain(sidecars);
    containers.flat_map(|container| &container.ports)
}

fn named_ports(spec: &PodSpec) -> BTreeMap<(Text, Text), i64> {
    let mut named = BTreeMap::new();
    for port in served_ports(spec) {
        if let Some(name) = non_empty(&port.name) {
            named
                .entry((name, protocol(port)))
                .or_insert(port.container_port.into());
        }
    }
    named
}

fn host_ports(spec: &PodSpec) -> Vec<HostPort> {
    let ports = served_ports(spec).filter_map(|port| {
        let number = match port.host_port {
            ..=0 if spec.host_network => port.container_port,
            number => number,
        };
        (number > 0).then(|| HostPort {
            ip: non_empty(&port.host_ip).unwrap_or_else(|| "0.0.0.0".into()),
            protocol: protocol(port),
            port: number.into(),
        })
    });
    ports.collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn only_a_container_that_keeps_running_has_named_ports() {
        let container = |name: &str, policy: Option<&str>| json!({"name": name, "restartPolicy": policy, "ports": [{"name": name, "containerPort": 1}]});
        let inits = [container("init", None), container("side", Some("Always"))];
        let spec = json!({"containers": [container("main", None)], "initContainers": inits});
        let ports = named_ports(&serde_json::from_value(spec).unwrap());
        let names = Vec::from_iter(ports.keys().map(|(name, _)| &**name));
        assert_eq!(names, ["main", "side"]);
    }

    #[test]
    fn summarizes_a_pod_with_a_malformed_field_of_the_agent() {
        let object = json!({
            "spec": {
                "nodeName": "n1", "hostNetwork": true, "hostname": "h", "priority": 7, "tolerations": null,
                "containers": [{
                    "image": "web", "resources": {"requests": {"cpu": "500m"}},
                    "ports": [{"name": "web", "containerPort": 80}],
                    "livenessProbe": {"periodSeconds": "often"},
                }],
            },
            "status": {
                "phase": "Running", "podIP": "192.0.2.7", "containerStatuses": [{"restartCount": 2}, {"restartCount": 1}],
                "conditions": [{"type": "Ready", "status": "True", "lastTransitionTime": "2026-01-02T03:04:05Z"}],
            },
        });
        let expected = Pod {
            node: Some("n1".into()),
            phase: PodPhase::Running,
            ready: true,
            ready_since: Time::parse("2026-01-02T03:04:05Z"),
            ips: vec!["192.0.2.7".into()],
            restarts: 2,
            hostname: Some("h".into()),
            template: Arc::new(PodTemplate {
                grace_s: 30,
                requests: Resources([("cpu".into(), 500), ("pods".into(), 1)].into()),
                host_ports: vec![HostPort {
                    ip: "0.0.0.0".into(),
                    protocol: "TCP".into(),
                    port: 80,
                }],
                named_ports: [(("web".into(), "TCP".into()), 80)].into(),
                images: vec![ImageId::of("web:latest")],
                priority: 7,
                scheduler: "default-scheduler".into(),
                ..PodTemplate::default()
            }),
            ..Pod::default()
        };
        assert_eq!(
            Pod::decode(object.to_string().as_bytes()).unwrap(),
            expected
        );
    }
}

//! Builds CRI's sandbox and container configurations from a pod's spec. Pure.

mod security;

use std::collections::HashMap;

use k8s_cri::v1 as cri;
use types::pod::{Container, Pod, ResourceRequirements};
use types::quantity::Quantity;

use super::features::NodeFeatures;
use super::*;
use crate::runtime::observed::spec_hash;
use crate::volumes;

pub const CPU_PERIOD_US: i64 = 100_000;

/// What of the node goes into a pod's configuration.
#[derive(Debug, Clone)]
pub struct NodeFacts {
    /// `/reckon-1a2b3c4d`.
    pub cgroup_parent: String,
    pub memory_bytes: i64,
    pub features: NodeFeatures,
    pub network: crate::network::pod_network::PodNetwork,
}

/// The parent of the cgroups of the pod's sandbox and containers.
pub fn pod_cgroup(pod: &Pod, node: &NodeFacts) -> String {
    format!("{}/pod{}", node.cgroup_parent, pod.metadata.uid)
}

/// The CPU limit as microseconds of each period, no less than the kernel's minimum.
pub fn cpu_quota_us(resources: &ResourceRequirements) -> Option<i64> {
    let milli = resources
        .limits
        .get("cpu")
        .map(Quantity::milli_value)
        .filter(|milli| *milli > 0)?;
    Some(milli.saturating_mul(CPU_PERIOD_US / 1000).max(1_000))
}

/// `log_directory` is the pod's own.
pub fn sandbox(
    pod: &Pod,
    attempt: u32,
    log_directory: &str,
    node: &NodeFacts,
) -> cri::PodSandboxConfig {
    let spec = &pod.spec;
    cri::PodSandboxConfig {
        metadata: Some(cri::PodSandboxMetadata {
            name: pod.metadata.name.clone(),
            uid: pod.metadata.uid.clone(),
            namespace: pod.metadata.namespace.clone(),
            attempt,
        }),
        hostname: if spec.host_network {
            String::new()
        } else {
            volumes::hosts::kernel_hostname(pod, node.network.cluster_domain())
        },
        log_directory: log_directory.to_owned(),
        dns_config: Some(node.network.dns_config(pod)),
        port_mappings: if spec.host_network {
            Vec::new()
        } else {
            port_mappings(pod)
        },
        labels: labels(pod),
        annotations: pod.metadata.annotations.clone().into_iter().collect(),
        linux: Some(cri::LinuxPodSandboxConfig {
            cgroup_parent: pod_cgroup(pod, node),
            security_context: Some(security::sandbox(pod, &node.features)),
            sysctls: spec
                .security_context
                .sysctls
                .iter()
                .map(|one| (one.dotted_name(), one.value.clone()))
                .collect(),
            ..Default::default()
        }),
        ..Default::default()
    }
}

/// What only the caller knows about one attempt.
pub struct Attempt<'a> {
    pub number: u32,
    pub backoff_s: u32,
    pub image: &'a Image,
    pub env: Vec<(String, String)>,
    pub mounts: Vec<cri::Mount>,
}

pub fn container(
    pod: &Pod,
    spec: &Container,
    attempt: Attempt<'_>,
    node: &NodeFacts,
) -> cri::ContainerConfig {
    let lookup = |name: &str| {
        attempt
            .env
            .iter()
            .find(|(held, _)| held == name)
            .map(|(_, value)| value.clone())
    };
    let expand = |words: &[String]| {
        words
            .iter()
            .map(|word| crate::env::expand(word, &lookup))
            .collect()
    };
    let mut labels = labels(pod);
    labels.insert(LABEL_CONTAINER_NAME.to_owned(), spec.name.clone());
    let annotations = HashMap::from([
        (ANNOTATION_HASH.to_owned(), spec_hash(spec)),
        (
            ANNOTATION_RESTART_COUNT.to_owned(),
            attempt.number.to_string(),
        ),
        (ANNOTATION_BACKOFF.to_owned(), attempt.backoff_s.to_string()),
    ]);
    cri::ContainerConfig {
        metadata: Some(cri::ContainerMetadata {
            name: spec.name.clone(),
            attempt: attempt.number,
        }),
        image: Some(cri::ImageSpec {
            image: attempt.image.id.clone(),
            ..Default::default()
        }),
        command: expand(&spec.command),
        args: expand(&spec.args),
        working_dir: spec.working_dir.clone(),
        envs: attempt
            .env
            .iter()
            .map(|(key, value)| cri::KeyValue {
                key: key.clone(),
                value: value.clone(),
            })
            .collect(),
        mounts: attempt.mounts,
        labels,
        annotations,
        log_path: format!("{}/{}.log", spec.name, attempt.number),
        stdin: spec.stdin,
        stdin_once: spec.stdin_once,
        tty: spec.tty,
        linux: Some(cri::LinuxContainerConfig {
            resources: Some(resources(pod, &spec.resources, node)),
            security_context: Some(security::container(
                pod,
                spec,
                attempt.image,
                &node.features,
            )),
        }),
        ..Default::default()
    }
}

fn labels(pod: &Pod) -> HashMap<String, String> {
    let mut labels: HashMap<String, String> = pod.metadata.labels.clone().into_iter().collect();
    labels.insert(LABEL_POD_NAME.to_owned(), pod.metadata.name.clone());
    labels.insert(
        LABEL_POD_NAMESPACE.to_owned(),
        pod.metadata.namespace.clone(),
    );
    labels.insert(LABEL_POD_UID.to_owned(), pod.metadata.uid.clone());
    labels
}

fn namespaces(pod: &Pod) -> cri::NamespaceOption {
    let mode = |host: bool| {
        if host {
            cri::NamespaceMode::Node
        } else {
            cri::NamespaceMode::Pod
        }
    };
    let pid = match (pod.spec.host_pid, pod.spec.share_process_namespace) {
        (true, _) => cri::NamespaceMode::Node,
        (false, true) => cri::NamespaceMode::Pod,
        (false, false) => cri::NamespaceMode::Container,
    };
    cri::NamespaceOption {
        network: mode(pod.spec.host_network).into(),
        pid: pid.into(),
        ipc: mode(pod.spec.host_ipc).into(),
        ..Default::default()
    }
}

fn port_mappings(pod: &Pod) -> Vec<cri::PortMapping> {
    let ports = pod
        .spec
        .containers
        .iter()
        .chain(&pod.spec.init_containers)
        .flat_map(|container| &container.ports);
    ports
        .filter(|port| port.host_port > 0)
        .map(|port| cri::PortMapping {
            protocol: match port.protocol.as_str() {
                "UDP" => cri::Protocol::Udp,
                "SCTP" => cri::Protocol::Sctp,
                _ => cri::Protocol::Tcp,
            }
            .into(),
            container_port: port.container_port,
            host_port: port.host_port,
            host_ip: port.host_ip.clone(),
        })
        .collect()
}

/// Kubernetes: a request is a share, a limit a quota of each 100 ms.
fn resources(
    pod: &Pod,
    asked: &ResourceRequirements,
    node: &NodeFacts,
) -> cri::LinuxContainerResources {
    let cpu_request = asked.request("cpu").map_or(0, Quantity::milli_value);
    let memory_request = asked.request("memory").map_or(0, Quantity::value);
    let quota = cpu_quota_us(asked).unwrap_or(0);
    cri::LinuxContainerResources {
        cpu_period: if quota > 0 { CPU_PERIOD_US } else { 0 },
        cpu_quota: quota,
        cpu_shares: (cpu_request * 1024 / 1000).clamp(2, 262_144),
        memory_limit_in_bytes: asked.limits.get("memory").map_or(0, Quantity::value),
        oom_score_adj: oom_score_adj(pod, memory_request, node.memory_bytes),
        // The OOM killer ends all processes of a container, so that none is left half working.
        unified: if node.features.cgroup_v2 {
            HashMap::from([("memory.oom.group".to_owned(), "1".to_owned())])
        } else {
            HashMap::new()
        },
        ..Default::default()
    }
}

/// Kubernetes: Node out of memory behavior. Guaranteed −997, BestEffort 1000, else by its request's part of the memory.
fn oom_score_adj(pod: &Pod, memory_request: i64, memory_bytes: i64) -> i64 {
    match pod.status.qos_class.as_str() {
        _ if pod.spec.priority_class_name == "system-node-critical" => -997,
        "Guaranteed" => -997,
        "BestEffort" => 1000,
        _ if memory_bytes <= 0 => 999,
        _ => (1000 - 1000 * i128::from(memory_request) / i128::from(memory_bytes)).clamp(3, 999)
            as i64,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn node() -> NodeFacts {
        NodeFacts {
            cgroup_parent: "/reckon-x".into(),
            memory_bytes: 1000 << 20,
            features: NodeFeatures::default(),
            network: Default::default(),
        }
    }

    fn check(
        requests: serde_json::Value,
        limits: serde_json::Value,
        qos: &str,
        expected: (i64, i64, i64, i64),
    ) {
        let pod = Pod::parse(&json!({
            "metadata": {"name": "p", "uid": "u"}, "status": {"qosClass": qos},
            "spec": {"containers": [{"name": "c", "resources": {"requests": requests, "limits": limits}}]},
        }))
        .unwrap();
        let found = resources(&pod, &pod.spec.containers[0].resources, &node());
        assert_eq!(
            (
                found.cpu_shares,
                found.cpu_quota,
                found.memory_limit_in_bytes,
                found.oom_score_adj
            ),
            expected,
            "{pod:?}"
        );
    }

    #[test]
    fn resources_become_cgroup_numbers() {
        check(json!({}), json!({}), "BestEffort", (2, 0, 0, 1000));
        check(
            json!({"cpu": "500m", "memory": "100Mi"}),
            json!({}),
            "Burstable",
            (512, 0, 0, 900),
        );
        check(
            json!({}),
            json!({"cpu": "2", "memory": "64Mi"}),
            "Guaranteed",
            (2048, 200_000, 64 << 20, -997),
        );
        check(
            json!({"cpu": "1m"}),
            json!({"cpu": "1m"}),
            "Burstable",
            (2, 1_000, 0, 999),
        );
    }

    #[test]
    fn oom_kills_take_the_whole_container_under_cgroup_v2() {
        for (cgroup_v2, expected) in [(false, None), (true, Some("1"))] {
            let mut node = node();
            node.features.cgroup_v2 = cgroup_v2;
            let found = resources(&Pod::default(), &ResourceRequirements::default(), &node);
            assert_eq!(
                found.unified.get("memory.oom.group").map(String::as_str),
                expected
            );
        }
    }

    #[test]
    fn a_sandbox() {
        let pod = Pod::parse(&json!({
            "metadata": {"name": "p", "namespace": "d", "uid": "u", "labels": {"app": "web"}},
            "spec": {
                "shareProcessNamespace": true, "securityContext": {"fsGroup": 7},
                "dnsConfig": {"nameservers": ["192.0.2.54"], "options": [{"name": "timeout", "value": "1"}]},
                "containers": [{"name": "c", "ports": [{"containerPort": 80, "hostPort": 8080}, {"containerPort": 81}]}],
            },
        }))
        .unwrap();
        let config = sandbox(&pod, 2, "/logs/p", &node());
        let dns = config.dns_config.unwrap();
        assert!(dns.servers.contains(&"192.0.2.54".to_owned()), "{dns:?}");
        assert_eq!(config.port_mappings.len(), 1);
        assert_eq!(config.labels["io.kubernetes.pod.uid"], "u");
        let linux = config.linux.unwrap();
        assert_eq!(linux.cgroup_parent, "/reckon-x/podu");
        let context = linux.security_context.unwrap();
        assert_eq!(context.supplemental_groups, [7]);
        assert_eq!(
            context.namespace_options.unwrap().pid(),
            cri::NamespaceMode::Pod
        );
    }

    #[test]
    fn a_container() {
        let pod = Pod::parse(&json!({
            "metadata": {"name": "p", "namespace": "d", "uid": "u"},
            "spec": {"securityContext": {"runAsUser": 5}, "containers": [{
                "name": "c", "command": ["echo", "$(A)"], "args": ["$(B)"],
                "securityContext": {"runAsUser": 6, "capabilities": {"drop": ["ALL"]}, "allowPrivilegeEscalation": false},
            }]},
        }))
        .unwrap();
        let attempt = Attempt {
            number: 3,
            backoff_s: 20,
            image: &Image::default(),
            env: vec![("A".into(), "1".into())],
            mounts: vec![],
        };
        let config = container(&pod, &pod.spec.containers[0], attempt, &node());
        assert_eq!(
            (config.command, config.args),
            (vec!["echo".to_owned(), "1".into()], vec!["$(B)".to_owned()])
        );
        assert_eq!(config.log_path, "c/3.log");
        assert_eq!(config.annotations["reckon.dev/backoff-seconds"], "20");
        let context = config.linux.unwrap().security_context.unwrap();
        assert_eq!(context.run_as_user.unwrap().value, 6);
        assert!(context.no_new_privs);
    }
}

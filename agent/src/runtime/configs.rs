//! Builds CRI's sandbox and container configurations from a pod's spec. Pure.

mod security;

use std::collections::HashMap;

use agent_protocol::cri;
use types::pod::{Container, Pod};

use super::features::NodeFeatures;
use super::*;
use crate::env::{self, EnvError};
use crate::runtime::observed::spec_hash;
use crate::storage::volumes;
pub use security::check_non_root;

/// What of the node goes into a pod's configuration.
#[derive(Debug, Clone)]
pub struct NodeFacts {
    pub resources: crate::resources::NodeResources,
    pub features: NodeFeatures,
    pub network: crate::network::pod_network::PodNetwork,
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
            security_context: Some(security::sandbox(pod, &node.features)),
            sysctls: spec
                .security_context
                .sysctls
                .iter()
                .map(|one| (one.dotted_name(), one.value.clone()))
                .collect(),
            ..node.resources.for_sandbox(pod)
        }),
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
) -> Result<cri::ContainerConfig, EnvError> {
    let expand = |words| {
        env::expand_all(
            words,
            attempt.env.iter().map(|(name, value)| (&**name, &**value)),
        )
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
    Ok(cri::ContainerConfig {
        metadata: Some(cri::ContainerMetadata {
            name: spec.name.clone(),
            attempt: attempt.number,
        }),
        image: Some(cri::ImageSpec {
            image: attempt.image.id.clone(),
            ..Default::default()
        }),
        command: expand(&spec.command)?,
        args: expand(&spec.args)?,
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
        stop_signal: stop_signal::to_cri(&spec.lifecycle.stop_signal).into(),
        linux: Some(cri::LinuxContainerConfig {
            resources: Some(node.resources.for_container(pod, spec)),
            security_context: Some(security::container(
                pod,
                spec,
                attempt.image,
                &node.features,
            )),
        }),
        ..Default::default()
    })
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

pub(crate) fn port_mappings(pod: &Pod) -> Vec<cri::PortMapping> {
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

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn node() -> NodeFacts {
        NodeFacts {
            resources: Default::default(),
            features: NodeFeatures::default(),
            network: Default::default(),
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
        assert!(linux.cgroup_parent.ends_with("/podu"));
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
        let config = container(&pod, &pod.spec.containers[0], attempt, &node()).unwrap();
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

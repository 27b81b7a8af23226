//! Runs the scripts of `api/tests/ecosystem`: a node as add-ons see it, and other projects' programs.

use prerequisites::{program, reference};

use crate::harness::cluster::reckon;
use crate::script::passes;

fn passes_with_manifests(script: &str, needed: &str) {
    if let Some(folder) = reference("manifests")
        && program(needed).is_some()
    {
        passes(script, &[reckon(), folder.to_str().unwrap()]);
    }
}

#[test]
#[ignore = "system"]
fn a_new_node_has_the_kubelets_ports_and_directories() {
    passes("ecosystem/node-interface", &[reckon()]);
}

#[test]
#[ignore = "long"]
fn full_an_agent_repairs_its_host_and_restarts_its_containerd() {
    passes("ecosystem/host-repairs", &[reckon()]);
}

#[test]
#[ignore = "long"]
fn full_a_stock_kubelet_serves_streams_and_a_webhook() {
    if program("kubelet").is_some() {
        passes("ecosystem/stock-kubelet", &[reckon()]);
    }
}

#[test]
#[ignore = "long"]
fn full_argo_cd_syncs_an_application() {
    passes_with_manifests("ecosystem/argo-cd", "argocd");
}

#[test]
#[ignore = "long"]
fn full_kube_prometheus_rules_have_their_series() {
    passes_with_manifests("ecosystem/kube-prometheus", "prometheus");
}

#[test]
#[ignore = "long"]
fn full_real_projects_pod_templates_start() {
    passes_with_manifests("ecosystem/pod-templates", "helm");
}

#[test]
#[ignore = "long"]
fn full_older_pods_keep_their_dns_after_a_move_to_another_server() {
    passes("ecosystem/cluster-dns", &[reckon()]);
}

#[test]
#[ignore = "system"]
fn the_kinds_of_1_37_take_every_verb() {
    passes("compatibility/unrecorded-kinds", &[reckon()]);
}

#[test]
#[ignore = "system"]
fn pods_get_trust_bundles_and_certificates() {
    passes("ecosystem/pod-certificates", &[reckon()]);
}

#[test]
#[ignore = "long"]
fn full_containerd_2_gives_pods_their_claimed_devices() {
    if program("containerd-2").is_some() && program("python-grpc").is_some() {
        passes("ecosystem/containerd-2", &[reckon()]);
    }
}

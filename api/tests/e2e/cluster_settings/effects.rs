//! Some settings, and how a user sees that they are in force.

use std::fs;
use std::net::Ipv4Addr;

use serde_json::{Value, json};
use types::json::text;

use super::servers::{LIMIT_S, Servers};
use super::services::Services;
use crate::harness::wait;

pub const PRIVILEGED_POD: &str = "run root --image=none --privileged --dry-run=server";
pub const POD_SECURITY_REFUSAL: &str = "violates PodSecurity \"baseline:latest\"";
/// In `etc/`.
pub const AUDIT_LOG: &str = "audit.log";

/// An AdmissionConfiguration whose default refuses privileged pods.
pub fn pod_security() -> Value {
    let configuration = json!({
        "apiVersion": "pod-security.admission.config.k8s.io/v1", "kind": "PodSecurityConfiguration", "defaults": {"enforce": "baseline"},
    });
    json!({
        "apiVersion": "apiserver.config.k8s.io/v1", "kind": "AdmissionConfiguration",
        "plugins": [{"name": "PodSecurity", "configuration": configuration}],
    })
}

/// Waits for a verdict, because a server that has just started may fail for other reasons.
pub fn refuses_privileged_pods(servers: &Servers, name: &str) -> bool {
    let line = format!("kubectl --server {} {PRIVILEGED_POD}", servers.url(name));
    servers.wait_on(name, &line, || match servers.try_run(&line) {
        Ok(_) => Ok(false),
        Err(said) if said.contains(POD_SECURITY_REFUSAL) => Ok(true),
        Err(said) => Err(said),
    })
}

/// An ordinary pod as that server would store it.
pub fn admitted_pod(servers: &Servers, name: &str) -> Value {
    let url = servers.url(name);
    let line = format!("kubectl --server {url} run plain --image=none --dry-run=server");
    servers.wait_on(name, &line, || servers.json(&line))
}

pub fn check_pod_security(servers: &Servers, name: &str) {
    admitted_pod(servers, name);
    let is_refused = refuses_privileged_pods(servers, name);
    assert!(is_refused, "{name} accepts a privileged pod");
}

/// It records lists of ConfigMaps, and nothing else.
pub fn audit_policy() -> Value {
    let rule = json!({"level": "Request", "verbs": ["list"], "resources": [{"group": "", "resources": ["configmaps"]}]});
    json!({"apiVersion": "audit.k8s.io/v1", "kind": "Policy", "omitStages": ["RequestReceived"], "rules": [rule]})
}

pub fn check_audit_policy(servers: &Servers, name: &str) {
    let query = "?labelSelector=audited";
    for resource in ["services", "configmaps"] {
        servers.answer(name, &format!("/api/v1/{resource}{query}"), 200);
    }

    let events = servers.wait_on(name, "the audit event", || {
        let log = fs::read_to_string(servers.etc_of(name, AUDIT_LOG));
        let log = log.map_err(|error| error.to_string())?;
        let lines = log.lines().filter(|line| line.contains(query));
        let events = Vec::from_iter(lines.flat_map(serde_json::from_str::<Value>));
        if events.is_empty() {
            return Err(log);
        }
        Ok(events)
    });
    for event in events {
        let found = (text(&event["objectRef"]["resource"]), text(&event["level"]));
        assert_eq!(found, ("configmaps", "Request"), "{name}: {event}");
    }
}

pub fn check_oidc(servers: &Servers, name: &str, services: &Services) {
    let line = format!(
        "kubectl --kubeconfig /dev/null --server {} --certificate-authority {name}/data/pki/ca.crt --token {} auth whoami",
        servers.url(name),
        services.id_token("ann")
    );
    let review = servers.wait_on(name, "the ID token to be accepted", || servers.json(&line));
    let user = &review["status"]["userInfo"]["username"];
    assert_eq!(user, "oidc:ann", "{name}: {review}");
}

/// Succeeds if the certificate that this server presents has the name.
pub fn serves_name(servers: &Servers, name: &str, served: &str) -> Result<String, String> {
    let url = servers.url(name);
    servers.try_run(&format!(
        "kubectl --server {url} --tls-server-name {served} get --raw /version"
    ))
}

pub fn wait_for_name(servers: &Servers, name: &str, served: &str) {
    servers.wait_on(name, &format!("a certificate for {served}"), || {
        serves_name(servers, name, served)
    });
}

/// Until one host has the address, and kubectl works through it.
pub fn wait_for_virtual_ip(servers: &Servers, address: Ipv4Addr) {
    wait::until(&format!("the API at {address}"), LIMIT_S, || {
        let holders = servers.holders(address);
        if holders.len() != 1 {
            return Err(format!("it is held by {holders:?}"));
        }
        servers.try_run(&format!(
            "kubectl --server https://{address}:6443 get namespace default"
        ))
    });
}

/// Writes the mark, and waits until the cluster is recoverable up to that revision, which it returns.
pub fn archive_mark(servers: &Servers, mark: &str) -> u64 {
    let written = servers.eventually(&format!(
        "kubectl annotate --overwrite namespace default mark={mark} -o jsonpath={{.metadata.resourceVersion}}"
    ));
    let revision: u64 = written.parse().expect(&written);

    wait::until(&format!("{mark} to be archived"), LIMIT_S, || {
        let recovery = servers.json("reckon status")?["recovery"].take();
        let is_archived =
            recovery["recoverable"] == true && recovery["revision"].as_u64() >= Some(revision);
        is_archived
            .then_some(())
            .ok_or_else(|| recovery.to_string())
    });
    revision
}

pub fn check_mark(servers: &Servers, name: &str, mark: &str) {
    let namespace = servers.answer(name, "/api/v1/namespaces/default", 200);
    let found = &namespace["metadata"]["annotations"]["mark"];
    assert_eq!(found, mark, "{name}: {namespace}");
}

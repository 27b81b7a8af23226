//! A small cloud-controller-manager over a cloud in memory. Its loops make the API calls that those of k8s.io/cloud-provider make.

use std::collections::{BTreeMap, BTreeSet};

use http::Method;
use serde_json::{Value, json};
use types::conditions;
use types::json::{items, text};

use crate::harness::api::Api;

pub const UNINITIALIZED: &str = "node.cloudprovider.kubernetes.io/uninitialized";
pub const CLEANUP: &str = "service.kubernetes.io/load-balancer-cleanup";
pub const PROVIDED_NODE_IP: &str = "alpha.kubernetes.io/provided-node-ip";
const STRATEGIC: &str = "application/strategic-merge-patch+json";

pub struct Instance {
    pub id: &'static str,
    pub zone: &'static str,
    pub addresses: Value,
}

#[derive(Default)]
pub struct Cloud {
    /// By node name.
    pub instances: BTreeMap<String, Instance>,
    /// The node that each pod CIDR is routed to.
    pub routes: BTreeMap<String, String>,
    /// By Service name: the node ports, and the nodes behind them.
    pub balancers: BTreeMap<String, (Vec<i64>, BTreeSet<String>)>,
}

pub struct Manager {
    pub api: Api,
    pub cloud: Cloud,
}

pub fn name(object: &Value) -> &str {
    text(&object["metadata"]["name"])
}

pub fn taint_keys(node: &Value) -> Vec<&str> {
    let taints = items(&node["spec"]["taints"]).iter();
    taints.map(|taint| text(&taint["key"])).collect()
}

pub fn condition<'a>(node: &'a Value, name: &str) -> &'a Value {
    conditions::find(&node["status"], name).unwrap_or(&Value::Null)
}

impl Manager {
    fn list(&self, path: &str) -> Vec<Value> {
        items(&self.api.get(path).body["items"]).to_vec()
    }

    /// False after a conflict, which the loop's next pass resolves.
    fn send(&self, method: Method, path: &str, content_type: &str, body: &Value) -> bool {
        let body = body.to_string().into_bytes();
        let answer = self.api.send(method, path, content_type, body, 30).unwrap();
        assert!([200, 409].contains(&answer.code), "{path}: {answer:?}");
        answer.code == 200
    }

    /// Initializes new nodes, and deletes those that are not ready and whose instance is gone.
    pub fn sync_nodes(&self) {
        for mut node in self.list("/api/v1/nodes") {
            let path = format!("/api/v1/nodes/{}", name(&node));
            let Some(instance) = self.cloud.instances.get(name(&node)) else {
                if condition(&node, "Ready")["status"] != "True" {
                    self.send(Method::DELETE, &path, "application/json", &json!({}));
                }
                continue;
            };
            if !taint_keys(&node).contains(&UNINITIALIZED) {
                continue;
            }
            if let Some(ip) = node["metadata"]["annotations"].get(PROVIDED_NODE_IP) {
                let mut known = items(&instance.addresses).iter();
                assert!(known.any(|address| address["address"] == *ip), "{node}");
            }
            if node["spec"]["providerID"].is_null() {
                node["spec"]["providerID"] = json!(instance.id);
            }
            assert_eq!(node["spec"]["providerID"], instance.id);
            node["metadata"]["labels"]["topology.kubernetes.io/zone"] = json!(instance.zone);
            let taints = node["spec"]["taints"].as_array_mut().unwrap();
            taints.retain(|taint| taint["key"] != UNINITIALIZED);
            if self.send(Method::PUT, &path, "application/json", &node) {
                let mut addresses = items(&instance.addresses).to_vec();
                addresses.push(json!({"$patch": "replace"}));
                let patch = json!({"status": {"addresses": addresses}});
                assert!(self.send(Method::PATCH, &format!("{path}/status"), STRATEGIC, &patch));
            }
        }
    }

    /// Routes each pod CIDR to its node's instance, and reports that in the condition NetworkUnavailable.
    pub fn sync_routes(&mut self) {
        self.cloud.routes.clear();
        for node in self.list("/api/v1/nodes") {
            let Some(cidr) = node["spec"]["podCIDR"].as_str() else {
                continue;
            };
            self.cloud.routes.insert(cidr.into(), name(&node).into());
            if condition(&node, "NetworkUnavailable")["status"] != "False" {
                let patch = json!({"status": {"conditions": [{
                    "type": "NetworkUnavailable", "status": "False",
                    "reason": "RouteCreated", "message": "RouteController created a route",
                }]}});
                let path = format!("/api/v1/nodes/{}/status", name(&node));
                self.send(Method::PATCH, &path, STRATEGIC, &patch);
            }
        }
    }

    /// Gives each LoadBalancer Service without a class a load balancer, which a finalizer protects.
    pub fn sync_services(&mut self) {
        const SERVICES: &str = "/api/v1/namespaces/default/services";
        let nodes = self.list("/api/v1/nodes");
        let nodes = BTreeSet::from_iter(nodes.iter().map(|node| name(node).to_owned()));
        for service in self.list(SERVICES) {
            let (path, spec) = (format!("{SERVICES}/{}", name(&service)), &service["spec"]);
            let wanted = spec["type"] == "LoadBalancer"
                && spec["loadBalancerClass"].is_null()
                && service["metadata"]["deletionTimestamp"].is_null();
            let has_finalizer = items(&service["metadata"]["finalizers"]).contains(&json!(CLEANUP));
            let status = format!("{path}/status");
            if wanted {
                let patch = json!({"metadata": {"finalizers": [CLEANUP]}});
                assert!(has_finalizer || self.send(Method::PATCH, &status, STRATEGIC, &patch));
                let ports = items(&spec["ports"]).iter();
                let ports = ports.map(|port| port["nodePort"].as_i64().unwrap());
                let balancer = (ports.collect(), nodes.clone());
                self.cloud.balancers.insert(name(&service).into(), balancer);
                let ingress = json!([{"hostname": format!("{}.lb.example", name(&service))}]);
                let patch = json!({"status": {"loadBalancer": {"ingress": ingress}}});
                self.send(Method::PATCH, &status, STRATEGIC, &patch);
            } else if has_finalizer {
                self.cloud.balancers.remove(name(&service));
                let patch = json!({"metadata": {"$deleteFromPrimitiveList/finalizers": [CLEANUP]}});
                self.send(Method::PATCH, &status, STRATEGIC, &patch);
            }
        }
    }
}

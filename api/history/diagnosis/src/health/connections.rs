//! Whether the objects let a connection to a Service through. What they do not decide, such as an `ipBlock`, counts as allowed.

use eventstore::Key;
use serde_json::Value;
use types::json::items;

use crate::graph::selectors::{self, matches};
use crate::object::{Decoded, containers};
use crate::policies;
use crate::resources::has_pod_spec;
use crate::scene::Scene;

/// Follows "the Service, which". A null port stands for any.
pub fn obstacle(scene: Scene, client: &Decoded, service: &Decoded, port: &Value) -> Option<String> {
    let spec = &service["spec"];
    let served = items(&spec["ports"])
        .iter()
        .find(|it| !port.is_null() && (it["port"] == *port || it["name"] == *port));
    let target = match served {
        _ if spec["clusterIP"] == "None" || spec["type"] == "ExternalName" || port.is_null() => {
            port
        }
        Some(served) => &served["targetPort"],
        None => return Some(format!("has no port {port}")),
    };
    let has_policies = |it: &Decoded| policies::exist_in(scene, &it.key().namespace);
    if !has_pod_spec(client.resource()) || !(has_policies(client) || has_policies(service)) {
        return None;
    }
    let is_open = |server: &Decoded| {
        let named = containers(server.template())
            .flat_map(|it| items(&it["ports"]))
            .find(|it| target.is_string() && it["name"] == *target);
        let number = named.map_or(target, |it| &it["containerPort"]).as_i64();
        server.key() == client.key()
            || [client, server]
                .iter()
                .any(|it| it.template()["spec"]["hostNetwork"] == true)
            || (allows(scene, ["Egress", "egress", "to"], client, server, number)
                && allows(
                    scene,
                    ["Ingress", "ingress", "from"],
                    server,
                    client,
                    number,
                ))
    };
    let servers = selectors::workloads(scene, service);
    (!servers.is_empty() && !servers.iter().any(is_open))
        .then(|| "NetworkPolicies keep it from reaching".to_owned())
}

fn allows(
    scene: Scene,
    [direction, rules, peers]: [&str; 3],
    own: &Decoded,
    other: &Decoded,
    port: Option<i64>,
) -> bool {
    let is_peer = |peer: &Value| {
        let in_namespace = match peer.get("namespaceSelector") {
            Some(selector) => scene
                .get(&Key::namespace_object(other.key().namespace.clone()))
                .is_none_or(|it| matches(selector, &it)),
            None => own.key().namespace == other.key().namespace,
        };
        peer["ipBlock"].is_object()
            || (in_namespace && matches(&peer["podSelector"], other.template()))
    };
    let is_port = |range: &Value| {
        range["port"]
            .as_i64()
            .zip(port)
            .is_none_or(|(first, port)| {
                (first..=range["endPort"].as_i64().unwrap_or(first)).contains(&port)
            })
    };
    let any = |list: &Value, test: &dyn Fn(&Value) -> bool| {
        items(list).is_empty() || items(list).iter().any(test)
    };
    let mut policies = policies::of(scene, own);
    policies.retain(|it| {
        items(&it["spec"]["policyTypes"])
            .iter()
            .any(|it| it == direction)
    });
    policies.is_empty()
        || policies
            .iter()
            .flat_map(|it| items(&it["spec"][rules]))
            .any(|rule| any(&rule[peers], &is_peer) && any(&rule["ports"], &is_port))
}

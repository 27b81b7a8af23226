//! Edges to what governs a namespace or an identity: quotas, limits, admission policies, webhooks and RBAC.

use admission::dynamic::{
    MUTATING_BINDINGS, MUTATING_POLICIES, VALIDATING_BINDINGS, VALIDATING_POLICIES,
};
use eventstore::Key;
use serde_json::{Value, json};
use types::json::{items, text};

use super::edge::Relation::{AdmittedBy, GovernedBy, GrantedBy, ServedBy};
use super::edge::{Edge, Need};
use super::selectors::matches;
use crate::object::Decoded;
use crate::resources::{CLUSTER_ROLE_BINDINGS, ROLE_BINDINGS, SERVICES, WEBHOOKS};
use crate::scene::Scene;
use crate::stage::Stage;

pub const POLICY_BINDINGS: [&str; 2] = [VALIDATING_BINDINGS, MUTATING_BINDINGS];

fn namespace_of(object: &Decoded) -> Key {
    Key::namespace_object(object.key().namespace.clone())
}

pub fn namespace(scene: Scene, workload: &Decoded) -> Vec<Edge> {
    let ranges = scene
        .list("limitranges", &workload.key().namespace)
        .map(|it| it.key().clone());
    ranges
        .chain([namespace_of(workload)])
        .map(|to| Edge::new(GovernedBy, to))
        .collect()
}

/// By the selectors of a webhook or a policy's binding.
fn covers(scene: Scene, criteria: &Value, workload: &Decoded) -> bool {
    matches(&criteria["objectSelector"], workload.template())
        && scene
            .get(&namespace_of(workload))
            .is_some_and(|it| matches(&criteria["namespaceSelector"], &it))
}

pub fn quotas_and_policies(scene: Scene, workload: &Decoded) -> Vec<Edge> {
    let bindings = POLICY_BINDINGS
        .into_iter()
        .flat_map(|resource| scene.list(resource, ""))
        .filter(|it| covers(scene, &it["spec"]["matchResources"], workload));
    scene
        .list(types::quota::QUOTAS, &workload.key().namespace)
        .chain(bindings)
        .map(|it| Edge::new(GovernedBy, it.key().clone()))
        .collect()
}

/// With its parameter, if the binding names that in full.
pub fn policy(scene: Scene, binding: &Decoded) -> Vec<Edge> {
    let resource = if binding.resource() == VALIDATING_BINDINGS {
        VALIDATING_POLICIES
    } else {
        MUTATING_POLICIES
    };
    let policy = Key::new(resource, "", text(&binding["spec"]["policyName"]));
    let parameter = scene.get(&policy).and_then(|policy| {
        let (kind, named) = (&policy["spec"]["paramKind"], &binding["spec"]["paramRef"]);
        scene.resolve(binding, &json!({"apiVersion": kind["apiVersion"], "kind": kind["kind"], "name": named["name"], "namespace": named["namespace"]}))
    });
    parameter
        .into_iter()
        .chain([policy])
        .map(|to| Edge::new(GovernedBy, to))
        .collect()
}

fn service_of(webhook: &Value) -> Option<Key> {
    let service = webhook["clientConfig"].get("service")?;
    Some(Key::new(
        SERVICES,
        text(&service["namespace"]),
        text(&service["name"]),
    ))
}

pub fn webhooks(scene: Scene, workload: &Decoded) -> Vec<Edge> {
    let has = |list: &Value, wanted: &str| {
        items(list)
            .iter()
            .any(|it| [wanted, "*", "*/*"].contains(&text(it)))
    };
    let creates_pods = |rule: &Value| {
        has(&rule["apiGroups"], "")
            && has(&rule["resources"], "pods")
            && has(&rule["operations"], "CREATE")
            && rule["scope"] != "Cluster"
    };
    let mut edges = Vec::new();
    for configuration in WEBHOOKS
        .into_iter()
        .flat_map(|resource| scene.list(resource, ""))
    {
        for webhook in items(&configuration["webhooks"]).iter().filter(|it| {
            items(&it["rules"]).iter().any(creates_pods) && covers(scene, it, workload)
        }) {
            let needed = service_of(webhook).filter(|_| {
                webhook["failurePolicy"] != "Ignore"
                    && items(&webhook["matchConditions"]).is_empty()
            });
            edges.push(Edge::new(AdmittedBy, configuration.key().clone()).needing(
                needed.map_or(Need::Nothing, Need::Backend),
                Stage::Admission,
            ));
        }
    }
    edges
}

pub fn backends(_: Scene, configuration: &Decoded) -> Vec<Edge> {
    let backend = |webhook: &Value| {
        let need = if webhook["failurePolicy"] == "Ignore" {
            Need::Nothing
        } else {
            Need::Endpoint
        };
        Some(Edge::new(ServedBy, service_of(webhook)?).needing(need, Stage::Status))
    };
    items(&configuration["webhooks"])
        .iter()
        .filter_map(backend)
        .collect()
}

pub fn bindings(scene: Scene, account: &Decoded) -> Vec<Edge> {
    let Key {
        namespace, name, ..
    } = account.key();
    let (user, group) = (
        format!("system:serviceaccount:{namespace}:{name}"),
        format!("system:serviceaccounts:{namespace}"),
    );
    let names_it = |binding: &Decoded| {
        items(&binding["subjects"])
            .iter()
            .any(|it| match text(&it["kind"]) {
                "ServiceAccount" => {
                    it["name"] == **name
                        && it["namespace"].as_str().unwrap_or(&binding.key().namespace)
                            == *namespace
                }
                _ => it["name"] == *user || it["name"] == *group,
            })
    };
    let everywhere = Key::new(ROLE_BINDINGS, "", "");
    let places = [
        Key::new(CLUSTER_ROLE_BINDINGS, "", ""),
        if scene.reader.sees(&everywhere, scene.at) {
            everywhere
        } else {
            account.sibling(ROLE_BINDINGS, "")
        },
    ];
    places
        .iter()
        .flat_map(|it| scene.starting_with(it, namespace))
        .filter(names_it)
        .map(|it| Edge::new(GrantedBy, it.key().clone()))
        .collect()
}

pub fn role(scene: Scene, binding: &Decoded) -> Vec<Edge> {
    Vec::from_iter(
        scene
            .resolve(binding, &binding["roleRef"])
            .map(|to| Edge::new(GrantedBy, to)),
    )
}

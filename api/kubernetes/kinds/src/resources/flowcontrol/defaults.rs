//! The FlowSchemas and priority levels that a cluster starts with, which are Kubernetes' own.

use serde_json::{Value, json};

/// The objects of these names are mandatory: their specs are fixed, and they apply even while they are not stored.
pub const EXEMPT: &str = "exempt";
pub const CATCH_ALL: &str = "catch-all";

/// The priority levels, then the FlowSchemas.
pub fn objects() -> Vec<Value> {
    [priority_levels(), flow_schemas()].concat()
}

/// The mandatory object of this name among `defaults`.
pub(super) fn mandatory(defaults: fn() -> Vec<Value>, name: &str) -> Option<Value> {
    let defaults = [EXEMPT, CATCH_ALL].contains(&name).then(defaults)?;
    let mut defaults = defaults.into_iter();
    defaults.find(|object| object["metadata"]["name"] == name)
}

pub fn priority_levels() -> Vec<Value> {
    let limited = |shares: u32, lendable: u32, response: Value| {
        let limited = json!({"nominalConcurrencyShares": shares, "limitResponse": response, "lendablePercent": lendable});
        json!({"type": "Limited", "limited": limited})
    };
    let queued = |shares, lendable, queues: u32, hand: u32| {
        let queuing = json!({"queues": queues, "handSize": hand, "queueLengthLimit": 50});
        limited(
            shares,
            lendable,
            json!({"type": "Queue", "queuing": queuing}),
        )
    };
    let exempt = json!({"nominalConcurrencyShares": 0, "lendablePercent": 0});
    let levels = [
        (EXEMPT, json!({"type": "Exempt", "exempt": exempt})),
        (CATCH_ALL, limited(5, 0, json!({"type": "Reject"}))),
        ("system", queued(30, 33, 64, 6)),
        ("node-high", queued(40, 25, 64, 6)),
        ("leader-election", queued(10, 0, 16, 4)),
        ("workload-high", queued(40, 50, 128, 6)),
        ("workload-low", queued(100, 90, 128, 6)),
        ("global-default", queued(20, 50, 128, 6)),
    ];
    let levels = levels.map(|(name, spec)| object("PriorityLevelConfiguration", name, spec));
    levels.into()
}

pub fn flow_schemas() -> Vec<Value> {
    let group = |name: &str| json!({"kind": "Group", "group": {"name": name}});
    let user = |name: &str| json!({"kind": "User", "user": {"name": name}});
    let anyone = json!([
        group("system:unauthenticated"),
        group("system:authenticated")
    ]);
    let system_accounts = json!({"kind": "ServiceAccount", "serviceAccount": {"namespace": "kube-system", "name": "*"}});
    let (manager, scheduler) = (
        user("system:kube-controller-manager"),
        user("system:kube-scheduler"),
    );
    let everything = |subjects: Value| {
        json!({
            "subjects": subjects,
            "resourceRules": [{"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"], "clusterScope": true, "namespaces": ["*"]}],
            "nonResourceRules": [{"verbs": ["*"], "nonResourceURLs": ["*"]}],
        })
    };
    let all_of = |subject: &Value| everything(json!([subject]));
    let leases = |verbs: &[&str]| json!({"verbs": verbs, "apiGroups": ["coordination.k8s.io"], "resources": ["leases"], "namespaces": ["*"]});
    let probes = json!({"subjects": anyone, "nonResourceRules": [{"verbs": ["get"], "nonResourceURLs": ["/healthz", "/readyz", "/livez"]}]});
    let elections = json!({"subjects": [manager, scheduler, system_accounts], "resourceRules": [leases(&["get", "create", "update"])]});
    let nodes = json!({"verbs": ["*"], "apiGroups": [""], "resources": ["nodes", "nodes/status"], "clusterScope": true, "namespaces": ["*"]});
    let heartbeats =
        json!({"subjects": [group("system:nodes")], "resourceRules": [nodes, leases(&["*"])]});
    let (by_user, by_namespace) = (Some("ByUser"), Some("ByNamespace"));
    #[rustfmt::skip]
    let schemas = [
        (EXEMPT, EXEMPT, 1, None, all_of(&group("system:masters"))),
        ("probes", EXEMPT, 2, None, probes),
        ("system-leader-election", "leader-election", 100, by_user, elections),
        ("system-node-high", "node-high", 400, by_user, heartbeats),
        ("system-nodes", "system", 500, by_user, all_of(&group("system:nodes"))),
        ("kube-controller-manager", "workload-high", 800, by_namespace, all_of(&manager)),
        ("kube-scheduler", "workload-high", 800, by_namespace, all_of(&scheduler)),
        ("kube-system-service-accounts", "workload-high", 900, by_namespace, all_of(&system_accounts)),
        ("service-accounts", "workload-low", 9_000, by_user, all_of(&group("system:serviceaccounts"))),
        ("global-default", "global-default", 9_900, by_user, everything(anyone.clone())),
        (CATCH_ALL, CATCH_ALL, 10_000, by_user, everything(anyone)),
    ];
    let schemas = schemas.map(|(name, level, precedence, distinguisher, rule)| {
        let mut spec = json!({"priorityLevelConfiguration": {"name": level}, "matchingPrecedence": precedence, "rules": [rule]});
        if let Some(method) = distinguisher {
            spec["distinguisherMethod"] = json!({"type": method});
        }
        object("FlowSchema", name, spec)
    });
    schemas.into()
}

fn object(kind: &str, name: &str, spec: Value) -> Value {
    let mut metadata = json!({"name": name});
    // Only the mandatory specs stay at their defaults, so the others do not claim to.
    if [EXEMPT, CATCH_ALL].contains(&name) {
        metadata["annotations"] = json!({"apf.kubernetes.io/autoupdate-spec": "true"});
    }
    json!({"kind": kind, "apiVersion": "flowcontrol.apiserver.k8s.io/v1", "metadata": metadata, "spec": spec})
}

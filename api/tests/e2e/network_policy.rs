//! NetworkPolicies on two hosts: selectors, Services, DNS, probes, a new pod, and an agent that is killed.

use serde_json::{Value, json};

use crate::harness::cluster::reckon;
use crate::harness::networked::{Networked, becomes, pod};

fn policy(name: &str, spec: Value) -> String {
    json!({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": name}, "spec": spec}).to_string()
}

#[test]
#[ignore = "system"]
fn a_policy_admits_only_the_pods_that_it_selects() {
    let cluster = Networked::new(&["server-1", "node-1"]);
    cluster.start_server("server-1", reckon());
    cluster.start_agent("node-1", reckon(), &[]);
    cluster.wait_for_node("node-1");
    let [db, client, other] =
        ["db", "client", "other"].map(|name| cluster.run_pod(&pod(name, "node-1")));
    let get = |from: &str| cluster.get_from_pod("node-1", from, &format!("{db}:8080/version"));
    becomes("db before the policy", "1", || get(&other));

    let app = |name: &str| json!({"matchLabels": {"app": name}});
    let spec =
        json!({"podSelector": app("db"), "ingress": [{"from": [{"podSelector": app("client")}]}]});
    cluster.hosts.apply(&policy("db", spec));
    becomes("db for a pod that is not selected", "", || get(&other));
    becomes("db for the selected pod", "1", || get(&client));
    assert_eq!(get(&other), "");

    cluster.hosts.kubectl(&["delete", "networkpolicy", "db"]);
    becomes("db after the policy", "1", || get(&other));
}

#[test]
#[ignore = "long"]
fn full_network_policies_decide_which_pods_connect() {
    let cluster = Networked::new(&["server-1", "node-1", "node-2"]);
    cluster.start_server("server-1", reckon());
    for node in ["node-1", "node-2"] {
        cluster.start_agent(node, reckon(), &[]);
    }
    cluster.wait_for_node("node-1");
    cluster.wait_for_node("node-2");
    let near = ("node-1", cluster.run_pod(&pod("near", "node-1")));
    let far = ("node-2", cluster.run_pod(&pod("far", "node-2")));
    // `1` if the connection is allowed, and nothing if it times out.
    let get = |(node, ip): &(&str, String), host: &str| {
        cluster.get_from_pod(node, ip, &format!("{host}:8080/version"))
    };

    // The policy is older than its pod, which becomes ready because the node's probes pass.
    let db_pods = json!({"matchLabels": {"app": "db"}});
    let from = json!([{"podSelector": {"matchLabels": {"role": "client"}}}]);
    let ingress =
        json!({"podSelector": db_pods, "ingress": [{"from": from, "ports": [{"port": "http"}]}]});
    cluster.hosts.apply(&policy("ingress", ingress));
    cluster
        .hosts
        .kubectl(&["label", "pod", "far", "role=client"]);
    let mut db = pod("db", "node-1");
    db["spec"]["containers"][0]["ports"] = json!([{"name": "http", "containerPort": 8080}]);
    let db = ("node-1", cluster.run_pod(&db));
    assert_eq!(get(&near, &db.1), "");
    cluster.hosts.kubectl(&["expose", "pod", "db"]);
    let service = "db.default.svc.cluster.local";
    becomes("db through its Service", "1", || get(&far, service));
    assert_eq!(get(&near, service), "");

    // The rules stay while the agent is down, and follow the labels once it is back.
    let agent = cluster.hosts.host("node-1");
    agent.stop("reckon", "KILL");
    assert_eq!(
        (get(&far, &db.1), get(&near, &db.1)),
        ("1".into(), String::new())
    );
    cluster.hosts.kubectl(&["label", "pod", "far", "role-"]);
    cluster
        .hosts
        .kubectl(&["label", "pod", "near", "role=client"]);
    agent.start_again("reckon");
    becomes("db for the new client", "1", || get(&near, service));
    assert_eq!(get(&far, &db.1), "");

    // An agent that cannot write its rules says so. A chain of the same name with another hook makes every write fail.
    let tables = agent.run(&["nft", "list", "tables", "inet"]);
    let table = tables.lines().find(|table| table.contains("reckon-policy"));
    let table = table.unwrap().trim_start_matches("table ");
    let chain = "pod-forward { type filter hook output priority 0; }";
    let damage = format!("delete table {table}; add table {table}; add chain {table} {chain}");
    agent.run(&["nft", &damage]);
    becomes("the pod that is warned", "db", || {
        let warnings = "--field-selector=reason=NetworkPolicyNotEnforced";
        let pods = "-o=jsonpath={.items[*].involvedObject.name}";
        cluster.eventually(&["get", "events", warnings, pods])
    });
    agent.run(&["nft", &format!("delete table {table}")]);
    becomes("db once the rules are back", "", || get(&far, &db.1));

    // The usual rule for CoreDNS admits the agent's DNS server.
    let system = json!({"matchLabels": {"kubernetes.io/metadata.name": "kube-system"}});
    let dns = json!({"namespaceSelector": system, "podSelector": {"matchLabels": {"k8s-app": "kube-dns"}}});
    let egress = json!({
        "podSelector": {"matchLabels": {"app": "near"}}, "policyTypes": ["Egress"],
        "egress": [{"to": [dns], "ports": [{"protocol": "UDP", "port": 53}]}, {"to": [{"podSelector": db_pods}]}],
    });
    assert_eq!(get(&near, &far.1), "1");
    cluster.hosts.apply(&policy("egress", egress));
    becomes("a pod that the egress rules lack", "", || {
        get(&near, &far.1)
    });
    assert_eq!(get(&near, service), "1");

    cluster
        .hosts
        .kubectl(&["delete", "networkpolicies", "--all"]);
    becomes("db without policies", "1", || get(&far, &db.1));
    agent.stop("reckon", "USR1");
    assert!(!agent.run(&["nft", "list", "tables"]).contains("reckon"));
}

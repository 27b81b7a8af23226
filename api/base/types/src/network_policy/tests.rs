//! Reading stored policies and pods. The agent's tests cover what policies allow.

use serde_json::json;

use super::*;

#[test]
fn only_the_listed_directions_apply_and_an_unreadable_rule_allows_nothing() {
    let unreadable = json!({"matchExpressions": [{"key": "a", "operator": "Near"}]});
    let policy = NetworkPolicy::read(&json!({"spec": {
        "policyTypes": ["Ingress"],
        "ingress": [{"from": [{"podSelector": unreadable}]}, {"ports": [{"port": 80, "endPort": 90}]}],
        "egress": [{}],
    }}));
    let port = Port {
        protocol: "TCP".to_owned(),
        number: PortNumber::Range(80, 90),
    };
    let rule = Rule {
        peers: Vec::new(),
        ports: vec![port],
    };
    assert_eq!((policy.ingress, policy.egress), (Some(vec![rule]), None));
}

#[test]
fn policies_apply_to_bound_unfinished_pods_with_a_network_of_their_own() {
    let port = |name: &str| json!([{"name": name, "protocol": "TCP", "containerPort": 80}]);
    let pod = json!({
        "metadata": {"uid": "1"},
        "spec": {
            "nodeName": "a",
            "containers": [{"ports": port("main")}, {"ports": port("")}],
            "initContainers": [{"ports": port("init")}, {"ports": port("sidecar"), "restartPolicy": "Always"}],
        },
        "status": {"podIP": "10.0.0.1", "podIPs": [{"ip": "10.0.0.1"}, {"ip": "fd00::1"}]},
    });
    let read = |pod: &Value| PolicyPod::of_stored(pod.to_string().as_bytes());
    let found = read(&pod).unwrap();
    let names = Vec::from_iter(found.ports.iter().map(|port| port.name.as_str()));
    assert_eq!((names, found.ips.len()), (vec!["main", "sidecar"], 2));
    for (section, field, value) in [
        ("spec", "nodeName", json!("")),
        ("spec", "hostNetwork", json!(true)),
        ("status", "phase", json!("Failed")),
    ] {
        let mut pod = pod.clone();
        pod[section][field] = value;
        assert_eq!(read(&pod), None, "{field}");
    }
}

//! A dual-stack cluster on two hosts whose link has IPv4 only: pod addresses, Services, DNS and a NetworkPolicy over IPv6.

use std::net::Ipv6Addr;

use serde_json::json;

use crate::harness::cluster::reckon;
use crate::harness::networked::{CGI, Networked, becomes, pod};

#[test]
#[ignore = "long"]
fn full_pods_services_and_policies_work_over_ipv6() {
    let cluster = Networked::new(&["server-1", "node-1", "node-2"]);
    let ranges = [
        "--cluster-cidr=10.44.0.0/14,fd00:44::/54",
        "--service-cidr=10.96.0.0/16,fd00:96::/112",
    ];
    cluster.start_server_with("server-1", reckon(), &ranges);
    for node in ["node-1", "node-2"] {
        cluster.start_agent(node, reckon(), &[]);
    }
    cluster.wait_for_node("node-1");
    cluster.wait_for_node("node-2");
    let ipv6_of = |kind: &str, name: &str, path: &str| {
        let output = format!("-o=jsonpath={{{path}}}");
        let text = cluster.hosts.kubectl(&["get", kind, name, &output]);
        text.parse::<Ipv6Addr>().expect(&text)
    };
    let client = cluster.run_pod(&pod("client", "node-1"));
    let mut web = pod("web", "node-2");
    web["spec"]["containers"][0]["command"][2] = CGI.replace("0.0.0.0:", "[::]:").into();
    let web_ipv4 = cluster.run_pod(&web);
    let client_ipv6 = ipv6_of("pod", "client", ".status.podIPs[1].ip");
    let web_ipv6 = ipv6_of("pod", "web", ".status.podIPs[1].ip");
    // The client's address as `web` sees it, or nothing.
    let seen_from =
        |host: &str| cluster.get_from_pod("node-1", &client, &format!("{host}:8080/cgi-bin/peer"));
    let over_ipv6 = format!("[{client_ipv6}]");
    let web_host = format!("[{web_ipv6}]");
    becomes("web over IPv6", &over_ipv6, || seen_from(&web_host));
    assert_eq!(seen_from(&web_ipv4), format!("[::ffff:{client}]"));

    // The name has only an AAAA record.
    let spec =
        json!({"ipFamilies": ["IPv6"], "selector": {"app": "web"}, "ports": [{"port": 8080}]});
    let service =
        json!({"apiVersion": "v1", "kind": "Service", "metadata": {"name": "web"}, "spec": spec});
    cluster.hosts.apply(&service.to_string());
    let cluster_ip = ipv6_of("service", "web", ".spec.clusterIP");
    assert_eq!(cluster_ip.segments()[..2], [0xfd00, 0x96]);
    let name = "web.default.svc.cluster.local";
    becomes("web by its Service's name", &over_ipv6, || seen_from(name));

    // An IP block admits one family only.
    let from = json!([{"ipBlock": {"cidr": format!("{client}/32")}}]);
    let spec = json!({"podSelector": {"matchLabels": {"app": "web"}}, "ingress": [{"from": from}]});
    let policy = json!({"apiVersion": "networking.k8s.io/v1", "kind": "NetworkPolicy", "metadata": {"name": "web"}, "spec": spec});
    cluster.hosts.apply(&policy.to_string());
    becomes("web over IPv6 under the policy", "", || {
        seen_from(&web_host)
    });
    assert_eq!(seen_from(&web_ipv4), format!("[::ffff:{client}]"));
}

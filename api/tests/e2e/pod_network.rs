//! The pod network across hosts: VXLAN, plain routes, and an existing CNI configuration.

use serde_json::json;

use crate::harness::cluster::reckon;
use crate::harness::networked::{CGI, Networked, becomes, pod};

#[test]
#[ignore = "system"]
fn pods_of_two_hosts_talk_through_vxlan() {
    let cluster = two_nodes(&[], "1350");
    let (one, two) = (cluster.hosts.host("node-1"), cluster.hosts.host("node-2"));
    let routes = || one.run(&["ip", "route", "show", "proto", "114"]);
    assert!(routes().contains("dev reckonv"), "{}", routes());

    // A node that leaves takes all that it had in its kernel along, and the others drop their routes to it.
    two.stop("reckon", "USR1");
    let links = two.run(&["ip", "-brief", "link"]);
    let rules = two.run(&["nft", "list", "ruleset"]) + &two.run(&["iptables-save"]);
    assert!(!links.contains("reckon"), "{links}");
    assert!(!rules.contains("reckon"), "{rules}");
    cluster.hosts.kubectl(&["delete", "node", "node-2"]);
    becomes("the routes to other nodes", "", routes);
}

#[test]
#[ignore = "system"]
fn pods_of_two_hosts_talk_by_plain_routes() {
    let cluster = two_nodes(&["--pod-network=routes"], "1400");
    let (one, two) = (cluster.hosts.host("node-1"), cluster.hosts.host("node-2"));
    let routes = one.run(&["ip", "route", "show", "proto", "114"]);
    let direct = format!("via {} dev eth0", two.address);
    assert!(routes.contains(&direct), "{routes}");
    assert_eq!(one.run(&["ip", "link", "show", "type", "vxlan"]), "");
}

/// The tunnel itself needs a kernel with WireGuard: see `api/tests/host/wireguard`.
#[test]
#[ignore = "system"]
fn a_node_registers_with_its_taints_external_address_and_public_key() {
    let cluster = Networked::new(&["server-1", "node-1", "node-2"]);
    cluster.start_server("server-1", reckon());
    let flags = [
        "--pod-network=wireguard",
        "--taint=edge=yes:NoSchedule",
        "--node-external-ip=203.0.113.2",
    ];
    cluster.start_agent("node-1", reckon(), &[]);
    cluster.start_agent("node-2", reckon(), &flags);
    let field = |path: &str| {
        cluster.eventually(&["get", "node", "node-2", &format!("-o=jsonpath={{{path}}}")])
    };
    let (taint, key) = (
        ".spec.taints[?(@.key=='edge')].value",
        r".metadata.annotations.reckon\.dev/wireguard-key",
    );
    assert_eq!(field(taint), "yes");
    assert_eq!(
        field(".status.addresses[?(@.type=='ExternalIP')].address"),
        "203.0.113.2"
    );
    assert_eq!(field(key).len(), 44);
    let is_refused = || {
        let rule = format!("ip daddr {} counter", field(".spec.podCIDR"));
        cluster
            .hosts
            .host("node-1")
            .run(&["nft", "list", "ruleset"])
            .contains(&rule)
            .to_string()
    };
    becomes("a VXLAN node sends it nothing", "true", is_refused);

    cluster.hosts.kubectl(&["taint", "node", "node-2", "edge-"]);
    cluster.hosts.host("node-2").stop("reckon", "KILL");
    cluster.start_agent("node-2", reckon(), &flags[1..]);
    becomes("the key", "", || field(key));
    becomes("both use VXLAN", "false", is_refused);
    assert_eq!(field(taint), "");
}

/// Checks what both modes promise, on a link with an MTU of 1400 and a second node whose firewall drops forwarded packets.
fn two_nodes(flags: &[&str], pod_mtu: &str) -> Networked {
    let cluster = Networked::new(&["server-1", "node-1", "node-2"]);
    cluster.start_server("server-1", reckon());
    let firewalled = cluster.hosts.host("node-2");
    firewalled.run(&["iptables", "-P", "FORWARD", "DROP"]);
    for node in ["node-1", "node-2"] {
        let host = cluster.hosts.host(node);
        host.run(&["ip", "link", "set", "eth0", "mtu", "1400"]);
        cluster.start_agent(node, reckon(), flags);
    }
    cluster.wait_for_node("node-1");
    cluster.wait_for_node("node-2");
    let mut with_host_port = pod("b", "node-2");
    with_host_port["spec"]["containers"][0]["ports"] =
        json!([{"containerPort": 8080, "hostPort": 9090}]);
    let (a, b) = (
        cluster.run_pod(&pod("a", "node-1")),
        cluster.run_pod(&with_host_port),
    );
    assert!(
        a.starts_with("10.44.") && b.starts_with("10.44."),
        "{a} {b}"
    );

    let from_a = |url: String| cluster.get_from_pod("node-1", &a, &url);
    becomes("a as b sees it", &a, || {
        from_a(format!("{b}:8080/cgi-bin/peer"))
    });
    let b_at_a = cluster.get_from_pod("node-2", &b, &format!("{a}:8080/cgi-bin/peer"));
    assert_eq!(b_at_a, b);
    assert_eq!(from_a(format!("{b}:8080/large")).len(), 200_000);
    let mtu = format!("{b}:8080/cgi-bin/cat?/sys/class/net/eth0/mtu");
    assert_eq!(cluster.get("node-1", &mtu), pod_mtu);
    let host_port = format!("{}:9090/version", firewalled.address);
    assert_eq!(cluster.get("server-1", &host_port), "1");

    // A machine that is no node has no route to pods, and sees the node's address.
    let outside = cluster.hosts.host("server-1");
    outside.start("web", &["sh", "-c", CGI, &outside.path("www")]);
    let node_address = cluster.hosts.host("node-1").address.to_string();
    becomes("a as another machine sees it", &node_address, || {
        from_a(format!("{}:8080/cgi-bin/peer", outside.address))
    });

    let agent = cluster.hosts.host("node-1");
    agent.stop("reckon", "KILL");
    assert_eq!(from_a(format!("{b}:8080/cgi-bin/peer")), a);
    agent.start_again("reckon");
    cluster.run_pod(&pod("later", "node-1"));
    assert_eq!(from_a(format!("{b}:8080/cgi-bin/peer")), a);
    cluster
}

#[test]
#[ignore = "system"]
fn an_existing_cni_configuration_gets_services_and_dns() {
    let cluster = Networked::new(&["server-1", "node-1"]);
    let node = cluster.hosts.host("node-1");
    let list = json!({"cniVersion": "0.4.0", "name": "theirs", "plugins": [{
        "type": "bridge", "bridge": "theirs0", "isDefaultGateway": true, "hairpinMode": true,
        "ipam": {"type": "host-local", "subnet": "203.0.113.0/24", "dataDir": node.path("ipam")},
    }]});
    cluster.write("node-1", "net.d/10-theirs.conflist", &list.to_string());
    let plugins = ["/usr/lib/cni", "/opt/cni/bin"].into_iter();
    let mut plugins = plugins.filter(|dir| std::path::Path::new(dir).join("bridge").exists());
    let bin_dir = format!("--cni-bin-dir={}", plugins.next().unwrap());
    let config_dir = format!("--cni-config-dir={}", node.path("net.d"));
    cluster.start_server("server-1", reckon());
    cluster.start_agent(
        "node-1",
        reckon(),
        &["--pod-network=cni", &config_dir, &bin_dir],
    );
    cluster.wait_for_node("node-1");

    let a = cluster.run_pod(&pod("a", "node-1"));
    assert!(a.starts_with("203.0.113."), "{a}");
    cluster.run_pod(&pod("b", "node-1"));
    let expose = ["expose", "pod", "b", "--port=80", "--target-port=8080"];
    cluster.hosts.kubectl(&expose);
    becomes("the answer of the Service", "1", || {
        cluster.get_from_pod("node-1", &a, "b/version")
    });
    let links = node.run(&["ip", "-brief", "link"]);
    assert!(!links.contains("reckon"), "{links}");
}

#[test]
#[ignore = "system"]
fn the_agent_runs_without_huge_pages_and_its_pods_with_them() {
    // This program's allocator has turned them off, which the agent would inherit.
    nix::sys::prctl::set_thp_disable(false).unwrap();
    let cluster = Networked::new(&["server-1", "node-1"]);
    cluster.start_server("server-1", reckon());
    cluster.start_agent("node-1", reckon(), &[]);
    cluster.wait_for_node("node-1");
    let a = cluster.run_pod(&pod("a", "node-1"));
    let setting = |status: String| {
        let line = status.lines().find(|line| line.starts_with("THP_enabled:"));
        line.unwrap().split_whitespace().last().unwrap().to_string()
    };
    let of = |pid: &str| setting(std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap());
    let agent = std::fs::read_to_string(cluster.hosts.host("node-1").path("reckon.pid")).unwrap();
    assert_eq!(of(agent.trim()), "0");
    let status = cluster.get("node-1", &format!("{a}:8080/cgi-bin/cat?/proc/1/status"));
    assert_eq!(setting(status), of("self"));
}

//! A LoadBalancer Service asks for a port on which the node's host listens.

use crate::harness::cluster::reckon;
use crate::harness::networked::{Networked, becomes, pod};

#[test]
#[ignore = "system"]
fn a_load_balancer_leaves_a_port_to_the_host() {
    let cluster = Networked::new(&["server-1", "node-1"]);
    let node = cluster.hosts.host("node-1");
    cluster.write("node-1", "www/version", "host");
    node.start(
        "sshd",
        &[
            "busybox",
            "httpd",
            "-f",
            "-p",
            "22",
            "-h",
            &node.path("www"),
        ],
    );
    cluster.start_server("server-1", reckon());
    cluster.start_agent("node-1", reckon(), &[]);
    cluster.wait_for_node("node-1");
    cluster.run_pod(&pod("web", "node-1"));
    let get = || cluster.get("server-1", &format!("{}:22/version", node.address));

    cluster
        .hosts
        .kubectl(&["create", "service", "loadbalancer", "web", "--tcp=22:8080"]);
    becomes(
        "the Service's condition",
        "port 22/TCP is used by a program on node node-1; choose another port",
        || {
            assert_eq!(get(), "host");
            cluster.hosts.kubectl(&[
                "get",
                "service/web",
                "-o=jsonpath={.status.conditions[*].message}",
            ])
        },
    );
    assert_eq!(get(), "host");

    node.kill("sshd");
    becomes("the pod's answer", "1", get);
}

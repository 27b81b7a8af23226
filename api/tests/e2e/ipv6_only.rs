//! A cluster on hosts without IPv4, installed with tokens and the flags that docs/operate/networking.md names.

use std::fs;
use std::net::Ipv6Addr;

use agent::runtime::images::{build_archive, busybox_image};

use crate::five_hosts::install::data_file;
use crate::harness::cluster::{reckon, run};
use crate::harness::hosts::Hosts;
use crate::harness::image;
use crate::harness::networked::{CGI, becomes, pod};

#[test]
#[ignore = "long"]
fn full_a_cluster_runs_on_hosts_without_ipv4() {
    let hosts = Hosts::with_ipv6_only(&["server-1", "server-2", "node-1", "node-2"]);
    install(&hosts);
    // Empty if it fails.
    let kubectl = |line: &str| {
        let mut command = hosts.kubectl_command(&Vec::from_iter(line.split(' ')));
        let printed = run(&mut command, "").stdout;
        String::from_utf8_lossy(&printed).trim().to_owned()
    };
    let ready = r#"-o=jsonpath={.items[*].status.conditions[?(@.type=="Ready")].status}"#;
    becomes("the nodes' readiness", "True True", || {
        kubectl(&format!("get nodes {ready}"))
    });
    // Only voters are listed, so Raft has reached the second server.
    becomes("the API's endpoints", "2001:db8::1 2001:db8::2", || {
        kubectl("get endpointslices -o=jsonpath={.items[*].endpoints[*].addresses[*]}")
    });

    for (name, node) in [("client", "node-1"), ("web", "node-2")] {
        let mut pod = pod(name, node);
        pod["spec"]["containers"][0]["command"][2] = CGI.replace("0.0.0.0:", "[::]:").into();
        hosts.apply(&pod.to_string());
    }
    becomes("the pods' readiness", "True True", || {
        kubectl(&format!("get pods {ready}"))
    });
    let client = kubectl("get pod client -o=jsonpath={.status.podIPs[*].ip}");
    let client: Ipv6Addr = client.parse().expect(&client);
    assert_eq!(client.segments()[..2], [0xfd00, 0x44]);

    hosts.kubectl(&["expose", "pod", "web", "--port=8080", "--type=NodePort"]);
    let fetch = |url: &str| kubectl(&format!("exec client -- timeout 3 wget -qO- {url}"));
    becomes("the client as web sees it", &format!("[{client}]"), || {
        fetch("http://web:8080/cgi-bin/peer")
    });
    assert_eq!(fetch("http://web:8080/large").len(), 200_000);
    let proxied = kubectl("get --raw /api/v1/namespaces/default/services/web/proxy/version");
    assert_eq!(proxied, "1");

    let port = kubectl("get service web -o=jsonpath={.spec.ports[0].nodePort}");
    let url = format!("http://[{}]:{port}/version", hosts.host("node-1").ipv6());
    let curl = ["curl", "-fsS", "--noproxy", "*", "--max-time", "10"];
    let answer = hosts.host("server-1").run(&[&curl[..], &[&url]].concat());
    assert_eq!(answer.trim(), "1");

    // The servers' certificates must name the address that pods are told.
    let api = kubectl("exec client -- awk BEGIN{print(ENVIRON[\"KUBERNETES_SERVICE_HOST\"])}");
    assert_eq!(api, "fd00:96::1");
    let ca = hosts.host("server-1").path("data/pki/ca.crt");
    let request = ["--cacert", &ca, "https://[fd00:96::1]/livez"];
    let answer = hosts.host("node-1").run(&[&curl[..], &request].concat());
    assert_eq!(answer.trim(), "ok");
}

fn install(hosts: &Hosts) {
    let images = hosts.path("images");
    fs::create_dir(&images).unwrap();
    let web = busybox_image(&image::reference("1"), "1").unwrap();
    build_archive(&web, &images.join("web.tar")).unwrap();
    let start = |name: &str, arguments: &[&str]| {
        let host = hosts.host(name);
        let data = ["--data-dir", &host.path("data")];
        host.start("reckon", &[&[reckon()], arguments, &data].concat());
    };

    let first = hosts.host("server-1");
    let advertise = format!("--advertise={}", first.ipv6());
    let (pods, services) = (
        "--cluster-cidr=fd00:44::/54",
        "--service-cidr=fd00:96::/112",
    );
    start(
        "server-1",
        &["server", "--init", &advertise, pods, services],
    );
    let url = format!("https://[{}]:6443", first.ipv6());
    let token = |file: &str| format!("--token={}", data_file(first, file).trim());
    start(
        "server-2",
        &["server", "--join", &url, &token("server-token")],
    );
    let (token, images) = (
        token("agent-token"),
        format!("--images={}", images.display()),
    );
    for node in ["node-1", "node-2"] {
        let address = format!("--node-ip={}", hosts.host(node).ipv6());
        start(
            node,
            &["agent", "--server", &url, &token, &address, &images],
        );
    }
    fs::write(hosts.kubeconfig(), data_file(first, "admin.kubeconfig")).unwrap();
}

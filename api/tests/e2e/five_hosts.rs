//! Three servers and two agents on five hosts, installed with the commands of docs/start/install.md, run the guestbook.
//!
//! The manifest is the published one, unchanged. `guestbook/` assembles images of its names from this machine's Redis and busybox.

pub mod install;
mod queries;
mod streams;
mod traffic;

use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::process::Command;
use std::time::Instant;

use crate::harness::cluster::{reckon, run, said_by};
use crate::harness::hosts::{Hosts, succeed};
use crate::harness::wait;
use crate::virtual_ip::failover;
use install::{AGENTS, PROCESS, SERVERS, VIRTUAL_IP};
use queries::{cluster_ip, containers, names, node_ports, pods, prints, remote_replica, text};
use traffic::{DATA, MESSAGE, READ, Traffic, UPDATED, get};

const GUESTBOOK: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/e2e/guestbook");
const FRONT_END: &str = "tier=frontend";

#[test]
#[ignore = "system"]
fn the_guestbook_runs_on_five_hosts() {
    let Some(manifest) = prerequisites::reference("manifests/guestbook/01-guestbook.yaml") else {
        return;
    };
    let started = Instant::now();
    let done = |step: &str| println!("{:>6.1?} {step}", started.elapsed());
    let hosts = &Hosts::new(&[&SERVERS[..], &AGENTS].concat());
    let images = hosts.path("images");
    fs::create_dir(&images).unwrap();
    succeed(
        Command::new(format!("{GUESTBOOK}/build-images")).arg(&images),
        "",
    );
    install::follow_the_page(hosts, &images);
    done("installed");

    use_server(hosts, "server-2");
    deploy(hosts, &manifest.to_string_lossy());
    write_and_read_from_the_remote_replica(hosts);
    done("deployed");
    pods_see_each_others_own_addresses(hosts);
    load_balancer_and_host_port_answer(hosts);

    // An agent has its session with one server, so at least one of the two followers has to relay.
    let leader = leader(hosts);
    for follower in SERVERS.iter().filter(|server| **server != leader) {
        use_server(hosts, follower);
        let pod = &names(hosts, FRONT_END)[0];
        streams::exec(hosts, pod);
        streams::copy(hosts, pod);
        streams::port_forward(hosts, pod);
    }
    done("exec, cp and port-forward");

    let node_ports = node_ports(hosts);
    let traffic = Traffic::start(&node_ports);
    roll(hosts, "v6");
    traffic.expect_no_failure("rolling update", &names(hosts, FRONT_END));
    done("rolling update");

    hosts.host(&leader).stop(PROCESS, "KILL");
    // The controllers and both agents must carry on with the two servers that are left.
    roll(hosts, "v5");
    let front_end = names(hosts, FRONT_END);
    traffic.expect_no_failure("death of the leader", &front_end);
    pods_reach_the_live_servers(hosts, &leader);
    done("death of the leader");

    let before = containers(hosts);
    let primary = cluster_ip(hosts, "redis-master");
    for server in SERVERS.iter().filter(|server| **server != leader) {
        hosts.host(server).stop(PROCESS, "KILL");
    }
    traffic.expect_no_failure("all servers down", &front_end);
    let keys = traffic.finish() + 1;
    hosts.host("agent-1").stop(PROCESS, "KILL");
    services_answer_without_an_agent(hosts, &node_ports, &primary, keys);
    done("outage");

    for name in SERVERS.iter().chain(&["agent-1"]) {
        hosts.host(name).start_again(PROCESS);
    }
    wait::until("exec on the restarted agent's node", 90, || {
        let url = format!("http://frontend{READ}");
        prints(hosts, "client", &["curl", "-sSm5", &url], DATA)
    });
    // The deletion ends only when the restarted agent has gone through its pods and reports on them again.
    hosts.kubectl(&["delete", "pod", "client", "--timeout=60s"]);
    assert_eq!(containers(hosts), before, "containers were restarted");
    done("restart");

    use_context(hosts, "server-1", "reckon", VIRTUAL_IP);
    for fault in failover::FAULTS {
        let gap = failover::survive(hosts, VIRTUAL_IP.into(), fault);
        done(&format!("{fault:?} of the virtual IP's holder: {gap:.1?}"));
    }
    assert_eq!(containers(hosts), before, "containers were restarted");
}

/// Points the workstation's kubectl at one server, with that server's admin kubeconfig.
fn use_server(hosts: &Hosts, name: &str) {
    use_context(hosts, name, name, hosts.host(name).address);
}

/// The same with a context of that kubeconfig, which must lead to this address.
fn use_context(hosts: &Hosts, server: &str, context: &str, address: Ipv4Addr) {
    let kubeconfig = install::data_file(hosts.host(server), "admin.kubeconfig");
    fs::write(hosts.kubeconfig(), kubeconfig).unwrap();
    hosts.kubectl(&["config", "use-context", context]);
    let current = hosts.kubectl_json(&["config", "view", "--minify"]);
    let url = format!("https://{address}:6443");
    assert_eq!(current["clusters"][0]["cluster"]["server"], url.as_str());
    hosts.kubectl(&[
        "config",
        "set-context",
        "--current",
        "--namespace=guestbook",
    ]);
}

/// Waits until all three servers vote, because the loss of one must leave a majority.
fn leader(hosts: &Hosts) -> String {
    wait::until("a leader and two more voters", 60, || {
        let mut list = Command::new(reckon());
        list.env("KUBECONFIG", hosts.kubeconfig());
        let table = succeed(list.args(["member", "list"]), "");
        let with_role = |role: &str| -> Vec<String> {
            let rows = table.lines().map(|row| row.split_whitespace().collect());
            let rows = rows.filter(|row: &Vec<&str>| row.get(2) == Some(&role));
            rows.map(|row| row[1].to_string()).collect()
        };
        match (&with_role("leader")[..], with_role("voter").len()) {
            ([leader], 2) => Ok(leader.clone()),
            _ => Err(table),
        }
    })
}

fn deploy(hosts: &Hosts, manifest: &str) {
    hosts.kubectl(&["create", "namespace", "guestbook"]);
    hosts.kubectl(&["apply", "-f", manifest]);
    for deployment in ["redis-master", "redis-replica", "frontend"] {
        hosts.kubectl(&[
            "rollout",
            "status",
            "deployment",
            deployment,
            "--timeout=120s",
        ]);
    }
    hosts.apply(include_str!("guestbook/additions.yaml"));
    hosts.kubectl(&[
        "wait",
        "--for=condition=Ready",
        "pods",
        "--all",
        "--timeout=120s",
    ]);
}

fn write_and_read_from_the_remote_replica(hosts: &Hosts) {
    let frontend = cluster_ip(hosts, "frontend");
    let url = format!("http://{frontend}/guestbook.php?cmd=set&key=messages&value={MESSAGE}");
    wait::until("a write through the front end's cluster IP", 60, || {
        let output = run(
            hosts.host("agent-1").command("curl").args(["-sSm5", &url]),
            "",
        );
        let written = output.stdout == UPDATED.as_bytes();
        written.then_some(()).ok_or_else(|| said_by(&output))
    });
    let remote = text(&remote_replica(hosts)["metadata"]["name"]);
    // The front end reads from any replica, so all of them must have it.
    for replica in [remote].into_iter().chain(names(hosts, "role=replica")) {
        wait::until(&format!("the message on {replica}"), 60, || {
            prints(hosts, &replica, &["redis-cli", "get", "messages"], MESSAGE)
        });
    }
}

/// Redis reports the source address of a connection: it is the client's own, both directly and through a Service.
fn pods_see_each_others_own_addresses(hosts: &Hosts) {
    let replica = remote_replica(hosts);
    let name = text(&replica["metadata"]["name"]);
    let source = format!(" addr={}:", text(&replica["status"]["podIP"]));
    let primary = text(&pods(hosts, "role=master")[0]["status"]["podIP"]);
    for target in [&primary, "redis-master"] {
        let client = hosts.kubectl(&[
            "exec",
            &name,
            "--",
            "redis-cli",
            "-h",
            target,
            "client",
            "info",
        ]);
        assert!(client.contains(&source), "no '{source}' in: {client}");
    }
}

fn load_balancer_and_host_port_answer(hosts: &Hosts) {
    let nodes = AGENTS.map(|agent| hosts.host(agent).address);
    wait::until(
        "the nodes' addresses in the load balancer's status",
        60,
        || {
            let path = "jsonpath={.status.loadBalancer.ingress[*].ip}";
            let listed = hosts.kubectl(&["get", "service", "balanced", "-o", path]);
            let complete = listed == format!("{} {}", nodes[0], nodes[1]);
            complete.then_some(()).ok_or(listed)
        },
    );
    for node in nodes {
        wait::until("the load balancer", 30, || {
            get((node, 8081).into(), READ, DATA)
        });
    }
    let pod = wait::until("the host port", 30, || {
        get((nodes[1], 8082).into(), READ, DATA)
    });
    assert_eq!(pod, "host-port");
    assert!(get((nodes[0], 8082).into(), READ, DATA).is_err());
}

/// Rolls the front end to this image tag, and waits until its old pods are gone.
fn roll(hosts: &Hosts, tag: &str) {
    let old = names(hosts, FRONT_END);
    let image = format!("php-redis=gcr.io/google-samples/gb-frontend:{tag}");
    hosts.kubectl(&["set", "image", "deployment/frontend", &image]);
    hosts.kubectl(&["rollout", "status", "deployment/frontend", "--timeout=120s"]);
    wait::until("three new pods, and no old one", 60, || {
        let now = names(hosts, FRONT_END);
        let replaced = now.len() == 3 && now.iter().all(|pod| !old.contains(pod));
        replaced.then_some(()).ok_or(now)
    });
}

fn pods_reach_the_live_servers(hosts: &Hosts, dead: &str) {
    let live = SERVERS.iter().filter(|server| **server != dead);
    let live: Vec<String> = live
        .map(|name| hosts.host(name).address.to_string())
        .collect();
    wait::until("default/kubernetes to list the live servers", 60, || {
        let selector = "--selector=kubernetes.io/service-name=kubernetes";
        let path = "jsonpath={.items[*].endpoints[?(@.conditions.ready==true)].addresses[*]}";
        let listed = hosts.kubectl(&[
            "get",
            "endpointslices",
            "-n",
            "default",
            selector,
            "-o",
            path,
        ]);
        let mut addresses: Vec<&str> = listed.split_whitespace().collect();
        addresses.sort_unstable();
        (addresses == live).then_some(()).ok_or(listed.clone())
    });
    // With the dead server still among three endpoints, twenty connections in a row would succeed once in 3,000 tries.
    let script = "for host in kubernetes.default.svc $KUBERNETES_SERVICE_HOST; do for try in $(seq 10); do
        curl -fsSm5 --cacert /var/run/secrets/kubernetes.io/serviceaccount/ca.crt https://$host/livez || exit; done; done";
    wait::until(
        "twenty answers in a row from default/kubernetes",
        10,
        || prints(hosts, "client", &["sh", "-c", script], &"ok".repeat(20)),
    );
}

/// Uses no names, because the agent is its node's DNS server.
fn services_answer_without_an_agent(
    hosts: &Hosts,
    node_ports: &[SocketAddr],
    primary: &str,
    keys: usize,
) {
    for address in node_ports.iter().cycle().take(40) {
        get(*address, "/", "<h2>Guestbook</h2>").unwrap();
    }
    for agent in AGENTS {
        let stored =
            hosts
                .host(agent)
                .run(&["timeout", "20", "redis-cli", "-h", primary, "dbsize"]);
        assert_eq!(
            stored.trim(),
            keys.to_string(),
            "keys in Redis, asked from {agent}"
        );
    }
}

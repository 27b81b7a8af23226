//! A running cluster of the last release is upgraded one process at a time, and no pod restarts. The own API answers as that release did.

mod confirmation;
mod load;
mod never_raised;
mod page;
mod rollback;
mod snapshots;

use std::process::Command;

use serde_json::{Value, json};

use crate::harness::cluster::reckon;
use crate::harness::hosts::succeed;
use crate::harness::networked::{Networked, becomes, pod};
use crate::harness::wait;
use crate::script::passes;

const SERVERS: [&str; 3] = ["server-1", "server-2", "server-3"];
const NODES: [&str; 3] = ["node-1", "node-2", "node-3"];

/// The releases whose running clusters can be upgraded.
#[derive(Clone, Copy)]
pub enum Release {
    V0_6,
}

impl Release {
    pub fn program(self) -> Option<String> {
        let number = self.name()[..3].replace('.', "_");
        prerequisites::build("released", &format!("RECKON_RELEASED_{number}"))
    }

    /// As `reckon upgrade status` shows it.
    fn name(self) -> &'static str {
        match self {
            Self::V0_6 => "0.6.0",
        }
    }

    /// The highest format level that it reads.
    pub fn level(self) -> u64 {
        match self {
            Self::V0_6 => 10,
        }
    }
}

#[test]
#[ignore = "system"]
fn every_field_of_the_own_api_is_as_in_0_6() {
    passes("own_api/check.py", &[reckon()]);
}

#[test]
#[ignore = "long"]
fn full_an_upgrade_of_0_6_and_its_rollback_fail_no_connection_and_keep_policies() {
    if let Some(released) = Release::V0_6.program() {
        passes("running_upgrade.py", &[reckon(), &released]);
    }
}

#[test]
#[ignore = "long"]
fn full_a_kept_bundle_of_0_6_is_kept_and_opened() {
    if let Some(released) = Release::V0_6.program() {
        passes(
            "compatibility/released_kept_bundle.py",
            &[reckon(), &released],
        );
    }
}

#[test]
#[ignore = "long"]
fn full_a_cluster_of_0_6_is_upgraded_one_process_at_a_time() {
    upgrade(Release::V0_6);
}

fn upgrade(release: Release) {
    let Some(released) = &release.program() else {
        return;
    };
    let cluster = Networked::new(&[SERVERS, NODES].concat());
    let [a, b] = start_released(&cluster, released, |_| released.to_owned());
    commands_work(&cluster, reckon());
    let status = json_of(&cluster, "upgrade status");
    for list in ["servers", "agents"] {
        assert_eq!(status[list][0]["version"], release.name(), "{status}");
    }
    let (cidrs, containers) = (pod_cidrs(&cluster), containers(&cluster));
    assert_eq!(containers.len(), 3, "{containers:?}");

    // A new agent meets old servers, and an old agent meets new ones.
    for name in [
        "node-1", "server-1", "server-2", "node-3", "server-3", "node-2",
    ] {
        if name == "server-3" {
            // The leader considers raising the level every five seconds.
            std::thread::sleep(std::time::Duration::from_secs(7));
            assert_eq!(level(&cluster), release.level());
            versions_become(&cluster, release, [true, true, false]);
        }
        if name.starts_with("server") {
            let gate = format!("member can-stop {name} --wait 2m");
            command(&cluster, reckon(), &gate);
        }
        cluster.hosts.host(name).stop("reckon", "TERM");
        if name.starts_with("server") {
            cluster.start_server(name, reckon());
            cluster.eventually(&["--context", name, "get", "--raw", "/readyz"]);
        } else {
            cluster.start_agent(name, reckon(), &[]);
        }
        secret_is_shared(&cluster, name);
        // Both programs go on starting pods.
        for node in &NODES[..2] {
            cluster.run_pod(&pod(&format!("after-{name}-on-{node}"), node));
        }
        assert_eq!(self::containers(&cluster), containers, "after {name}");
    }

    versions_become(&cluster, release, [true; 3]);
    commands_work(&cluster, released);
    assert_eq!(level(&cluster), release.level());
    command(&cluster, reckon(), "upgrade finish");
    wait::until("the newest format level", 60, || {
        let level = level(&cluster);
        (level == u64::from(eventstore::MAX_SUPPORTED_VERSION))
            .then_some(())
            .ok_or(level)
    });
    let key = cluster.hosts.host("server-1").path("recovery.key");
    let created = json_of(&cluster, &format!("recovery-key create {key}"));
    assert_eq!(
        json_of(&cluster, "status")["recovery"]["keyId"],
        created["keyId"].as_str().unwrap()
    );
    assert_eq!(pod_cidrs(&cluster), cidrs);
    let events = [
        "get",
        "events",
        "-A",
        "--field-selector=reason=PodCIDRCollision",
    ];
    let names = "--output=jsonpath={.items[*].involvedObject.name}";
    becomes("the nodes with a collision", "", || {
        cluster.hosts.kubectl(&[&events[..], &[names]].concat())
    });

    // The pods that the release started have all that is new, but for the name servers in their resolv.conf.
    becomes("a as b sees it", &a, || {
        cluster.get_from_pod("node-1", &a, &format!("{b}:8080/cgi-bin/peer"))
    });
    let service = cluster.hosts.kubectl_json(&["get", "service", "b"]);
    let service = service["spec"]["clusterIP"].as_str().unwrap();
    becomes("a as the Service's endpoint sees it", &a, || {
        cluster.get_from_pod("node-1", &a, &format!("{service}/cgi-bin/peer"))
    });
    let host_port = format!("{}:9090/version", cluster.hosts.host("node-2").address);
    assert_eq!(cluster.get("server-1", &host_port), "1");
    let secret = cluster
        .hosts
        .kubectl(&["exec", "a", "--", "cat", "/secret/password"]);
    assert_eq!(secret, "hunter2");
    let rotated = r#"--patch={"stringData":{"password":"rotated"}}"#;
    cluster
        .hosts
        .kubectl(&["patch", "secret", "login", rotated]);
    becomes("the mounted Secret", "rotated", || {
        cluster.get("node-1", &format!("{a}:8080/cgi-bin/cat?/secret/password"))
    });
    let new = cluster.run_pod(&pod("new", "node-1"));
    assert_eq!(cluster.get_from_pod("node-1", &new, "b/cgi-bin/peer"), new);
    assert_eq!(self::containers(&cluster), containers);
}

/// Returns the addresses of the pods `a` on the first node and `b` on the second. Secrets are encrypted.
/// `program` gives what starts a host's process.
fn start_released(
    cluster: &Networked,
    released: &str,
    program: impl Fn(&str) -> String,
) -> [String; 2] {
    let key = cluster.hosts.path("secrets.key");
    succeed(
        Command::new(released).args(["secrets", "new-key"]).arg(key),
        "",
    );
    for name in SERVERS {
        cluster.start_server(name, &program(name));
    }
    for name in NODES {
        cluster.start_agent(name, &program(name), &[]);
        cluster.wait_for_node(name);
    }

    let secret = [
        "create",
        "secret",
        "generic",
        "login",
        "--from-literal=password=hunter2",
    ];
    cluster.hosts.kubectl(&secret);
    let [mut a, mut b, c] =
        [("a", 0), ("b", 1), ("c", 2)].map(|(name, node)| pod(name, NODES[node]));
    a["spec"]["volumes"] = json!([{"name": "login", "secret": {"secretName": "login"}}]);
    a["spec"]["containers"][0]["volumeMounts"] = json!([{"name": "login", "mountPath": "/secret"}]);
    b["spec"]["containers"][0]["ports"] = json!([{"containerPort": 8080, "hostPort": 9090}]);
    cluster.run_pod(&c);
    let addresses = [cluster.run_pod(&a), cluster.run_pod(&b)];
    let expose = ["expose", "pod", "b", "--port=80", "--target-port=8080"];
    cluster.hosts.kubectl(&expose);
    addresses
}

fn pod_cidrs(cluster: &Networked) -> Vec<String> {
    let cidrs = cluster.eventually(&["get", "nodes", "-o", "jsonpath={.items[*].spec.podCIDR}"]);
    cidrs.split(' ').map(str::to_string).collect()
}

/// What a restart of one of the release's pods would change.
fn containers(cluster: &Networked) -> Vec<Value> {
    let pods = cluster.eventually(&["get", "pods", "a", "b", "c", "-o", "json"]);
    let pods: Value = serde_json::from_str(&pods).unwrap();
    let identity = |pod: &Value| {
        let container = &pod["status"]["containerStatuses"][0];
        assert!(container["state"]["running"].is_object(), "{container}");
        json!([
            pod["metadata"]["uid"],
            pod["status"]["podIP"],
            container["containerID"],
            container["restartCount"],
            container["state"],
        ])
    };
    pods["items"]
        .as_array()
        .unwrap()
        .iter()
        .map(identity)
        .collect()
}

/// The highest that any member has applied.
fn level(cluster: &Networked) -> u64 {
    let status = json_of(cluster, "status");
    let members = status["members"].as_array().unwrap().iter();
    members
        .filter_map(|member| member["level"].as_u64())
        .max()
        .unwrap()
}

fn command(cluster: &Networked, program: &str, line: &str) -> String {
    let mut command = Command::new(program);
    command.env("KUBECONFIG", cluster.hosts.kubeconfig());
    succeed(command.args(line.split(' ')), "")
}

fn json_of(cluster: &Networked, line: &str) -> Value {
    serde_json::from_str(&command(cluster, reckon(), &format!("{line} -o json"))).unwrap()
}

/// The commands of one release read the answers of another.
fn commands_work(cluster: &Networked, program: &str) {
    for (line, expected) in [
        ("status", "leader"),
        ("member list", "voter"),
        ("history pod/a", "admin by kubectl"),
        ("why pod/a", "pods/default/a"),
        ("restore service/b --at 1 --dry-run", "services/default/b"),
        ("hold upgrade --at 1", "revision 1"),
        ("hold --list", "upgrade"),
        ("verify", "server-3"),
    ] {
        let output = command(cluster, program, line);
        assert!(output.contains(expected), "{program} {line}: {output}");
    }
}

fn versions_become(cluster: &Networked, release: Release, upgraded: [bool; 3]) {
    let expected = upgraded.map(|is_upgraded| {
        let version = if is_upgraded {
            env!("CARGO_PKG_VERSION")
        } else {
            release.name()
        };
        json!([version, true])
    });
    for line in ["status", "member list"] {
        becomes(line, &json!(expected).to_string(), || {
            let answer = json_of(cluster, line);
            let members = answer["members"].as_array().unwrap().iter();
            Value::from_iter(members.map(|it| json!([it["version"], it["commit"].is_string()])))
                .to_string()
        });
    }
}

/// Every server reads the Secrets that the first and the last one write, whichever program each runs.
fn secret_is_shared(cluster: &Networked, step: &str) {
    for writer in ["server-1", "server-3"] {
        let name = format!("after-{step}-by-{writer}");
        let create = format!("--context {writer} create secret generic {name} --from-literal=k=v");
        cluster.hosts.kubectl(&Vec::from_iter(create.split(' ')));
        for reader in SERVERS {
            let get = format!("--context {reader} get secret {name} -o jsonpath={{.data.k}}");
            assert_eq!(cluster.eventually(&Vec::from_iter(get.split(' '))), "dg==");
        }
    }
    let status = json_of(cluster, "secrets status");
    assert_eq!(status["state"], "on", "{status}");
    assert_eq!(status["unencryptedSecrets"], 0, "{status}");
}

//! A Secret that no server can decrypt stops only the pods that need it, and running containers keep its files.

use nix::sys::signal::Signal;

use super::*;
use crate::harness::cluster::reckon;
use crate::harness::process::Process;

/// Ends a member, and starts `program` with its arguments. `stop` is sent on drop.
fn replace(cluster: &Cluster, member: &str, program: &str, stop: Signal) -> Process {
    let arguments = cluster.stop_member(member);
    cluster
        .start_member(member, program, &arguments)
        .on_drop(stop)
}

fn pod_with(name: &str, volume: &Value) -> Value {
    let mut pod = pod(name);
    pod["spec"]["volumes"] = json!([volume]);
    pod
}

fn lose_the_key(agent_program: &str) {
    let cluster = with_agent(&["--no-restart"]);
    cluster.kubectl(&["create", "secret", "generic", "login", "--from-literal=k=v"]);
    let secret = json!({"name": "data", "secret": {"secretName": "login", "optional": true}});
    apply(&cluster, &[pod_with("running", &secret)]);
    shell(&cluster, "running", "touch /same-container");
    let (key, copy) = (cluster.path("pki/secrets.key"), cluster.path("copy.key"));
    fs::rename(&key, &copy).unwrap();
    let _server = replace(&cluster, "server-1", reckon(), Signal::SIGTERM);
    let _agent = replace(&cluster, "agent-1", agent_program, Signal::SIGUSR1);

    becomes(&cluster, "pod/running", "{.status.phase}", "Running");
    let empty = json!({"name": "data", "emptyDir": {}});
    apply(
        &cluster,
        &[pod_with("needy", &secret), pod_with("plain", &empty)],
    );
    shell(&cluster, "plain", "true");
    wait_for_event(
        &cluster,
        "needy",
        "failed to decrypt the Secret default/login",
    );
    becomes(&cluster, "pod/needy", "{.status.phase}", "Pending");
    assert_eq!(
        shell(&cluster, "running", "cat /same-container /data/k"),
        "v"
    );
    becomes(
        &cluster,
        "pod/running",
        "{.status.containerStatuses[0].ready}",
        "true",
    );

    fs::rename(&copy, &key).unwrap();
    assert_eq!(shell(&cluster, "needy", "cat /data/k"), "v");
}

#[test]
#[ignore = "long"]
fn full_a_lost_key_stops_only_the_pods_that_need_a_secret() {
    lose_the_key(reckon());
}

#[test]
#[ignore = "long"]
fn full_a_lost_key_stops_only_those_pods_of_a_released_agent() {
    if let Some(released) = prerequisites::build("released", "RECKON_RELEASED_0_6") {
        lose_the_key(&released);
    }
}

//! A release and this program send each other snapshots and leadership, under writes, during an upgrade and its rollback.

use super::load::Load;
use super::{Release, SERVERS, command, json_of};
use crate::harness::cluster::reckon;
use crate::harness::networked::{Networked, becomes};
use crate::harness::wait;

const FLAGS: [&str; 4] = [
    "--manual-upgrade",
    "--snapshot-log-bytes=64Ki",
    "--snapshot-keep-entries=5",
    "--election-timeout=1500ms",
];

#[test]
#[ignore = "long"]
fn full_servers_of_0_6_send_and_receive_snapshots() {
    exchange_snapshots(Release::V0_6);
}

fn exchange_snapshots(release: Release) {
    let Some(old) = &release.program() else {
        return;
    };
    let cluster = Networked::new(&SERVERS);
    for name in SERVERS {
        cluster.start_server_with(name, old, &FLAGS);
    }
    cluster.eventually(&["get", "namespace", "default"]);
    let load = Load::start(&cluster);
    // In the first step only the release can send the snapshot, and in the fourth only this program.
    for (receiver, program, sender) in [
        ("server-3", reckon(), "server-1"),
        ("server-2", reckon(), "server-3"),
        ("server-1", reckon(), "server-2"),
        ("server-3", old, "server-1"),
        ("server-2", old, "server-3"),
        ("server-1", old, "server-2"),
    ] {
        command(
            &cluster,
            reckon(),
            &format!("member transfer-leader {sender}"),
        );
        cluster.hosts.host(receiver).stop("reckon", "KILL");
        // The receiver has none of these writes.
        load.wait_for(5);
        let status =
            cluster
                .hosts
                .kubectl(&["--context", sender, "get", "--raw", "/reckon/v1/status"]);
        let status: protocol::Status = serde_json::from_str(&status).unwrap();
        wait::until("the log to be purged", 120, || {
            let purged = metric(&cluster, sender, "reckon_raft_log_purged_index");
            (purged > status.applied as f64).then_some(()).ok_or(purged)
        });
        cluster.start_server_with(receiver, program, &FLAGS);
        wait::until(&format!("{receiver} to install a snapshot"), 60, || {
            let installed = metric(&cluster, receiver, "reckon_raft_snapshots_installed_total");
            (installed > 0.0).then_some(()).ok_or(installed)
        });
        becomes("the leader", sender, || {
            let members = json_of(&cluster, "member list");
            members["leader"].as_str().unwrap_or_default().to_owned()
        });
        load.wait_for(20);
        load.check_present(&cluster);
    }
    println!("{} writes were acknowledged", load.finish(&cluster));
    command(&cluster, old, "verify");
}

fn metric(cluster: &Networked, server: &str, name: &str) -> f64 {
    let page = cluster.eventually(&["--context", server, "get", "--raw", "/metrics"]);
    let value = page.lines().find_map(|line| line.strip_prefix(name));
    value.expect(name).trim().parse().unwrap()
}

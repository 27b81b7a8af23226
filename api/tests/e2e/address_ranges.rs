//! The default address ranges on a machine that routes them elsewhere.

use std::process::Command;

use nix::sys::signal::Signal;

use crate::harness::cluster::{Cluster, Options, alone, said_by};
use crate::harness::hosts::succeed;
use crate::harness::site::Site;

fn ip(line: &str) {
    succeed(Command::new("ip").args(line.split(' ')), "");
}

#[test]
#[ignore = "system"]
fn a_new_cluster_refuses_a_default_range_that_is_routed_elsewhere() {
    let (_alone, site) = (alone(), Site::new());
    ip("route add 10.0.0.0/8 dev uplink");
    let mut existing = site.server(1, "--init");
    site.wait_for_voters(1, 1);

    ip("route add 10.45.0.0/24 dev uplink");
    ip("route add 10.96.0.0/12 dev uplink");
    let pods =
        "--cluster-cidr, 10.44.0.0/14, overlaps this machine's route to 10.45.0.0/24 on uplink";
    let services =
        "--service-cidr, 10.96.0.0/16, overlaps this machine's route to 10.96.0.0/12 on uplink";
    for (line, expected) in [
        ("server --init --data-dir new", pods),
        (
            "server --init --data-dir new --cluster-cidr 10.200.0.0/14",
            services,
        ),
        (
            "doctor --role server --server-data-dir new --skip disk-latency",
            pods,
        ),
    ] {
        let output = site.run(line);
        let said = said_by(&output);
        assert!(
            !output.status.success() && said.contains(expected),
            "{line}: {said}"
        );
        assert!(!site.path("new").exists());
    }

    // A range that a flag gives, and a cluster that exists, are left alone.
    let _chosen = site.server(
        2,
        "--init --cluster-cidr 10.44.0.0/14 --service-cidr 10.96.0.0/16",
    );
    site.wait_for_voters(2, 1);
    existing.stop(Signal::SIGTERM);
    let _restarted = site.server(1, "--init");
    site.wait_for_voters(1, 1);
}

#[test]
#[ignore = "system"]
fn up_chooses_free_ranges() {
    ip("route add 10.45.0.0/24 dev uplink");
    ip("route add 10.96.0.0/12 dev uplink");

    let mut cluster = Cluster::start(Options {
        agents: 0,
        simulated_nodes: 1,
        flags: &["--servers=1"],
    });

    let address = cluster.kubectl(&[
        "get",
        "service",
        "kubernetes",
        "-o=jsonpath={.spec.clusterIP}",
    ]);
    assert_eq!(address, "10.112.0.1");
    let layout =
        std::fs::read_to_string(cluster.kubeconfig().with_file_name("cluster.json")).unwrap();
    assert!(layout.contains("10.48.0.0/14"), "{layout}");
    cluster.stop();
}

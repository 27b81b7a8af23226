//! A restore or an undo loses no row of a real PostgreSQL, which runs in the namespace `db`. `restic_page` restores one from a copy.

mod helm_release;
mod patroni;
mod restic_page;

use std::process::Command;

use crate::harness::cluster::{Cluster, Options, run, said_by};
use crate::harness::wait;

/// A cluster with the image that this script builds.
fn start(build_image: &str) -> Cluster {
    let mut cluster = Cluster::prepare(Options {
        agents: 1,
        simulated_nodes: 0,
        flags: &["--servers", "1"],
    });
    let built = run(Command::new(build_image).arg(cluster.path("images")), "");
    assert!(built.status.success(), "{}", said_by(&built));
    cluster.up();
    cluster
}

/// The arguments are separated by spaces.
fn kubectl(cluster: &Cluster, line: &str) -> String {
    cluster.kubectl(&Vec::from_iter(
        ["-n", "db"].into_iter().chain(line.split(' ')),
    ))
}

/// Repeats a command in a pod until it succeeds.
fn exec(cluster: &Cluster, pod: &str, command: &[&str]) -> String {
    let arguments = [&["-n", "db", "exec", pod, "--"], command].concat();
    wait::until(&format!("{command:?} to succeed in {pod}"), 120, || {
        let output = cluster.kubectl_with(&arguments, "");
        if output.status.success() {
            return Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned());
        }
        let log = cluster.kubectl_with(&["-n", "db", "logs", "--tail=20", pod], "");
        Err((said_by(&output), said_by(&log)))
    })
}

fn sql(cluster: &Cluster, pod: &str, statement: &str) -> String {
    exec(cluster, pod, &["psql", "-At", "-c", statement])
}

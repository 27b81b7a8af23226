//! Unmodified clients other than kubectl, against one cluster: helm, a kube-rs controller and the Python client.

mod controller;
mod helm;

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::harness::cluster::{Cluster, Options, run, said_by};

#[test]
#[ignore = "system"]
fn helm_kube_rs_and_python_work() {
    let mut cluster = Cluster::start(Options {
        agents: 0,
        simulated_nodes: 1,
        flags: &["--servers=1"],
    });
    controller::reconciles_and_finalizes(&cluster);
    if let Some(python) = prerequisites::program("python-client") {
        python_client_writes_and_watches(&cluster, &python);
    }
    if let Some(program) = prerequisites::program("helm") {
        helm::installs_upgrades_and_rolls_back(&cluster, &program);
    }
    cluster.stop();
}

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../../tests/e2e/clients")
        .join(name)
}

fn python_client_writes_and_watches(cluster: &Cluster, python: &str) {
    let output = run(
        Command::new(python)
            .arg(fixture("python_client.py"))
            .arg(cluster.kubeconfig())
            .arg(cluster.path("python-discovery.json")),
        "",
    );
    assert!(output.status.success(), "{}", said_by(&output));
}

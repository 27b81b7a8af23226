//! Unmodified clients other than kubectl, against one cluster: helm, a kube-rs controller and the Python client.

mod controller;
mod helm;

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::cluster::{Cluster, Options, run, said_by};

#[test]
fn helm_kube_rs_and_python_work() {
    let mut cluster = Cluster::start(Options {
        agents: 0,
        simulated_nodes: 1,
        flags: &[],
    });
    controller::reconciles_and_finalizes(&cluster);
    if let Some(packages) = tool("RECKON_PYTHON_CLIENT", ".ci/python-client") {
        python_client_writes_and_watches(&cluster, &packages);
    }
    if let Some(program) = tool("RECKON_HELM", ".ci/helm") {
        helm::installs_upgrades_and_rolls_back(&cluster, &program);
    }
    cluster.stop();
}

/// The path that `script` printed into `variable`. CI may not skip a client.
pub fn tool(variable: &str, script: &str) -> Option<String> {
    let path = std::env::var(variable).ok().filter(|path| !path.is_empty());
    if path.is_none() {
        assert!(
            std::env::var_os("CI").is_none(),
            "{variable} is not set; see {script}"
        );
        eprintln!("skipped: {variable} is not set; see {script}");
    }
    path
}

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../tests/e2e/clients")
        .join(name)
}

fn python_client_writes_and_watches(cluster: &Cluster, packages: &str) {
    let output = run(
        Command::new("python3")
            .arg(fixture("python_client.py"))
            .arg(cluster.kubeconfig())
            .arg(cluster.path("python-discovery.json"))
            .env("PYTHONPATH", packages),
        "",
    );
    assert!(output.status.success(), "{}", said_by(&output));
}

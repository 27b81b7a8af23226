//! Runs the scenarios about restores and quantities in `../shared/findings/scenarios`, shell scripts that were written from public bug reports.

use std::path::Path;
use std::process::Command;

use crate::cluster::{Cluster, Options, reckon, run, said_by};
use crate::hosts::shared;

const SCENARIOS: [&str; 5] = [
    "15-restore-service-ports.sh",
    "17-restore-owned.sh",
    "18-restore-deleted-namespace.sh",
    "19-restore-time-zones.sh",
    "03-quantities.sh",
];

/// Each script has its own namespace. They run at the same time, because one of them spends 30 s waiting for a terminating namespace.
#[test]
fn restore_scenarios_exit_with_0() {
    let Some(folder) = shared("findings/scenarios") else {
        eprintln!("skipped: ../shared/findings/scenarios is not beside the checkout");
        return;
    };
    let mut cluster = Cluster::start(Options {
        agents: 0,
        simulated_nodes: 2,
        flags: &[],
    });
    let programs = Path::new(reckon()).parent().unwrap().display();
    let path = format!("{programs}:{}", std::env::var("PATH").unwrap());
    let commands = SCENARIOS.map(|name| {
        let mut bash = Command::new("bash");
        bash.arg(folder.join(name))
            .env("PATH", &path)
            // So that kubectl has no cached discovery of another cluster.
            .env("HOME", cluster.path(""))
            .env("KUBECONFIG", cluster.kubeconfig())
            .env("PATIENCE", "3");
        bash
    });
    let outputs = std::thread::scope(|scope| {
        let running = commands.map(|mut bash| scope.spawn(move || run(&mut bash, "")));
        running.map(|thread| thread.join().unwrap())
    });
    let said = said_by(&outputs[2]);
    for part in [
        "Waiting for the deletion of namespaces/",
        "did not go within 30 s",
        "the restore is incomplete",
    ] {
        assert!(said.contains(part), "{said}");
    }
    for (name, output) in SCENARIOS.iter().zip(&outputs) {
        assert!(output.status.success(), "{name}: {}", said_by(output));
    }
    cluster.stop();
}

//! Runs the shell scripts of `scenarios/`, which were written from public bug reports.

use std::path::Path;
use std::process::{Command, Output};

use crate::cluster::{Cluster, Options, reckon, run, said_by};
use crate::image;
use crate::script::TESTS;

/// The version of the test image that the scripts' pods run.
const IMAGE_VERSION: &str = "v1";

#[test]
fn restore_and_api_scenarios_exit_with_0() {
    let mut cluster = Cluster::start(Options {
        agents: 0,
        simulated_nodes: 2,
        flags: &[],
    });
    let [deleted_namespace, ..] = pass(
        &cluster,
        [
            "18-restore-deleted-namespace.sh",
            "03-quantities.sh",
            "14-owners-that-are-odd.sh",
            "15-restore-service-ports.sh",
            "17-restore-owned.sh",
            "19-restore-time-zones.sh",
        ],
    );
    let said = said_by(&deleted_namespace);
    for part in [
        "Waiting for the deletion of namespaces/",
        "did not go within 30 s",
        "the restore is incomplete",
    ] {
        assert!(said.contains(part), "{said}");
    }
    // Alone, because it adds a node.
    pass(&cluster, ["27-finalizer-after-deadline.sh"]);
    cluster.stop();
}

fn one_server() -> Cluster {
    Cluster::start(Options {
        agents: 0,
        simulated_nodes: 2,
        flags: &["--servers", "1"],
    })
}

#[test]
fn live_restore_scenarios_exit_with_0() {
    let mut cluster = one_server();
    pass(
        &cluster,
        [
            "37-restore-under-an-operator.sh",
            "39-restore-under-autoscaler.sh",
            "44-restore-across-regrown-set.sh",
            "restore-moves-a-lock.sh",
            "undo-a-restore.sh",
        ],
    );
    pass(
        &cluster,
        [
            "custom-status-restored.sh",
            "restore-deletes.sh",
            "restore-limits.sh",
        ],
    );
    pass(&cluster, ["restore-forgets-finished-work.sh"]);
    if prerequisites::program("helm").is_some() {
        pass(
            &cluster,
            ["31-restore-uninstalled-release.sh", "undo-a-release.sh"],
        );
    }
    cluster.stop();
}

#[test]
fn readable_history_scenarios_exit_with_0() {
    let mut cluster = one_server();
    pass(
        &cluster,
        [
            "certificate-in-history.sh",
            "history-shows-the-change.sh",
            "hold-list.sh",
            "why-refused-pods.sh",
            "operator-noise.sh",
        ],
    );
    cluster.stop();
}

#[test]
fn guard_scenarios_exit_with_0() {
    let mut cluster = one_server();
    crate::isolation::limit_memory(&cluster, "server-1");
    pass(
        &cluster,
        [
            "apply-aliases.sh",
            "secret-annotation.sh",
            "reused-namespace.sh",
        ],
    );
    cluster.stop();
}

#[test]
fn full_a_large_template_gets_its_pods() {
    let mut cluster = one_server();
    crate::isolation::limit_memory(&cluster, "server-1");
    pass(&cluster, ["large-template.sh"]);
    cluster.stop();
}

#[test]
fn recovery_scenarios_exit_with_0() {
    let mut cluster = one_server();
    // One after the other, because they start their second server on the same port.
    for name in [
        "29-recover-custom-status.sh",
        "32-recover-identity.sh",
        "33-recover-with-webhook.sh",
        "keep-workloads-status.sh",
        "34-restore-own-endpointslice.sh",
        "verify-keyring.sh",
    ] {
        pass(&cluster, [name]);
    }
    cluster.stop();
}

#[test]
fn log_and_probe_scenarios_exit_with_0() {
    let mut cluster = Cluster::prepare(Options {
        agents: 1,
        simulated_nodes: 0,
        flags: &[],
    });
    image::provide(&cluster, IMAGE_VERSION);
    cluster.up();
    // One after the other, because the second must see a state that lasts three seconds.
    pass(&cluster, ["23-long-log-lines.sh"]);
    pass(&cluster, ["25-probes-while-terminating.sh"]);
    cluster.stop();
}

#[test]
fn add_on_scenarios_exit_with_0() {
    let mut cluster = Cluster::prepare(Options {
        agents: 1,
        simulated_nodes: 0,
        flags: &["--servers", "1"],
    });
    image::provide(&cluster, IMAGE_VERSION);
    cluster.up();
    // Some series exist only for a pod that runs.
    cluster.apply(&image::deployment(1, IMAGE_VERSION, ""));
    pass(
        &cluster,
        [
            "53-sidecars-in-jobs.sh",
            "55-resolver-by-name.sh",
            "mount-inside-configmap.sh",
            "unused-volume.sh",
        ],
    );
    pass(&cluster, ["what-add-ons-look-for.sh"]);
    cluster.stop();
}

/// Runs the scripts at the same time, each in its own namespace, and asserts that all exit with 0.
fn pass<const N: usize>(cluster: &Cluster, names: [&str; N]) -> [Output; N] {
    let programs = Path::new(reckon()).parent().unwrap().display();
    let path = format!("{programs}:{}", std::env::var("PATH").unwrap());
    let commands = names.map(|name| {
        let mut bash = Command::new("bash");
        bash.arg(format!("{TESTS}/e2e/scenarios/{name}"))
            .env("PATH", &path)
            // So that kubectl has no cached discovery of another cluster.
            .env("HOME", cluster.path(""))
            .env("KUBECONFIG", cluster.kubeconfig())
            .env("IMAGE", image::reference(IMAGE_VERSION))
            .env("PATIENCE", "3");
        bash
    });
    let outputs = std::thread::scope(|scope| {
        let running = commands.map(|mut bash| scope.spawn(move || run(&mut bash, "")));
        running.map(|thread| thread.join().unwrap())
    });
    for (name, output) in names.iter().zip(&outputs) {
        assert!(output.status.success(), "{name}: {}", said_by(output));
    }
    outputs
}

//! A mirror masks by the rights that its users have in the source.

use std::process::Command;

use super::{REMOVED, SECRET, Scene, User, assert_has_every_place, cluster};
use crate::harness::cluster::{free_ports, reckon, run, said_by};
use crate::harness::process::Process;
use crate::harness::wait;

#[test]
#[ignore = "system"]
fn a_mirror_masks_removed_values_and_secrets() {
    let source = cluster();
    let (directory, address) = (source.path("mirror"), format!("127.0.0.1:{}", free_ports()));
    let mut command = Command::new(reckon());
    command.env("KUBECONFIG", source.kubeconfig());
    command.args([
        "mirror",
        "--delegate-auth",
        "--secret-values",
        "--listen",
        &address,
    ]);
    command.arg("--data-dir").arg(&directory);
    let mut mirror = Process::spawn(command, source.path("mirror.log"));
    mirror.wait_until_ready();

    let mut scene = Scene::plant(source);
    let ask = |line: &str| {
        let mut command = Command::new(reckon());
        command.env("KUBECONFIG", directory.join("admin.kubeconfig"));
        said_by(&run(command.args(line.split(' ')), ""))
    };
    wait::until("the mirror has the last changes", 60, || {
        let present =
            ask("get pods,replicasets,controllerrevisions,configmaps,widgets -n shop -o json");
        let is_current = present.contains("public-widget-env") && !present.contains(REMOVED[0]);
        is_current.then_some(()).ok_or(present)
    });

    let export_as = |role: &str| {
        scene.kubectl(&format!("create serviceaccount {role} -n shop"));
        let bind = format!("--clusterrole {role} --serviceaccount shop:{role}");
        scene.kubectl(&format!("create rolebinding {role} -n shop {bind}"));
        let token = scene.kubectl(&format!("create token {role} -n shop"));
        ask(&format!(
            "export -n shop --kubeconfig /dev/null --server https://{address} --certificate-authority {} --token {}",
            directory.join("pki/ca.crt").display(),
            token.trim()
        ))
    };
    let export = export_as("view");
    assert!(
        export.contains("public-data-3") && export.contains("***"),
        "{export}"
    );
    User::Viewer.assert_no_leak("the mirror's export", &export);
    assert_has_every_place("an editor's export", &export_as("edit"));

    // The answer has the manifests for the source.
    let undo = "undo secret/app -n shop --since 1 --verb update -o json";
    let masked = ask(undo);
    assert!(
        masked.contains("\"manifests\"") && masked.contains("***"),
        "{masked}"
    );
    User::Administrator.assert_no_leak(undo, &masked);
    assert!(ask(&format!("{undo} --show-secrets")).contains(SECRET[1]));

    drop(mirror);
    scene.cluster.stop();
}

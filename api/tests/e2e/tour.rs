//! The README's tour, pasted as it stands, and `reckon demo-image`.

use std::os::unix::fs::symlink;
use std::process::Command;

use crate::cluster::{Cluster, Options, reckon, run, said_by};
use crate::{image, wait};

const README: &str = include_str!("../../../README.md");

#[test]
fn the_tour_can_be_pasted() {
    let cluster = Cluster::start(Options {
        agents: 1,
        simulated_nodes: 0,
        flags: &[],
    });
    // The clone's folder, as `make up` leaves it.
    let clone = tempfile::tempdir().unwrap();
    let at = |name: &str| clone.path().join(name);
    symlink(cluster.path(""), at("reckon-data")).unwrap();
    let examples = concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples");
    symlink(examples, at("examples")).unwrap();
    std::fs::create_dir_all(at("target/debug")).unwrap();
    symlink(reckon(), at("target/debug/reckon")).unwrap();
    std::fs::create_dir(at("bin")).unwrap();
    let kubectl = std::env::var("RECKON_KUBECTL").unwrap_or_else(|_| "kubectl".to_string());
    if kubectl.contains('/') {
        symlink(kubectl, at("bin/kubectl")).unwrap();
    }

    let images = cluster.path("images").display().to_string();
    let demo = cluster.reckon(&["demo-image", "web:7", "--to", &images]);
    assert!(demo.status.success(), "{}", said_by(&demo));

    let path = format!(
        "{}:{}",
        at("bin").display(),
        std::env::var("PATH").unwrap_or_default()
    );
    let mut shell = Command::new("bash");
    shell
        .args(["-xeuo", "pipefail", "-c", tour()])
        .current_dir(clone.path())
        .env("HOME", clone.path())
        .env("PATH", path)
        .env_remove("KUBECONFIG");
    let output = run(&mut shell, "");
    let said = said_by(&output);
    println!("{said}");
    assert!(output.status.success(), "{said}");

    let printed = String::from_utf8_lossy(&output.stdout);
    let has = |text: &str| assert!(printed.contains(text), "'{text}' is not in:\n{said}");
    has("Logbook version 1, served by logbook-");
    // The first entry is printed by the write, by redis-cli, and by the write after the rollout and the leader's death.
    assert_eq!(printed.matches("Z Left port at dawn").count(), 3, "{said}");
    has("Z Lost the captain, holding course");
    // The past has three pods of version 1, the history has the change of image, and the chain of causes ends at the user.
    let past = |row: &str| row.contains(" 3/3 ") && row.contains("reckon.local/logbook:1");
    assert!(printed.lines().any(past), "{said}");
    has("reckon.local/logbook:1 → reckon.local/logbook:2");
    let caused_by_user = |line: &str| line.starts_with("because ") && line.ends_with("by kubectl");
    assert!(printed.lines().any(caused_by_user), "{said}");
    let restored = "jsonpath={.status.readyReplicas} {.spec.template.spec.containers[0].image}";
    assert_eq!(
        cluster.kubectl(&["get", "deployment", "logbook", "-o", restored]),
        "3 reckon.local/logbook:1"
    );
    assert!(
        printed.matches("all digests verified").count() >= 2,
        "one server may still be starting, not two:\n{said}"
    );

    cluster.kubectl(&["run", "web", "--image=reckon.local/web:7"]);
    let version = wait::until("the demo image to answer", 60, || {
        image::version_at(&cluster.kubectl(&[
            "get",
            "pod",
            "web",
            "-o",
            "jsonpath={.status.podIP}",
        ]))
    });
    assert_eq!(version, "7");
}

/// The one shell block of the tour's chapter.
fn tour() -> &'static str {
    let chapter = README.split("## A tour in five minutes").nth(1).unwrap();
    let block = chapter.split("```sh\n").nth(1).unwrap();
    block.split("```").next().unwrap()
}

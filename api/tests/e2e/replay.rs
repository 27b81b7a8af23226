//! `reckon replay`, with a breakpoint: on a live cluster across a change of leader and of the format level, and on its backup.

use std::process::Command;
use std::sync::Arc;

use archive::{Archive, SEGMENT_BYTES, StoreSource, write};
use eventstore::{
    Actor, Body, Cause, Change, DecisionRecord, Digest, Entry, Intent, Key, Mutation, Position,
    Proposal, ProposalId, Round, RoundDigest, Salt, Time,
};
use eventstore_disk::{Store, StoreConfig};
use raft_storage::FileDirectory;
use serde_json::{Value, json};
use uuid::Uuid;

use crate::harness::cluster::{Cluster, Options, reckon, said_by};

fn replay(cluster: &Cluster, arguments: &[&str]) -> String {
    let output = cluster.reckon(&[&["replay"], arguments].concat());
    assert!(output.status.success(), "{}", said_by(&output));
    String::from_utf8(output.stdout).unwrap()
}

fn rolled_out(cluster: &Cluster) {
    cluster.kubectl(&["rollout", "status", "deployment/web", "--timeout=60s"]);
}

/// Without the summary's first line, which has a speed.
fn stable(text: &str) -> Vec<&str> {
    text.lines()
        .filter(|line| !line.starts_with("Replayed "))
        .collect()
}

#[test]
#[ignore = "system"]
fn a_breakpoint_stops_at_the_same_decision_live_and_in_a_backup() {
    let mut cluster = Cluster::start(Options {
        agents: 0,
        simulated_nodes: 2,
        flags: &[],
    });
    cluster.kubectl(&[
        "create",
        "deployment",
        "web",
        "--image=reckon.test/web:v1",
        "--replicas=2",
    ]);
    rolled_out(&cluster);
    let patch =
        r#"--patch={"spec":{"replicas":5},"metadata":{"annotations":{"note":"a\u001b[2Jb"}}}"#;
    let scaled = cluster.kubectl_json(&["patch", "deployment/web", patch]);
    let from = scaled["metadata"]["resourceVersion"].as_str().unwrap();
    rolled_out(&cluster);
    cluster.kill_9(&[&cluster.leader()]);
    cluster.wait_until_back();
    cluster.kubectl(&["set", "image", "deployment/web", "web=reckon.test/web:v2"]);
    rolled_out(&cluster);

    let summary = cluster.reckon_json(&["replay", "--since", from]);
    assert!(summary["rounds"].as_u64() > Some(5), "{summary}");
    assert_eq!(
        (&summary["equal"], &summary["equalByEvents"]),
        (&summary["rounds"], &Value::from(0))
    );
    let breakpoint = ["--since", from, "--break-on", "deployment", "web"];
    let live = replay(&cluster, &breakpoint);
    for expected in [
        "deployment-controller on apps/deployments/default/web: equal",
        &format!("woken by: revision {from}, admin by kubectl: Patch"),
        "spec.replicas: 2 → 5",
        "different:      0",
        "Stopped at the breakpoint apps/deployments/default/web in round",
    ] {
        assert!(live.contains(expected), "{expected}: {live}");
    }
    assert!(
        !live.contains("web:v2") && !live.contains('\u{1b}'),
        "{live}"
    );
    let binds = replay(&cluster, &["--since", "10m", "--controller", "scheduler"]);
    assert!(
        binds.contains("proposes: Bind to ") && !binds.contains("deployment-controller on"),
        "{binds}"
    );

    let folder = tempfile::tempdir().unwrap();
    let url = format!("file://{}", folder.path().display());
    cluster.reckon_json(&["backup", "create", "--to", &url]);
    cluster.stop();
    let offline = replay(&cluster, &[&["--backup", &url], &breakpoint[..]].concat());
    assert_eq!(stable(&offline), stable(&live));
    let whole = cluster.reckon_json(&["replay", "--backup", &url]);
    assert!(
        whole["equal"].as_u64() > summary["equal"].as_u64(),
        "{whole}"
    );
    let refused = cluster.reckon(&["replay", "--backup", &url, "--controller", "nope"]);
    assert!(!refused.status.success() && said_by(&refused).contains("unknown controller"));
}

/// A history whose rounds record a decision that no controller makes: one round for each logic version up to 100.
fn forged_history(store: &Store) {
    let configuration = Change {
        key: Key::new("~reconcilers", "", "config"),
        what: Mutation::Put {
            body: Body::cut(
                &json!({"metadata": {"name": "config"}, "spec": {"loadBalancer": true}}),
            )
            .unwrap(),
            delete_grace_s: None,
        },
    };
    let cluster = Uuid::from_u128(7);
    let start = [
        eventstore::Command::Bootstrap { cluster, level: 4 },
        eventstore::Command::Objects(vec![configuration]),
    ];
    let rounds = (1..=100).map(|logic| {
        let round = Round {
            world: 2,
            clock: Time::from_s(2),
            decided: vec![(
                "deployment-controller".into(),
                Key::new("apps/deployments", "default", "web"),
            )],
            logic,
        };
        let digest = RoundDigest {
            all: Digest([7; 32]),
            decisions: vec![DecisionRecord {
                woken_by: 0,
                digest: 7,
            }],
        };
        eventstore::Command::DigestedRound(round, digest)
    });
    for (index, command) in (1..).zip(start.into_iter().chain(rounds)) {
        let proposal = Proposal {
            id: ProposalId {
                uuid: Uuid::from_u128(u128::from(index)),
                attempt: 0,
            },
            actor: Actor::Server {
                name: "test".into(),
            },
            cause: Cause::default(),
            intent: Intent::Update,
            first_sent: index,
            salt: Salt::default(),
            expectations: Vec::new(),
            command,
        };
        let entry = Entry {
            clock: Time::from_s(2),
            proposals: vec![proposal],
        };
        store
            .apply(vec![(Position { term: 1, index }, Some(entry))], &[])
            .unwrap();
    }
}

#[tokio::test]
async fn a_difference_is_shown_and_fails_the_command_but_another_logic_does_not() {
    let [folder, scratch] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let directory = Arc::new(FileDirectory::open(folder.path().join("data")).unwrap());
    let source = StoreSource {
        store: Store::open(directory, "state", StoreConfig::default()).unwrap(),
        segment_bytes: SEGMENT_BYTES,
    };
    forged_history(&source.store);
    let url = format!("file://{}", folder.path().join("backup").display());
    write(&Archive::begin(&url).unwrap(), &source, None, |_| {})
        .await
        .unwrap();

    let difference = "deployment-controller on apps/deployments/default/web: DIFFERENT";
    for (to, code, expected) in [
        ("102", 1, difference),
        ("3", 0, "1: decided by another version"),
    ] {
        let mut command = Command::new(reckon());
        command
            .env("TMPDIR", scratch.path())
            .args(["replay", "--backup", &url, "--until", to]);
        let output = command.output().unwrap();
        let said = said_by(&output);
        assert!(
            output.status.code() == Some(code) && said.contains(expected),
            "{said}"
        );
        assert_eq!(scratch.path().read_dir().unwrap().count(), 0);
    }
}

#[test]
#[ignore = "system"]
fn the_rounds_in_the_backup_of_0_2_are_reproduced() {
    let folder = tempfile::tempdir().unwrap();
    let data = concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../tests/data/released/242065c4.tar.xz"
    );
    let mut tar = Command::new("tar");
    tar.args(["-xf", data, "backup"]).current_dir(folder.path());
    assert!(tar.status().unwrap().success());
    let url = format!("file://{}/backup", folder.path().display());
    let arguments = ["replay", "--backup", &url, "-o", "json"];
    let output = Command::new(reckon()).args(arguments).output().unwrap();
    assert!(output.status.success(), "{}", said_by(&output));
    let summary: Value = serde_json::from_slice(&output.stdout).unwrap();
    let counts = json!([summary["equal"], summary["different"], summary["reasons"]]);
    assert_eq!(counts, json!([58, 0, {}]), "{summary}");
}

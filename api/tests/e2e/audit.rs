//! Audit questions as a user asks them, each with one command: `reckon history` and `reckon export` after changes made with kubectl.

mod parquet;

use std::fs::{self, File};
use std::process::{Child, Command};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use eventstore::Time;
use serde_json::{Value, json};

use crate::harness::cluster::{Cluster, Options, reckon, said_by};
use crate::harness::wait;

const SECRET: &str = "
apiVersion: v1
kind: Secret
metadata: {name: db, namespace: shop}
stringData: {password: VALUE}
";
/// The Secret's two values, as typed and in base64.
const VALUES: [&str; 4] = ["hush-1", "hush-2", "aHVzaC0x", "aHVzaC0y"];

#[test]
#[ignore = "system"]
fn three_audit_questions_and_an_export() {
    let mut cluster = Cluster::start(Options {
        agents: 0,
        simulated_nodes: 1,
        flags: &[],
    });
    let by = |user: &str, command: &str| {
        let command = format!("--as={user} --as-group=system:masters {command}");
        cluster.kubectl(&command.split(' ').collect::<Vec<_>>());
    };
    by("alice", "create namespace shop");
    by("alice", "create configmap prices -n shop");
    by("bob", "create deployment web -n shop --image=web:v1");
    let from = now();
    by("alice", "scale deployment web -n shop --replicas=3");
    by("bob", "delete configmap prices -n shop");
    by("alice", "create configmap notes");
    let to = now();
    by("alice", "annotate configmap notes note=\x1b[2K\u{202e}");
    by("alice", "label configmap notes team=red");
    cluster.apply(&SECRET.replace("VALUE", VALUES[0]));
    cluster.apply(&SECRET.replace("VALUE", VALUES[1]));
    by("bob", "rollout status deployment web -n shop");
    by("carol", "delete namespace shop --wait=false");
    by("carol", "wait --for=delete namespace shop");

    // Who deleted something in this namespace since yesterday?
    let deleted = run(&cluster, "history -n shop --verb delete --since yesterday");
    for row in [
        "admin as bob by kubectl|configmap/prices|deleted",
        "admin as carol by kubectl|namespace/shop|terminating",
        "admin as carol via namespace-controller|secret/db|deleted with namespaces/shop",
    ] {
        assert!(has_row(&deleted, row), "{row}\n{deleted}");
    }
    assert!(!deleted.contains("alice"), "{deleted}");
    let yesterday = "history -n shop --verb delete --since yesterday --until yesterday";
    assert_eq!(run(&cluster, yesterday), "");

    // What did one user change between two times?
    let changed = format!("history -A --user alice --since {from} --until {to}");
    let changed = run(&cluster, &changed);
    let rows: Vec<&str> = changed.lines().skip(1).collect();
    assert_eq!(rows.len(), 2, "{changed}");
    assert!(has_row(rows[0], "shop|deployment/web|spec.replicas: 1 → 3"));
    assert!(has_row(rows[1], "default|configmap/notes|created"));

    // What changed in the last ten minutes?
    let recent = run(&cluster, "history -A --since 10m");
    for row in [
        "admin as alice by kubectl|namespace/shop|created",
        r"configmap/notes|\u001b[2K\u202e",
        "secret/db|data.password: *** → ***",
        "Folded:|status updates|--unfold",
    ] {
        assert!(has_row(&recent, row), "{row}\n{recent}");
    }
    assert!(!recent.contains(['\x1b', '\u{202e}']));
    assert!(!has_row(&recent, "Report status|status."), "{recent}");
    let unfolded = run(&cluster, "history -A --since 10m --unfold");
    assert!(unfolded.contains("Report status") && !unfolded.contains("Folded:"));

    check_other_flags(&cluster);
    check_secrets(&cluster);
    check_export(&cluster);
    parquet::check(&cluster);
    check_follow(&cluster);
    cluster.environment(&[("COLUMNS", "80")]);
    let narrow = run(&cluster, "history -A --until now");
    let is_narrow = narrow.lines().all(|line| line.chars().count() <= 80);
    assert!(
        is_narrow && narrow.contains("admin as carol via"),
        "{narrow}"
    );
    cluster.stop();
}

fn check_other_flags(cluster: &Cluster) {
    for (command, rows) in [
        ("history --user alice --limit 1", &["notes|team"][..]),
        ("history configmaps -A -l team=red", &["default|notes|team"]),
        (
            "history deployment web -n shop --field spec.replicas --verb create,update",
            &["bob|created; spec.replicas: (none) → 1", "alice|1 → 3"],
        ),
        (
            "history secret/db -A --verb delete",
            &["admin as carol via namespace-controller|shop|deleted"],
        ),
    ] {
        let text = run(cluster, command);
        assert_eq!(text.lines().count(), rows.len() + 1, "{command}\n{text}");
        let mut lines = text.lines().skip(1).zip(rows);
        assert!(lines.all(|(line, row)| has_row(line, row)), "{text}");
    }
    for (command, message) in [
        ("history things", "unknown resource \"things\""),
        ("history --verb get", "create, update, patch, delete"),
        ("history --field spec..x", "invalid field"),
        ("history --since 1m --until 2m", "since is later than until"),
        ("history --follow --until now", "cannot be used with"),
        ("history configmap/none", "no history found"),
        ("export --format csv", "jsonl, audit, parquet"),
    ] {
        let output = cluster.reckon(&command.split(' ').collect::<Vec<_>>());
        let said = said_by(&output);
        assert!(!output.status.success() && said.contains(message), "{said}");
    }
}

fn check_secrets(cluster: &Cluster) {
    let shows = |command: &str| {
        let text = run(cluster, command);
        VALUES.iter().any(|value| text.contains(value))
    };
    for command in [
        "history secret/db -n shop",
        "history secret/db -n shop -o json",
        "history -A -o json",
        "export",
        "export --format audit",
    ] {
        assert!(!shows(command), "{command}");
        assert!(shows(&format!("{command} --show-secrets")), "{command}");
    }
}

fn check_export(cluster: &Cluster) {
    let export = |flags: &str| -> Vec<Value> {
        let text = run(cluster, &format!("export {flags}"));
        let lines = text.lines().map(|line| serde_json::from_str(line).unwrap());
        lines.collect()
    };
    let all = export("--format jsonl -n shop");
    let revision = |change: &Value| change["changeRevision"].as_u64().unwrap();
    assert!(all.is_sorted_by(|one, next| revision(one) < revision(next)));
    assert!(all.iter().all(|change| change["object"].is_object()));
    assert_eq!(export("--format audit -n shop").len(), all.len());
    let folded = export("--fold -n shop").len();
    assert!(0 < folded && folded < all.len());

    let [event] = &export("--format audit --user bob --verb delete")[..] else {
        panic!("bob deleted one object");
    };
    let uri = "/api/v1/namespaces/shop/configmaps/prices";
    for (pointer, expected) in [
        ("/apiVersion", json!("audit.k8s.io/v1")),
        ("/kind", json!("Event")),
        ("/stage", json!("ResponseComplete")),
        ("/verb", json!("delete")),
        ("/requestURI", json!(uri)),
        ("/user/username", json!("admin")),
        ("/impersonatedUser/username", json!("bob")),
        ("/sourceIPs", json!(["127.0.0.1"])),
        ("/objectRef/resource", json!("configmaps")),
        ("/objectRef/name", json!("prices")),
        ("/responseStatus/code", json!(200)),
        ("/responseObject/kind", json!("ConfigMap")),
    ] {
        assert_eq!(event.pointer(pointer), Some(&expected), "{event}");
    }
    let time = event["stageTimestamp"].as_str().unwrap();
    assert_eq!(Time::parse(time).unwrap().micro(), time);
    let outcome = format!("history --id {}", event["auditID"].as_str().unwrap());
    assert!(run(cluster, &outcome).starts_with("accepted"));
}

struct Follower(Child);

impl Drop for Follower {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Every change is printed once, although the server that is followed is killed.
fn check_follow(cluster: &Cluster) {
    let path = cluster.path("followed");
    let follower = Command::new(reckon())
        .args([
            "history",
            "--follow",
            "--user=admin",
            "--verb=create",
            "--namespace=default",
        ])
        .env("KUBECONFIG", cluster.kubeconfig())
        .stdout(File::create(&path).unwrap())
        .spawn();
    let _follower = Follower(follower.unwrap());
    let shows = |expected: &[&str]| {
        wait::until("the follower to print each change once", 30, || {
            let text = fs::read_to_string(&path).unwrap();
            let words = text.split_whitespace();
            let names = words.filter_map(|word| word.strip_prefix("configmap/"));
            let is_complete = names.eq(expected.iter().copied());
            is_complete.then_some(()).ok_or(text)
        });
    };
    shows(&["notes"]);
    cluster.kubectl(&["create", "configmap", "before"]);
    shows(&["notes", "before"]);
    cluster.kill_9(&["server-1"]);
    cluster.kubectl(&["--context=server-2", "create", "configmap", "after"]);
    shows(&["notes", "before", "after"]);
}

/// The standard output of a reckon command that must succeed.
pub fn run(cluster: &Cluster, command: &str) -> String {
    let output = cluster.reckon(&command.split(' ').collect::<Vec<_>>());
    assert!(output.status.success(), "{command}: {}", said_by(&output));
    String::from_utf8(output.stdout).unwrap()
}

/// Whether one line contains all the parts of `row`, which `|` separates.
pub fn has_row(text: &str, row: &str) -> bool {
    let mut lines = text.lines();
    lines.any(|line| row.split('|').all(|part| line.contains(part)))
}

/// A time that lies clearly between the previous change and the next.
fn now() -> String {
    let margin = Duration::from_millis(250);
    std::thread::sleep(margin);
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    std::thread::sleep(margin);
    Time::from_ms(now.as_millis() as i64).milli()
}

//! Expiry of a backup by the command and by the server, and `history`, `diff` and `export` on a backup.

use std::fs;
use std::os::unix::process::ExitStatusExt;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use crate::harness::answers::without_search_time;
use crate::harness::cluster::{Cluster, Options, reckon, said_by};

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn start(flags: &str) -> Cluster {
    let cluster = Cluster::start(Options {
        agents: 0,
        simulated_nodes: 0,
        flags: &words(flags),
    });
    cluster.kubectl(&words(
        "create secret generic word --from-literal=word=hush",
    ));
    cluster.kubectl(&words("create configmap paint"));
    cluster
}

/// Returns the revision.
fn paint(cluster: &Cluster, colour: &str) -> String {
    let line = format!(
        "label cm/paint --overwrite colour={colour} -o=jsonpath={{.metadata.resourceVersion}}"
    );
    cluster.kubectl(&words(&line))
}

fn files(folder: &Path) -> usize {
    fs::read_dir(folder).map_or(0, Iterator::count)
}

fn wait_until(what: &str, is_done: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(60);
    while !is_done() {
        assert!(Instant::now() < deadline, "timed out: {what}");
        // Short enough to catch a command between two deletions.
        std::thread::sleep(Duration::from_millis(1));
    }
}

/// Moves the recovery key off the servers, at the first call.
fn collected_key(cluster: &Cluster) -> std::path::PathBuf {
    let key = cluster.path("recovery.key");
    if !key.exists() {
        fs::rename(cluster.path("pki/recovery.key"), &key).unwrap();
    }
    key
}

fn recovers(cluster: &Cluster, url: &str) {
    let key = collected_key(cluster);
    let line = format!(
        "backup verify --backup {url} --recovery-key-file {}",
        key.display()
    );
    let report = cluster.reckon_json(&words(&line));
    assert_eq!(
        json!([
            report["ok"],
            report["recoverable"],
            report["gaps"],
            report["warnings"]
        ]),
        json!([true, true, [], []])
    );
}

#[test]
#[ignore = "system"]
fn a_backup_answers_as_the_cluster_did() {
    let (place, temporary) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let url = format!("file://{}", place.path().display());
    let mut cluster = start("--servers 1");
    let red = paint(&cluster, "red");
    cluster.reckon_json(&["backup", "create", "--backup", &url, "--new-base"]);
    let green = paint(&cluster, "green");
    let changes = cluster.reckon_json(&words("history cm/paint"));
    let time = changes["items"][2]["time"].as_str().unwrap();
    paint(&cluster, "blue");
    let end = cluster.reckon_json(&["backup", "create", "--backup", &url])["revision"].clone();
    let until = format!(" --until {end}");
    // The command, and what limits the live cluster to the backup's end.
    let questions = [
        ("history cm/paint -o json".to_owned(), ""),
        (
            format!("history -A --unfold --since {time} -o json"),
            &until,
        ),
        (format!("diff cm/paint --since {green} --until {red}"), ""),
        (format!("diff -A --since {time} --summary"), ""),
        ("export --show-secrets".to_owned(), &until),
    ];
    let answers = questions
        .map(|(line, limit)| (cluster.reckon(&words(&(line.clone() + limit))).stdout, line));
    cluster.stop();
    let ask = |line: &str| {
        let mut command = Command::new(reckon());
        command.args(words(line)).args(["--backup", &url]);
        command
            .env("KUBECONFIG", temporary.path().join("none"))
            .env("TMPDIR", temporary.path());
        let output = command.output().unwrap();
        assert_eq!(files(temporary.path()), 0, "{line}");
        output
    };
    let key = cluster.path("pki/recovery.key");
    for (live, line) in answers {
        let output = ask(&format!("{line} --recovery-key-file {}", key.display()));
        assert!(
            output.status.success() && !live.is_empty(),
            "{line}: {}",
            said_by(&output)
        );
        assert_eq!(
            without_search_time(&String::from_utf8(output.stdout).unwrap()),
            without_search_time(&String::from_utf8(live).unwrap()),
            "{line}"
        );
    }
    assert!(said_by(&ask("export secrets")).contains("key unavailable"));

    cluster.reckon_json(&["backup", "expire", "--backup", &url, "--retention", "0s"]);
    for (line, code, expected) in [
        ("history cm/paint --until now", 0, "blue"),
        ("export --since 2", 1, "'reckon backup list'"),
        ("diff -A --since 2", 1, "the archive begins at"),
        ("export --until 999999", 1, "the archive ends at"),
        ("history --since 999999", 1, "--since is later"),
        ("history --follow", 1, "need a running cluster"),
    ] {
        let output = ask(line);
        let said = said_by(&output);
        assert!(
            output.status.code() == Some(code) && said.contains(expected),
            "{line}: {said}"
        );
    }
}

#[test]
#[ignore = "system"]
fn an_expiry_survives_kill_9() {
    let place = tempfile::tempdir().unwrap();
    let url = format!("file://{}", place.path().display());
    let cluster = start("--servers 1");
    let made = cluster.reckon_json(&["backup", "create", "--backup", &url, "--new-base"]);
    let folder = place.path().join(made["cluster"].as_str().unwrap());
    // The remains of an old base make the deletion last long enough to be killed.
    let bases = folder.join("base");
    let page = |number: usize| bases.join(format!("{:020}-{number:06}", 1));
    (0..5_000).for_each(|number| fs::write(page(number), "").unwrap());
    let line = format!("backup expire --backup {url} --retention");
    let expire = |rest: &str| cluster.reckon_json(&words(&format!("{line} {rest}")));
    assert!(said_by(&cluster.reckon(&words(&format!("{line} 30")))).contains("needs a unit"));
    assert_eq!(expire("1h")["base"], Value::Null);
    let planned = expire("0s --dry-run");
    let events = fs::read_dir(folder.join("events")).unwrap();
    let bytes: u64 = events
        .map(|file| file.unwrap().metadata().unwrap().len())
        .sum();
    assert_eq!(
        (&planned["bytes"], &planned["base"]["revision"]),
        (&json!(bytes), &made["base"])
    );
    assert_eq!((files(&bases), files(&folder.join("expired"))), (5_001, 0));

    let mut child = Command::new(reckon())
        .args(words(&line))
        .arg("0s")
        .spawn()
        .unwrap();
    wait_until("the first deletion", || !page(0).exists());
    child.kill().unwrap();
    assert_eq!(child.wait().unwrap().signal(), Some(9));
    recovers(&cluster, &url);
    assert!(expire("0s")["files"].as_u64() > Some(0));
    assert_eq!((files(&bases), files(&folder.join("events"))), (1, 0));

    paint(&cluster, "red");
    cluster.reckon_json(&["backup", "create", "--backup", &url]);
    assert_eq!(expire("0s")["files"], 0, "nothing was uploaded again");
    let list = cluster.reckon_json(&["backup", "list", "--backup", &url]);
    assert_eq!(
        (&list["items"][0]["expiredBefore"], &list["wrong"]),
        (&made["base"], &json!([]))
    );
    recovers(&cluster, &url);
}

#[test]
#[ignore = "long"]
fn full_the_leader_expires_its_archive() {
    let place = tempfile::tempdir().unwrap();
    let url = format!("file://{}", place.path().display());
    let mut cluster = start(&format!(
        "--servers 1 --archive {url} --archive-retention 1y"
    ));
    let made = cluster.reckon_json(&["backup", "create", "--backup", &url, "--new-base"]);
    let folder = place.path().join(made["cluster"].as_str().unwrap());
    let first = folder.join(format!("events/{:020}", 1));
    cluster.stop();
    assert!(first.exists());
    cluster.set("--archive-retention", "0s");
    cluster.up();
    wait_until("the expiry", || !first.exists());
    collected_key(&cluster);
    let revision = paint(&cluster, "red").parse().ok();
    wait_until("a later recovery point", || {
        let recovery = &cluster.status()["recovery"];
        recovery["recoverable"] == true && recovery["revision"].as_u64() >= revision
    });
    assert!(!first.exists());
    recovers(&cluster, &url);
}

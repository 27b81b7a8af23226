//! A majority is lost for good: the last disk is looked at, made a cluster of its own, and grown back to three.

use std::fs;
use std::path::Path;
use std::process::Command;

use http::Method;
use serde_json::{Value, json};

use crate::harness::cluster::{Cluster, Options, reckon, run, said_by};
use crate::harness::process::Process;
use crate::harness::wait;
use crate::harness::writes::Writes;
use crate::members::wait_for;

/// Revisions that a recovery passes over if nothing is said.
const GAP: u64 = 1_000_000;

#[test]
#[ignore = "system"]
fn the_last_disk_goes_on_and_grows_back_to_three() {
    let cluster = Cluster::start(Options {
        agents: 0,
        simulated_nodes: 0,
        flags: &["--no-restart"],
    });
    let writes = Writes::start(&cluster, "kept");
    std::thread::sleep(std::time::Duration::from_secs(3));
    // The leader has all that was acknowledged. The others die first, under load.
    let last = cluster.leader();
    let term = cluster.status()["term"].as_u64().unwrap();
    let number: u16 = last.trim_start_matches("server-").parse().unwrap();
    let lost: Vec<u16> = (1..=3).filter(|other| *other != number).collect();
    let names: Vec<String> = lost.iter().map(|lost| format!("server-{lost}")).collect();
    cluster.kill_9(&[&names[0], &names[1]]);
    let acknowledged = writes.finish();

    // While it runs nobody looks at its disk.
    let directory = cluster.path(&last).to_string_lossy().into_owned();
    let offline = |flag: &str| {
        run(
            Command::new(reckon()).args(["server", flag, "--data-dir", &directory, "-o", "json"]),
            "",
        )
    };
    let refused = said_by(&offline("--inspect"));
    assert!(refused.contains("a server is running on"), "{refused}");
    cluster.kill_9(&[&last]);
    wait::until("the last server to end", 10, || {
        cluster.pid(&last).map_or(Ok(()), Err)
    });

    // One of the lost disks comes back later; the other never does.
    fs::rename(cluster.path(&names[0]), cluster.path("late")).unwrap();
    fs::remove_dir_all(cluster.path(&names[1])).unwrap();

    let inspect = || -> Value {
        let output = offline("--inspect");
        assert!(output.status.success(), "{}", said_by(&output));
        serde_json::from_slice(&output.stdout).unwrap()
    };
    let seen = inspect();
    assert_eq!(
        (&seen["id"], &seen["name"]),
        (&Value::from(number), &Value::from(last.clone()))
    );
    assert_eq!(seen["members"].as_array().unwrap().len(), 3);
    assert!(
        seen["whole"]["revision"].as_u64() > Some(acknowledged.names.len() as u64),
        "{seen}"
    );
    assert_eq!(seen["whole"]["index"], seen["lastIndex"]);
    // Its last entries are of the term that it led in; alone it may have stood for election since.
    assert_eq!(seen["lastTerm"].as_u64(), Some(term));
    assert!(seen["term"].as_u64() >= Some(term), "{seen}");
    // Looking changes nothing.
    assert_eq!(inspect(), seen);

    let output = offline("--recover-from-disk");
    assert!(output.status.success(), "{}", said_by(&output));
    let made: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(made["before"], seen);
    check_missing(&made, &names);
    let after = inspect();
    // Three more entries, in a new term, record the members, the skipped revisions and the predecessor.
    let next = |field: &str, more: u64| seen[field].as_u64().map(|before| before + more);
    assert_eq!(after["term"].as_u64(), next("term", 1));
    assert_eq!(after["lastTerm"], after["term"]);
    assert_eq!(after["lastIndex"].as_u64(), next("lastIndex", 3));
    assert_eq!(
        after["whole"]["revision"],
        made["goesOnAbove"].as_u64().unwrap() + 1
    );
    assert_eq!(after["members"].as_array().unwrap().len(), 1);

    let _alone = Process::start_first(&cluster, number, &last);
    wait_for(&cluster, &last, "leader");
    let kept = present(&cluster, number);
    let missing: Vec<&String> = acknowledged
        .names
        .iter()
        .filter(|name| !kept.contains(name))
        .collect();
    assert!(
        missing.is_empty(),
        "{} of {} are lost: {missing:?}",
        missing.len(),
        acknowledged.names.len()
    );
    cluster.kubectl(&[
        "--server",
        &format!("https://{}", address(&cluster, number)),
        "create",
        "configmap",
        "after",
    ]);

    // A former member is refused, and told what to do. It learns of the recovery from the new leader's periodic greeting or from the
    // answer to its election, whichever comes first.
    let (well, said) = Process::start_first(&cluster, lost[0], "late").end(60);
    assert!(!well, "{said}");
    for part in [
        "so its former members cannot rejoin",
        "an empty directory and a token from 'reckon token create server'",
        "--ignore-other-cluster",
    ] {
        assert!(said.contains(part), "{said}");
    }

    let mut grown = Vec::new();
    for (lost, id) in lost.iter().zip(4..) {
        let (name, at) = (format!("server-{lost}"), address(&cluster, *lost));
        let added = cluster.reckon_json(&["member", "add", &name, &at, "--promote"]);
        assert_eq!(added["id"], id);
        grown.push(Process::join(
            &cluster,
            &format!("{name}-anew"),
            &at,
            &added,
        ));
        wait_for(&cluster, &name, "voter");
    }
    cluster.wait_until_level();
    acknowledged.check_present(&cluster);
    println!(
        "recovered at revision {} with {} acknowledged writes, {} entries not known to be committed",
        seen["whole"]["revision"],
        acknowledged.names.len(),
        seen["uncommittedEntries"]
    );
}

/// What a recovery says of where the cluster stands and what may be missing: what its disk held, and what these servers may have had.
fn check_missing(made: &Value, others: &[String]) {
    let whole = &made["before"]["whole"];
    assert_eq!(made["revision"], whole["revision"]);
    let above = whole["revision"].as_u64().map(|last| last + GAP);
    assert_eq!(
        (&made["gap"], made["goesOnAbove"].as_u64()),
        (&json!(GAP), above)
    );
    assert_eq!(
        made["mayBeMissing"],
        json!({"aboveRevision": whole["revision"], "after": whole["time"], "onServers": others})
    );
}

/// The only disk that is left is one that had missed writes: they are gone, it says which, and no revision of theirs comes again. Clients,
/// agents and the archive, which have seen them, go on.
#[test]
#[ignore = "system"]
fn a_disk_that_lags_says_what_is_missing() {
    let cluster = Cluster::start(Options {
        agents: 0,
        simulated_nodes: 2,
        flags: &["--no-restart"],
    });
    let backups = format!("file://{}", cluster.path("backups").display());
    let leader = cluster.leader();
    let names: Vec<String> = (1..=3).map(|number| format!("server-{number}")).collect();
    let lags = names.iter().find(|name| **name != leader).unwrap();
    let others: Vec<String> = names.iter().filter(|name| *name != lags).cloned().collect();
    let number: u16 = lags.trim_start_matches("server-").parse().unwrap();
    let asked = cluster.api(others[0].trim_start_matches("server-").parse().unwrap());
    let create = |name: &str| -> u64 {
        let map = json!({"metadata": {"name": name}});
        let path = "/api/v1/namespaces/default/configmaps";
        let body = map.to_string().into_bytes();
        let made = asked.send(Method::POST, path, "application/json", body, 30);
        let made = made.unwrap();
        assert_eq!(made.code, 201, "{made:?}");
        made.body["metadata"]["resourceVersion"]
            .as_str()
            .unwrap()
            .parse()
            .unwrap()
    };
    let had = create("had");
    wait::until("it to have that", 30, || {
        let kept = present(&cluster, number);
        let there = kept.contains(&"had".to_owned());
        there.then_some(()).ok_or(kept)
    });
    let end = |name: &str| {
        cluster.kill_9(&[name]);
        wait::until("the server to end", 10, || {
            cluster.pid(name).map_or(Ok(()), Err)
        });
    };
    end(lags);
    let missed: Vec<u64> = (0..200).map(|n| create(&format!("missed-{n}"))).collect();
    // Its pods make the agents see revisions that are lost.
    let others_api = |arguments: &[&str]| {
        let number: u16 = others[0].trim_start_matches("server-").parse().unwrap();
        let server = format!("https://{}", address(&cluster, number));
        cluster.kubectl(&[&["--server", &server], arguments].concat())
    };
    others_api(&[
        "create",
        "deployment",
        "lost",
        "--image=none",
        "--replicas=4",
    ]);
    others_api(&["rollout", "status", "deployment/lost", "--timeout=60s"]);
    let archived = cluster.reckon_json(&["backup", "create", "--to", &backups]);
    for other in &others {
        end(other);
        fs::remove_dir_all(cluster.path(other)).unwrap();
    }

    let directory = cluster.path(lags);
    let copy = cluster.path("copy");
    let copied = Command::new("cp")
        .arg("-r")
        .args([&directory, &copy])
        .status();
    assert!(copied.unwrap().success());
    let offline = |folder: &Path, arguments: &[&str]| {
        let output = run(
            Command::new(reckon())
                .args(["server", "--data-dir"])
                .arg(folder)
                .args(arguments),
            "",
        );
        assert!(output.status.success(), "{}", said_by(&output));
        String::from_utf8(output.stdout).unwrap()
    };
    let seen: Value = serde_json::from_str(&offline(&copy, &["--inspect", "-o", "json"])).unwrap();
    let stands = seen["whole"]["revision"].as_u64().unwrap();
    assert!(
        had <= stands && stands < missed[0],
        "{had}, {stands}, {missed:?}"
    );
    let shown = offline(&copy, &["--inspect"]);
    let head = format!(
        "server {number} ({lags}) of cluster {} (Raft group {})\nlast term {}, last log entry {}.{}\n",
        seen["clusterId"].as_str().unwrap(),
        seen["cluster"].as_str().unwrap(),
        seen["term"],
        seen["lastTerm"],
        seen["lastIndex"]
    );
    assert!(shown.starts_with(&head), "{shown}");

    // To a person and to a program.
    let told = offline(&copy, &["--recover-from-disk"]);
    for says in [
        format!("{lags} is now the only member of cluster "),
        format!(
            "It is at revision {stands}, written at {} (log entry {}).",
            seen["whole"]["time"].as_str().unwrap(),
            seen["lastIndex"]
        ),
        format!(
            "Any later writes that reached only {} are missing.",
            others.join(" and ")
        ),
        format!(
            "{GAP} revisions are skipped because they may already have been issued. New revisions start above {}",
            stands + GAP
        ),
    ] {
        assert!(told.contains(&says), "{says}: {told}");
    }
    let made = offline(&directory, &["--recover-from-disk", "-o", "json"]);
    let made: Value = serde_json::from_str(&made).unwrap();
    assert_eq!(made["before"], seen);
    check_missing(&made, &others);

    // Just those are missing, and what is written now has revisions of its own.
    let _alone = Process::start_first(&cluster, number, lags);
    wait_for(&cluster, lags, "leader");
    let kept = present(&cluster, number);
    assert!(kept.contains(&"had".to_owned()), "{kept:?}");
    assert!(
        !kept.iter().any(|name| name.starts_with("missed-")),
        "{kept:?}"
    );
    let after = cluster.kubectl(&[
        "--server",
        &format!("https://{}", address(&cluster, number)),
        "create",
        "configmap",
        "after",
        "-o",
        "jsonpath={.metadata.resourceVersion}",
    ]);
    let after: u64 = after.trim().parse().unwrap();
    assert!(after > stands + GAP, "{after}, {stands}");
    let alone = cluster.api(number);
    let maps = "/api/v1/namespaces/default/configmaps";
    for (revision, code) in [(stands, 200), (missed[5], 410), (stands + GAP, 200)] {
        let answer = alone.get(&format!("/at/{revision}{maps}"));
        assert_eq!(answer.code, code, "{revision}: {answer:?}");
    }
    let history = alone.get(&format!("/reckon/v1/events?from={}&limit=1", stands + 1));
    assert!(history.body.to_string().contains("Restore"), "{history:?}");

    // Its agents know it again, though they have seen what it never had.
    let server = format!("https://{}", address(&cluster, number));
    let kubectl = |arguments: &[&str]| {
        cluster.kubectl(&[&["--server", &server], arguments].concat());
    };
    kubectl(&[
        "create",
        "deployment",
        "web",
        "--image=none",
        "--replicas=4",
    ]);
    kubectl(&["rollout", "status", "deployment/web", "--timeout=30s"]);

    // The archive has what the old cluster wrote, and goes on with the new one beside it.
    let goes_on = cluster.reckon_json(&["backup", "create", "--to", &backups]);
    assert!(goes_on["revision"].as_u64() > Some(after), "{goes_on}");
    let clusters = fs::read_dir(cluster.path("backups")).unwrap();
    assert_eq!(clusters.count(), 2, "{archived} and {goes_on}");
}

/// The only disk that is left is that of a server which had found its state to be wrong: only who says so goes on from it.
#[test]
fn a_fenced_disk_is_refused_unless_it_is_asked_for() {
    let cluster = Cluster::start(Options {
        agents: 0,
        simulated_nodes: 0,
        flags: &["--no-restart"],
    });
    let root_ca = || {
        wait::until("what is in every namespace", 30, || {
            match present(&cluster, 1) {
                maps if maps == ["kube-root-ca.crt"] => Ok(()),
                maps => Err(maps),
            }
        });
    };
    root_ca();
    let names = ["server-1", "server-2", "server-3"];
    cluster.kill_9(&names);
    for name in names {
        wait::until("the server to end", 30, || {
            cluster.pid(name).map_or(Ok(()), Err)
        });
    }
    const WHY: &str = "server-1 has diverged, says the test";
    fs::write(cluster.path("server-1/fenced"), WHY).unwrap();
    let directory = cluster.path("server-1").to_string_lossy().into_owned();
    let offline = |arguments: &[&str]| {
        let arguments = [&["server", "--data-dir", &directory], arguments].concat();
        let output = run(Command::new(reckon()).args(arguments), "");
        (output.status.success(), said_by(&output))
    };
    let (well, seen) = offline(&["--inspect"]);
    assert!(
        well && seen.contains("This server is fenced") && seen.contains(WHY),
        "{seen}"
    );
    let (well, refused) = offline(&["--recover-from-disk"]);
    assert!(!well, "{refused}");
    for says in [WHY, "another server's disk", "--even-if-fenced"] {
        assert!(refused.contains(says), "{says}: {refused}");
    }
    assert_eq!(offline(&["--inspect"]).1, seen, "nothing was changed");

    let (well, made) = offline(&["--recover-from-disk", "--even-if-fenced"]);
    assert!(well, "{made}");
    let (_, seen) = offline(&["--inspect"]);
    assert!(!seen.contains("fenced"), "{seen}");
    let _alone = Process::start_first(&cluster, 1, "server-1");
    wait_for(&cluster, "server-1", "leader");
    root_ca();
}

fn address(cluster: &Cluster, number: u16) -> String {
    format!("127.0.0.1:{}", cluster.port + number - 1)
}

fn present(cluster: &Cluster, server: u16) -> Vec<String> {
    let answer = cluster
        .api(server)
        .get("/api/v1/namespaces/default/configmaps");
    assert_eq!(answer.code, 200, "{answer:?}");
    let items = answer.body["items"].as_array().unwrap();
    items
        .iter()
        .map(|item| item["metadata"]["name"].as_str().unwrap().to_string())
        .collect()
}

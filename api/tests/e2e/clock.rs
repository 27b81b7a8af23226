//! Wrong wall clocks on all servers: the cluster's time is corrected, and no history is lost to it.

use std::fs;
use std::thread::sleep;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::{Engine, engine::general_purpose::URL_SAFE_NO_PAD};
use eventstore::Time;
use serde_json::Value;

use crate::harness::cluster::{Cluster, Options, said_by};
use crate::harness::faketime::WallClock;
use crate::harness::wait;

const DAY_S: i64 = 86_400;
const MAPS: &str = "/api/v1/namespaces/default/configmaps";

fn start(offset_s: i64, flags: &[&str]) -> (Cluster, WallClock) {
    let mut cluster = Cluster::prepare(Options {
        agents: 0,
        simulated_nodes: 0,
        flags,
    });
    let clock = WallClock::new(cluster.path("wall-clock"), offset_s);
    let variables = clock.environment();
    cluster.environment(&Vec::from_iter(
        variables.iter().map(|(name, value)| (*name, &**value)),
    ));
    cluster.up();
    (cluster, clock)
}

fn restart(cluster: &mut Cluster, clock: &WallClock, offset_s: i64) {
    cluster.stop();
    clock.set(offset_s);
    cluster.up();
}

fn now() -> Time {
    let since_epoch = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    Time::from_ms(since_epoch.as_millis() as i64)
}

/// Creates a ConfigMap. Returns its revision, and by how many seconds its creation time is ahead.
fn create(cluster: &Cluster, name: &str) -> (u64, i64) {
    let map = cluster.kubectl_json(&["create", "configmap", name, "--from-literal=mode=good"]);
    let text = |field: &str| map["metadata"][field].as_str().unwrap();
    let created = Time::parse(text("creationTimestamp")).unwrap();
    (
        text("resourceVersion").parse().unwrap(),
        created.s() - now().s(),
    )
}

/// Runs `reckon` with the words of a line, and returns whether it succeeded and what it printed.
fn reckon(cluster: &Cluster, line: &str) -> (bool, String) {
    let output = cluster.reckon(&Vec::from_iter(line.split(' ')));
    (output.status.success(), said_by(&output))
}

fn check_output(cluster: &Cluster, line: &str, succeeds: bool, part: &str) {
    let (succeeded, said) = reckon(cluster, line);
    assert!(
        succeeded == succeeds && said.contains(part),
        "{line}: {said}"
    );
}

/// Checks that stamps, tokens, searches and restores follow the true time. Returns a time at which `settings` was good.
fn check_true_time(cluster: &Cluster) -> String {
    let (_, ahead_s) = create(cluster, "settings");
    assert!(ahead_s.abs() < 10, "{ahead_s} s ahead");
    sleep(Duration::from_millis(1_500));
    let good = now().milli();
    sleep(Duration::from_millis(1_500));
    cluster.kubectl(&[
        "patch",
        "configmap",
        "settings",
        "-p",
        r#"{"data":{"mode":"bad"}}"#,
    ]);

    let token = cluster.kubectl(&["create", "token", "default"]);
    let claims = URL_SAFE_NO_PAD.decode(token.split('.').nth(1).unwrap());
    let claims: Value = serde_json::from_slice(&claims.unwrap()).unwrap();
    let valid_s = claims["exp"].as_i64().unwrap() - now().s();
    assert!((3_590..3_610).contains(&valid_s), "{claims}");

    let history = cluster.reckon_json(&["history", "configmap/settings", "--since", "10m"]);
    assert_eq!(history["items"].as_array().unwrap().len(), 2, "{history}");
    cluster.reckon_json(&["restore", "configmap/settings", "--at", &good, "--yes"]);
    let restored = cluster.kubectl_json(&["get", "configmap", "settings"]);
    assert_eq!(restored["data"]["mode"], "good");
    let (_, status) = reckon(cluster, "status");
    assert!(!status.contains("wall clock"), "{status}");
    good
}

#[test]
#[ignore = "long"]
fn full_start_400_days_ahead_is_corrected_and_prunes_nothing() {
    let (mut cluster, clock) = start(0, &["--history-retention=90d"]);
    let (early, _) = create(&cluster, "early");
    let backup = format!("file://{}", cluster.path("backup").display());
    cluster.reckon_json(&["backup", "create", "--backup", &backup]);
    cluster.kubectl(&["delete", "configmap", "early"]);
    cluster.reckon_json(&["backup", "create", "--backup", &backup, "--new-base"]);

    restart(&mut cluster, &clock, 400 * DAY_S);
    let (ahead, ahead_s) = create(&cluster, "ahead");
    assert!((ahead_s - 400 * DAY_S).abs() < 10, "{ahead_s} s ahead");
    cluster.reckon_json(&["backup", "create", "--backup", &backup]);
    let expire = format!("backup expire --backup {backup} --retention 90d");
    check_output(&cluster, &expire, true, "Nothing to expire");
    create(&cluster, "before-a-base");
    cluster.reckon_json(&["backup", "create", "--backup", &backup, "--new-base"]);
    check_output(&cluster, &expire, true, "Nothing to expire");
    // The leader applies the retention every 10 s.
    sleep(Duration::from_secs(11));

    restart(&mut cluster, &clock, 0);
    wait::until("the warning", 20, || {
        let (_, status) = reckon(&cluster, "status");
        status
            .contains("'reckon clock correct'")
            .then_some(())
            .ok_or(status)
    });
    check_output(
        &cluster,
        "clock correct --dry-run",
        true,
        "would set the cluster's time back by 345",
    );
    assert!(create(&cluster, "still-ahead").1 > 399 * DAY_S);
    check_output(
        &cluster,
        "clock correct",
        true,
        "set the cluster's time back by 345",
    );
    check_output(&cluster, "clock correct", true, "nothing changed");
    let good = check_true_time(&cluster);

    cluster.kill_9(&["server-1", "server-2", "server-3"]);
    cluster.wait_until_back();
    assert!(create(&cluster, "restarted").1.abs() < 10);
    for (revision, name) in [(early, "early"), (ahead, "ahead")] {
        let read = cluster.api(1).get(&format!("/at/{revision}{MAPS}/{name}"));
        assert_eq!(read.code, 200, "{read:?}");
    }
    check_output(&cluster, "replay", true, "equal");
    cluster.reckon_json(&["backup", "create", "--backup", &backup]);
    check_output(&cluster, &expire, true, "Nothing to expire");
    let diff = format!("diff configmap/settings --since {good} --backup {backup}");
    check_output(&cluster, &diff, true, "");
    let history = format!("history configmap/settings --since {good} --backup {backup} -o json");
    let history: Value =
        serde_json::from_slice(&cluster.reckon(&Vec::from_iter(history.split(' '))).stdout)
            .unwrap();
    assert_eq!(history["items"].as_array().unwrap().len(), 2, "{history}");
    let (expired, said) = reckon(&cluster, &expire.replace("90d", "1s"));
    assert!(expired && !said.contains("Nothing"), "{said}");
}

#[test]
#[ignore = "system"]
fn clock_that_is_behind_steps_forward_by_itself() {
    let (cluster, clock) = start(-8 * 3_600, &[]);
    let (early, ahead_s) = create(&cluster, "early");
    assert!((ahead_s + 8 * 3_600).abs() < 10, "{ahead_s} s ahead");
    clock.set(0);
    wait::until("the step", 20, || {
        let status = cluster.api(1).get("/reckon/v1/status").body;
        let time = Time::parse(status["clock"].as_str().unwrap()).unwrap();
        (time.since_ms(now()).abs() < 10_000)
            .then_some(())
            .ok_or(status)
    });
    check_true_time(&cluster);
    let skipped = now().plus_ms(-4 * 3_600_000);
    let read = cluster.api(2).get(&format!("/at/{skipped}{MAPS}"));
    let revision = read.body["metadata"]["resourceVersion"].as_str().unwrap();
    assert!(revision.parse::<u64>().unwrap() >= early, "{read:?}");
    assert!(!read.body.to_string().contains("settings"), "{read:?}");
}

#[test]
#[ignore = "system"]
fn time_that_occurred_twice_names_its_revisions() {
    let (cluster, clock) = start(0, &[]);
    let (first, _) = create(&cluster, "first");
    sleep(Duration::from_secs(4));
    clock.set(-3);
    wait::until("the servers to see their new time", 20, || {
        let answer = cluster.reckon_json(&["clock", "correct", "--dry-run"]);
        (answer["stepMs"].as_i64().unwrap() < -2_000)
            .then_some(())
            .ok_or(answer)
    });
    let step = cluster.reckon_json(&["clock", "correct"]);
    let twice = Time::parse(step["from"].as_str().unwrap()).unwrap();
    let twice = twice.plus_ms(-1_000).milli();
    let step = step["revision"].as_u64().unwrap();
    sleep(Duration::from_secs(3));
    create(&cluster, "second");
    let backup = format!("file://{}", cluster.path("backup").display());
    cluster.reckon_json(&["backup", "create", "--backup", &backup]);

    let read = cluster.api(3).get(&format!("/at/{twice}{MAPS}"));
    assert_eq!(read.code, 400, "{read:?}");
    let message = read.body["message"].as_str().unwrap();
    let (_, listed) = message.rsplit_once(": ").unwrap();
    let revisions = Vec::from_iter(listed.split(", ").map(|it| it.parse::<u64>().unwrap()));
    assert!(
        matches!(revisions[..], [a, b] if (first..step).contains(&a) && step <= b),
        "{message}"
    );
    let recovered = cluster.path("recovered");
    for line in [
        format!("history --since {twice}"),
        format!("history --until {twice}"),
        format!("export --since {twice}"),
        format!("diff --since {twice}"),
        format!("restore configmap/first --at {twice} --dry-run"),
        format!("undo --user admin --since {twice} --dry-run"),
        format!("replay --since {twice}"),
        format!("hold audit --at {twice}"),
        format!("fork --at {twice}"),
        format!("history --since {twice} --backup {backup}"),
        format!("diff --since {twice} --backup {backup}"),
        format!("replay --since {twice} --backup {backup}"),
        format!("restore configmap/first --at {twice} --backup {backup} --dry-run"),
        format!(
            "recover --backup {backup} --at {twice} --data-dir {}",
            recovered.display()
        ),
    ] {
        check_output(
            &cluster,
            &line,
            false,
            &format!("revisions instead: {listed}"),
        );
    }
    assert!(fs::read_dir(recovered).is_err());
}

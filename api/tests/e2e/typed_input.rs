//! `diff`, `blame`, `why` and `hold` with input as people type it, and text that hides Secrets and cannot be forged.

use crate::harness::cluster::{Cluster, Options, said_by};

/// `hunter2` in base64, and the value that replaces it.
const SECRETS: [&str; 2] = ["aHVudGVyMg==", "c3dvcmRmaXNo"];

#[test]
#[ignore = "system"]
fn history_commands_take_typed_input_and_print_safe_text() {
    let mut cluster = Cluster::start(Options {
        agents: 0,
        simulated_nodes: 0,
        flags: &[
            "--servers=1",
            "--node-grace=1m30s",
            "--election-timeout=1s",
            "--snapshot-log-bytes=64Mi",
        ],
    });
    // Central European time, with its daylight saving rules.
    cluster.environment(&[("TZ", "CET-1CEST,M3.5.0,M10.5.0/3")]);
    let secret = |value: &str| {
        format!("apiVersion: v1\nkind: Secret\nmetadata: {{name: s}}\ndata: {{p: {value}}}")
    };
    cluster.apply(&secret(SECRETS[0]));
    let made = cluster.kubectl_json(&["create", "configmap", "c", "--from-literal=k=plain"]);
    let from = made["metadata"]["resourceVersion"].as_str().unwrap();
    cluster.apply(&secret(SECRETS[1]));
    let patch = r#"{"data": {"k": "a\u001b[2K\u202eb"}}"#;
    cluster.kubectl(&[
        "--as=bob",
        "--as-group=system:masters",
        "patch",
        "cm",
        "c",
        "-p",
        patch,
    ]);

    check_secrets(&cluster, from);
    check_blame_and_diff(&cluster, from);
    check_times(&cluster);
    check_kubectl_errors(&cluster);
    check_impersonation(&cluster);
    cluster.stop();
}

/// Runs `reckon` with a line of arguments, in which `_` stands for a space within one. Returns the exit status and both streams.
fn reckon(cluster: &Cluster, line: &str, succeeds: bool) -> String {
    let words: Vec<String> = line.split(' ').map(|word| word.replace('_', " ")).collect();
    let output = cluster.reckon(&words.iter().map(String::as_str).collect::<Vec<_>>());
    let text = said_by(&output);
    assert_eq!(output.status.success(), succeeds, "{line}: {text}");
    // JSON is for programs, and keeps users' text as it is.
    let is_safe = line.ends_with("-o json") || !text.contains(['\x1b', '\u{202e}']);
    assert!(is_safe, "{line}: {text:?}");
    text
}

fn check_secrets(cluster: &Cluster, from: &str) {
    let secret = cluster.kubectl_json(&["get", "secret", "s"]);
    let changed = secret["metadata"]["resourceVersion"].as_str().unwrap();
    for line in [
        format!("diff secret s --since {from}"),
        format!("why secret s --revision {changed}"),
        format!("diff --since {from}"),
        "blame secret s".to_owned(),
    ] {
        let shows = |flags: &str| {
            let text = reckon(cluster, &format!("{line}{flags}"), true);
            let shows = SECRETS.iter().any(|value| text.contains(value));
            assert_ne!(shows, text.contains("***"), "{line}{flags}: {text}");
            shows
        };
        assert_eq!(
            ["", " --show-secrets", " -o json"].map(shows),
            [false, true, false],
            "{line}"
        );
    }
}

fn check_blame_and_diff(cluster: &Cluster, from: &str) {
    let row = |text: &str, field: &str| {
        text.lines()
            .find(|line| line.contains(field))
            .unwrap()
            .to_owned()
    };
    let blamed = reckon(cluster, "blame cm/c", true);
    let changed = row(&blamed, r"data.k: a\x1b[2K\u202eb");
    assert!(changed.contains("admin as bob by kubectl"), "{blamed}");
    let created = row(&blamed, "metadata.name: c");
    assert!(
        created.starts_with(from) && created.contains(" admin by kubectl"),
        "{blamed}"
    );
    // A printed time names that very change.
    let columns: Vec<&str> = changed.split_whitespace().collect();
    assert_eq!(
        reckon(cluster, &format!("blame cm c --at {}", columns[1]), true),
        blamed
    );
    let why = reckon(
        cluster,
        &format!("why cm c --revision {}", columns[0]),
        true,
    );
    assert!(
        why.contains(columns[1]) && why.contains("admin as bob"),
        "{why}"
    );

    let diff = reckon(
        cluster,
        &format!("diff -n default --since {from} --until now"),
        true,
    );
    let header = format!("--- configmaps/default/c at {from}\n");
    assert!(
        diff.contains(&header) && diff.contains("-  k: plain\n"),
        "{diff}"
    );
    let summary = reckon(
        cluster,
        &format!("diff secrets -A --since {from} --summary"),
        true,
    );
    let summary = Vec::from_iter(summary.lines());
    assert!(
        matches!(summary[..], ["exit status: 0: updated     secrets/default/s", scope] if scope.ends_with(", in all namespaces.")),
        "{summary:?}"
    );
}

fn check_times(cluster: &Cluster) {
    for (line, succeeds, expected) in [
        ("diff -A --since now", true, "No differences"),
        ("blame cm c --at -5m", false, "Taking '-5m' as 2"),
        (
            "diff -A --since 10_minutes_ago",
            false,
            "before this cluster's first event",
        ),
        (
            "diff cm c --since 2020-07-01_11:00",
            false,
            "as 2020-07-01T11:00:00+02:00.",
        ),
        ("diff cm c --since 2020-10-25_02:30", false, "occurs twice"),
        (
            "diff cm c --since 2020-03-29_02:30",
            false,
            "does not exist",
        ),
        (
            "diff cm c --since 1600000000",
            false,
            "as 2020-09-13T12:26:40Z.",
        ),
        ("diff cm c --since 20261226", false, "If you meant a time"),
        (
            "hold h --at 2020-01-01_11:00",
            false,
            "2020-01-01T11:00:00+01:00 for local time",
        ),
        (
            "hold h --at now",
            true,
            "hold h keeps history from revision",
        ),
    ] {
        let text = reckon(cluster, line, succeeds);
        assert!(text.contains(expected), "{line}: {text}");
    }
}

fn check_kubectl_errors(cluster: &Cluster) {
    for (moment, cause) in [
        ("soon", "is not a revision or a time"),
        ("10d", "is before this cluster's first event"),
        (
            "2020-01-01T00:00:00Z",
            "is before this cluster's first event",
        ),
        ("1598283540", "is before this cluster's first event"),
        ("99000000", "is in the future"),
    ] {
        let server = format!("https://127.0.0.1:{}/at/{moment}", cluster.port);
        let text = said_by(&cluster.kubectl_with(&["--server", &server, "get", "cm"], ""));
        assert!(
            text.contains(cause) && text.trim().lines().count() == 1,
            "{text}"
        );
    }
}

fn check_impersonation(cluster: &Cluster) {
    let user = cluster.kubectl(&[
        "config",
        "view",
        "--minify",
        "-o",
        "jsonpath={.users[0].name}",
    ]);
    cluster.kubectl(&["config", "set", &format!("users.{user}.act-as"), "nobody"]);
    let text = reckon(cluster, "hold other --at oldest", false);
    assert!(text.contains(r#"User "nobody" cannot"#), "{text}");
}

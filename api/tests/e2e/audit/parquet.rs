//! `reckon export --format parquet`, and the SQL of docs/history/export.md run over it in DuckDB.

use std::fs;
use std::process::Command;

use serde_json::{Value, json};

use super::VALUES;
use crate::harness::cluster::{Cluster, reckon, run, said_by};

const DOC: &str = include_str!("../../../../docs/history/export.md");

pub fn check(cluster: &Cluster) {
    let mut terminal = Command::new("script");
    let command = r#""$RECKON" export --format parquet"#;
    terminal
        .args(["--quiet", "--return", "--command", command, "/dev/null"])
        .envs([("SHELL", "/bin/sh"), ("RECKON", reckon())])
        .env("KUBECONFIG", cluster.kubeconfig());
    let output = run(&mut terminal, "");
    let said = said_by(&output);
    assert!(
        !output.status.success() && said.contains("not written to a terminal"),
        "{said}"
    );

    let Some(duckdb) = prerequisites::program("duckdb") else {
        return;
    };
    let folder = tempfile::tempdir().unwrap();
    let export = |file: &str, flags: &[&str]| {
        let output = cluster.reckon(&[&["export", "--format", "parquet"], flags].concat());
        assert!(output.status.success(), "{}", said_by(&output));
        fs::write(folder.path().join(file), output.stdout).unwrap();
    };
    let query = |sql: &str| -> Vec<Value> {
        let sql = sql.trim().trim_end_matches(';');
        let script =
            format!("SET autoinstall_known_extensions = false; COPY (\n{sql}\n) TO 'rows.json';\n");
        let output = run(Command::new(&duckdb).current_dir(&folder), &script);
        assert!(output.status.success(), "{sql}: {}", said_by(&output));
        let rows = fs::read_to_string(folder.path().join("rows.json")).unwrap();
        let row = |line: &str| {
            let mut row: serde_json::Map<String, Value> = serde_json::from_str(line).unwrap();
            // The times differ from run to run. The first query filters by them.
            row.shift_remove("time");
            row.into_values().collect()
        };
        rows.lines().map(row).collect()
    };
    // Two files, as from two exports in turn.
    let middle = cluster.reckon_json(&["why", "deployment/web", "-n", "shop"]);
    let middle = middle["chain"][0]["revision"].as_u64().unwrap();
    export("history-1.parquet", &["--until", &middle.to_string()]);
    export("history-2.parquet", &["--since", &(middle + 1).to_string()]);

    let blocks = DOC.split("```sql\n").skip(1);
    let answers = blocks.map(|block| json!(query(block.split("```").next().unwrap())));
    assert_eq!(Vec::from_iter(answers), expected_answers());

    let changes = super::run(cluster, "export").lines().count();
    let count = "SELECT count(*), count(DISTINCT change_revision) FROM 'history-*.parquet'";
    assert_eq!(query(count), [json!([changes, changes])]);
    export("shown.parquet", &["--show-secrets"]);
    for (file, shown) in [("history-*", 0), ("shown", 3)] {
        let values = VALUES.join("|");
        let sql = format!(
            "SELECT count(*) FROM '{file}.parquet' AS t WHERE regexp_matches(t::VARCHAR, '{values}')"
        );
        assert_eq!(query(&sql), [json!([shown])], "{file}");
    }
}

/// The rows of each query in the doc, without their times.
fn expected_answers() -> [Value; 5] {
    [
        json!([
            ["bob", "ConfigMap", "prices"],
            ["carol", "ConfigMap", "kube-root-ca.crt"],
            ["carol", "Deployment", "web"],
            ["carol", "Secret", "db"],
        ]),
        json!([
            ["alice", "admin", 6, 4],
            ["admin", null, 2, 1],
            ["bob", "admin", 2, 2],
            ["carol", "admin", 1, 1],
        ]),
        json!([["alice", "shop", "web", 1, 3]]),
        json!([["web:v1", "shop", "web", "bob"]]),
        json!([
            ["admin", "created", "shop", "db", []],
            ["admin", "updated", "shop", "db", ["data.password"]],
        ]),
    ]
}

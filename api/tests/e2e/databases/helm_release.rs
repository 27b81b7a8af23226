//! One undo brings a deleted namespace back with its Helm release and the data of its volume.

use std::fs;

use serde_json::Value;

use super::*;

const EXAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../../examples/postgres");
const ROWS: &str = "select count(*), md5(string_agg(entry, '' order by id)) from log";

#[test]
#[ignore = "system"]
fn undoing_a_deleted_namespace_brings_every_row_back() {
    let [Some(_), Some(program)] = ["postgres", "helm"].map(prerequisites::program) else {
        return;
    };
    let mut cluster = start(&format!("{EXAMPLE}/build-image"));
    let chart = cluster.path("chart");
    fs::create_dir_all(chart.join("templates")).unwrap();
    fs::write(
        chart.join("Chart.yaml"),
        "{apiVersion: v2, name: postgres, version: 1.0.0}",
    )
    .unwrap();
    let manifest = fs::read_to_string(format!("{EXAMPLE}/postgres.yaml")).unwrap();
    let template = manifest.replace("periodSeconds: 2", "periodSeconds: {{ .Values.period }}");
    fs::write(chart.join("templates/postgres.yaml"), template).unwrap();
    let helm = |line: &str| {
        let mut command = Command::new(&program);
        command
            .env_clear()
            .env("HOME", cluster.path("helm-home"))
            .env("KUBECONFIG", cluster.kubeconfig())
            .current_dir(&chart)
            .args(line.split(' '))
            .arg("--namespace=db");
        let output = run(&mut command, "");
        assert!(output.status.success(), "helm {line}: {}", said_by(&output));
        output.stdout
    };
    helm("install shop . --create-namespace --set period=2 --wait --timeout 120s");
    let fill =
        "create table log as select id, random()::text as entry from generate_series(1, 1000) id";
    sql(&cluster, "postgres-0", fill);
    let rows = sql(&cluster, "postgres-0", ROWS);
    assert!(rows.starts_with("1000|"), "{rows}");

    kubectl(&cluster, "delete namespace db --timeout=90s");
    kubectl(
        &cluster,
        "wait pv --all --for=jsonpath={.status.phase}=Released",
    );
    let search = "get --raw /reckon/v1/changes?resource=namespaces&name=db&user=admin&limit=1";
    let found: Value = serde_json::from_str(&kubectl(&cluster, search)).unwrap();
    let deletion = &found["items"][0];
    assert_eq!(deletion["intent"], "Delete", "{found}");
    let undone = cluster.reckon(&["undo", &deletion["revision"].to_string(), "--yes"]);
    assert!(undone.status.success(), "{}", said_by(&undone));
    assert_eq!(sql(&cluster, "postgres-0", ROWS), rows);

    helm("upgrade shop . --set period=1 --wait --timeout 120s");
    let period =
        "get pod postgres-0 -o=jsonpath={.spec.containers[0].readinessProbe.periodSeconds}";
    assert_eq!(kubectl(&cluster, period), "1");
    let history: Vec<Value> = serde_json::from_slice(&helm("history shop -o json")).unwrap();
    let states = Vec::from_iter(history.iter().map(|release| &release["status"]));
    assert_eq!(states, ["superseded", "deployed"]);
    assert_eq!(sql(&cluster, "postgres-0", ROWS), rows);
    cluster.stop();
}

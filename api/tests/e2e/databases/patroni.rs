//! A restore across a switchover leaves Patroni's leader lock alone. Reverting it would make two primaries.

use std::collections::BTreeSet;

use super::*;

const FILES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/e2e/databases");

/// Waits until the client has this many more rows acknowledged, and returns the ids of all.
fn more_rows(cluster: &Cluster, more: usize) -> BTreeSet<String> {
    let acknowledged =
        || BTreeSet::from_iter(kubectl(cluster, "logs client").lines().map(str::to_owned));
    let wanted = acknowledged().len() + more;
    wait::until(&format!("{wanted} acknowledged rows"), 120, || {
        let ids = acknowledged();
        if ids.len() >= wanted {
            Ok(ids)
        } else {
            Err(ids.len())
        }
    })
}

fn wait_until_streaming(cluster: &Cluster, primary: &str, replica: &str) {
    let query = "select application_name from pg_stat_replication where state = 'streaming'";
    wait::until(&format!("{replica} to follow {primary}"), 120, || {
        let found = sql(cluster, primary, query);
        (found == replica).then_some(()).ok_or(found)
    });
}

#[test]
#[ignore = "long"]
fn full_a_restore_across_a_switchover_loses_no_acknowledged_row() {
    let [Some(_), Some(_)] = ["postgres", "patroni"].map(prerequisites::program) else {
        return;
    };
    let mut cluster = start(&format!("{FILES}/build-patroni-image"));
    let lock = |field: &str| {
        kubectl(
            &cluster,
            &format!("get endpoints/pg -o=jsonpath={{.metadata.annotations.{field}}}"),
        )
    };
    kubectl(&cluster, "create namespace db");
    cluster.kubectl(&["-n", "db", "apply", "-f", &format!("{FILES}/patroni.yaml")]);
    wait_until_streaming(&cluster, "pg-0", "pg-1");
    sql(&cluster, "pg-0", "create table log (id uuid)");
    more_rows(&cluster, 20);
    let create =
        "create configmap unrelated --from-literal=a=1 -o=jsonpath={.metadata.resourceVersion}";
    let revision = kubectl(&cluster, create);

    let body = r#"--post-data={"leader": "pg-0", "candidate": "pg-1"}"#;
    exec(
        &cluster,
        "pg-0",
        &["wget", "-qO-", body, "http://127.0.0.1:8008/switchover"],
    );
    wait_until_streaming(&cluster, "pg-1", "pg-0");
    more_rows(&cluster, 20);
    let acquired = lock("acquireTime");
    kubectl(&cluster, "delete configmap unrelated");
    let restored = cluster.reckon(&["restore", "-n", "db", "--at", &revision, "--yes"]);
    let said = said_by(&restored);
    println!("{said}");
    assert!(restored.status.success());
    assert_eq!(
        kubectl(&cluster, "get configmap unrelated -o=jsonpath={.data.a}"),
        "1"
    );

    // These take at least 10 s, which is five of Patroni's cycles.
    let acknowledged = more_rows(&cluster, 500);
    let leader = lock("leader");
    let stored = sql(&cluster, &leader, "select id from log");
    let lost = acknowledged.iter().filter(|id| !stored.contains(*id));
    assert_eq!(
        (leader.as_str(), lost.count()),
        ("pg-1", 0),
        "the leader, and the lost rows of {}",
        acknowledged.len()
    );
    assert_eq!(lock("acquireTime"), acquired);
    assert!(said.contains("endpoints/"), "the lock is not listed");
    wait_until_streaming(&cluster, "pg-1", "pg-0");
    cluster.stop();
}

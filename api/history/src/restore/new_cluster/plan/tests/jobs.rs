//! What Jobs and CronJobs know of their past in a new cluster.

use super::*;

/// The object in the new cluster, given its versions at the restored moment and at the backup's end. None: it was deleted by then.
fn restored(resource: &str, past: &Value, last: Option<&Value>) -> Option<Value> {
    let key = Key::new(resource, "shop", "j");
    let mut state = after(vec![object(resource, "shop", "j", past.clone())]);
    let then = all(&state);
    let later = match last {
        Some(last) => object(resource, "shop", "j", last.clone()),
        None => Command::Objects(vec![change(&key, Mutation::Remove)]),
    };
    take(&mut state, later);
    let steps =
        |state: &State| plan(&Catalog::builtin(), &then, state.view(), &context(), false).unwrap();
    for step in steps(&state) {
        take(&mut state, Command::Objects(step));
    }
    assert!(steps(&state).is_empty());
    state.view().get(&key).map(|object| object.to_value())
}

#[test]
fn finished_work_is_not_repeated() {
    let running = json!({"startTime": "2026-11-21T07:00:00Z", "active": 2, "ready": 2, "succeeded": 3, "failed": 1, "completedIndexes": "0-2"});
    let progress = json!({"succeeded": 3, "failed": 1, "completedIndexes": "0-2"});
    let finished = json!({"conditions": [{"type": "Complete", "status": "True"}], "startTime": "2026-11-21T07:00:00Z", "succeeded": 5});
    let served = |hour: u8| json!({"lastScheduleTime": format!("2026-11-21T0{hour}:00:00Z")});
    let mut busy = served(7);
    busy["active"] = json!([{"name": "j-1"}]);
    // The status at the restored moment, at the backup's end, and in the new cluster.
    let rows = [
        ("Job", &running, Some(&running), &progress),
        ("Job", &running, None, &progress),
        ("Job", &finished, Some(&finished), &finished),
        ("Job", &finished, None, &finished),
        ("Job", &running, Some(&finished), &finished),
        ("CronJob", &served(6), Some(&busy), &served(7)),
        ("CronJob", &busy, None, &served(7)),
    ];
    for (kind, past, last, expected) in rows {
        let with =
            |status| json!({"apiVersion": "batch/v1", "kind": kind, "spec": {}, "status": status});
        let resource = format!("batch/{}s", kind.to_lowercase());
        let restored = restored(&resource, &with(past), last.map(with).as_ref()).unwrap();
        assert_eq!(restored["status"], *expected, "{kind} {past} {last:?}");
    }
}

#[test]
fn only_endpoints_that_a_user_wrote_come_back() {
    for (manager, comes_back) in [("endpoint-controller", false), ("me", true)] {
        let labels = json!({"endpoints.kubernetes.io/managed-by": manager});
        let endpoints =
            json!({"apiVersion": "v1", "kind": "Endpoints", "metadata": {"labels": labels}});
        let restored = restored("endpoints", &endpoints, Some(&endpoints));
        assert_eq!(restored.is_some(), comes_back, "{manager}");
    }
}

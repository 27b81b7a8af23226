//! Each invariant accepts a history up to its last change, and rejects that one.

use super::*;
use serde_json::json;

/// (resource, name, the new version; null for a removal).
type Step = (&'static str, &'static str, Value);

const TIME: &str = "2026-01-01T00:01:00Z";

fn owned(kind: &str, mut object: Value) -> Value {
    object["metadata"]["ownerReferences"] = json!([{"kind": kind, "uid": "u", "controller": true}]);
    object
}

fn placed(node: Value, kind: &str) -> Value {
    let term = json!({"topologyKey": "host", "labelSelector": {"matchLabels": {"app": "a"}}});
    let terms = json!({"requiredDuringSchedulingIgnoredDuringExecution": [term]});
    json!({"metadata": {"labels": {"app": "a"}}, "spec": {"nodeName": node, "affinity": {kind: terms}}})
}

#[test]
fn each_invariant_rejects_its_violation() {
    let stateful = owned("StatefulSet", json!({"spec": {"nodeName": "n"}}));
    let ready = json!({"status": {"conditions": [{"type": "Ready", "status": "True"}]}});
    let node = (NODES, "n", json!({"metadata": {"labels": {"host": "n"}}}));
    let of_job = owned("Job", json!({}));
    let fired = json!({"metadata": {"annotations": {"batch.kubernetes.io/cronjob-scheduled-timestamp": TIME}}});
    let fired = owned("CronJob", fired);
    let rows: [(&str, Vec<Step>); 8] = [
        (
            "one pod per StatefulSet identity",
            vec![(PODS, "a", stateful.clone()), (PODS, "b", stateful.clone())],
        ),
        (
            "one pod per StatefulSet identity",
            vec![(PODS, "a", stateful), (PODS, "a", Value::Null)],
        ),
        (
            "quotas hold",
            vec![
                (QUOTAS, "q", json!({"status": {"hard": {"pods": "1"}}})),
                (PODS, "a", json!({})),
                (PODS, "b", json!({})),
            ],
        ),
        (
            "budgets hold",
            vec![
                (BUDGETS, "b", json!({"spec": {"minAvailable": 1}})),
                (PODS, "a", ready.clone()),
                (PODS, "b", ready),
                (PODS, "a", Value::Null),
                (PODS, "b", Value::Null),
            ],
        ),
        (
            "required affinity holds",
            vec![
                node.clone(),
                (PODS, "a", placed(json!("n"), "podAntiAffinity")),
                (PODS, "b", placed(Value::Null, "none")),
                (PODS, "b", placed(json!("n"), "none")),
            ],
        ),
        (
            "required affinity holds",
            vec![
                node,
                (PODS, "a", placed(Value::Null, "podAffinity")),
                (PODS, "a", placed(json!("n"), "podAffinity")),
            ],
        ),
        (
            "a Job stops at its completions",
            vec![
                (
                    JOBS,
                    "j",
                    json!({"metadata": {"uid": "u"}, "spec": {"completions": 1}}),
                ),
                (PODS, "a", of_job.clone()),
                (
                    PODS,
                    "a",
                    owned("Job", json!({"status": {"phase": "Succeeded"}})),
                ),
                (PODS, "a", Value::Null),
                (PODS, "b", of_job),
            ],
        ),
        (
            "a CronJob fires once",
            vec![
                (JOBS, "a", fired.clone()),
                (JOBS, "a", Value::Null),
                (JOBS, "a", fired),
            ],
        ),
    ];
    let author = Author {
        actor: &Actor::User {
            user: "user".into(),
            groups: Vec::new(),
            impersonator: None,
            client: "".into(),
            address: "".into(),
        },
        intent: &Intent::Evict { reason: "".into() },
        time: Time::parse(TIME).unwrap(),
    };
    for (invariant, steps) in rows {
        let mut workloads = Workloads::default();
        let mut expected = vec![None; steps.len() - 1];
        expected.push(Some(invariant));
        let results = steps.into_iter().map(|(resource, name, object)| {
            let key = Key::new(
                resource,
                if resource == NODES { "" } else { "default" },
                name,
            );
            let after = (!object.is_null()).then_some(object);
            let result = workloads.change(&key, 1, after, &author);
            result.err().map(|violation| violation.invariant)
        });
        assert_eq!(Vec::from_iter(results), expected);
    }
}

#[test]
fn a_job_is_checked_in_the_period_in_which_its_round_decided() {
    let now = Time::parse(TIME).unwrap();
    let author = Author {
        actor: &Actor::Server {
            name: "server-1".into(),
        },
        intent: &Intent::Create,
        time: now,
    };
    let mut workloads = Workloads::default();
    workloads.cron_once.step_back(10, -365 * 86_400_000);
    for (name, world, scheduled, is_valid) in [
        ("due-before-the-step", 9, "2027-01-01T00:01:00Z", true),
        ("twice", 9, "2027-01-01T00:01:00Z", false),
        ("never-due", 9, "2027-01-01T00:02:00Z", false),
        ("no-longer-due", 10, "2027-01-01T00:01:00Z", false),
        ("due-after-the-step", 10, TIME, true),
    ] {
        workloads.cron_once.begin_round(world);
        let job = json!({"metadata": {"annotations": {"batch.kubernetes.io/cronjob-scheduled-timestamp": scheduled}}});
        let key = Key::new(JOBS, "default", name);
        let result = workloads.change(&key, 11, Some(owned("CronJob", job)), &author);
        assert_eq!(result.is_ok(), is_valid, "{name}");
    }
}

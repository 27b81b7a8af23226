//! Rows for sidecars, restart rules, ephemeral containers, failures and resizes, in the notation of `tests`.

use serde_json::{Value, json};

use super::tests::{check, check_with, pod, ready_memory, told, web, with};
use super::*;
use crate::pods::resize::{Applied, InProgress};

const RUN: TargetState = TargetState::Run;

fn never(containers: Value) -> Value {
    json!({"restartPolicy": "Never", "containers": containers})
}

fn ruled(name: &str, action: &str, operator: &str) -> Value {
    let rule = json!({"action": action, "exitCodes": {"operator": operator, "values": [42]}});
    json!({"name": name, "restartPolicy": "Never", "restartPolicyRules": [rule]})
}

fn ids(ids: &[&str]) -> std::collections::BTreeSet<String> {
    ids.iter().map(|id| (*id).to_owned()).collect()
}

#[test]
fn restart_rules_come_before_the_policy() {
    for (operator, shown, planned, phase) in [
        ("In", "s0+ a/0@s0=x42", "start a/1@s0~10", "Running"),
        ("In", "s0+ a/0@s0=x1", "ended", "Failed"),
        ("NotIn", "s0+ a/0@s0=x42", "ended", "Failed"),
        ("NotIn", "s0+ a/0@s0=x0", "start a/1@s0~10", "Running"),
        ("In", "s0+ a/1@s0=x42~10", "again +9", "Running"),
    ] {
        let spec = never(json!([ruled("a", "Restart", operator)]));
        check(spec.clone(), shown, planned);
        let status = told(spec, RUN, &ready_memory(), shown);
        assert!(status.starts_with(phase), "{shown}: {status}");
    }
}

#[test]
fn a_containers_policy_overrides_the_pods() {
    let always = never(json!([{"name": "a", "restartPolicy": "Always"}]));
    check(always.clone(), "s0+ a/0@s0=x0", "start a/1@s0~10");
    assert_eq!(
        told(always, RUN, &ready_memory(), "s0+ a/0@s0=x0"),
        "Running False a=Completed/0"
    );
    let once = with(
        web(),
        "initContainers",
        json!([{"name": "i", "restartPolicy": "Never"}]),
    );
    check(once.clone(), "s0+ i/0@s0=x1", "ended");
    check(once, "s0- i/0@s0=x1", "ended");
}

#[test]
fn a_rule_restarts_all_containers_from_the_first_init_container() {
    let mut spec = never(json!([ruled("a", "RestartAllContainers", "NotIn"), {"name": "b"}]));
    spec["initContainers"] = json!([{"name": "i"}]);
    spec["ephemeralContainers"] = json!([{"name": "e"}]);
    let shown = |rest: &str| format!("s0+ e/0@s0=run i/0@s0=x0 a/0@s0=x1 {rest}");
    check(spec.clone(), &shown("b/0@s0=run"), "supersede i/0+a/0+b/0");
    let memory = Memory {
        superseded: ids(&["i/0", "a/0", "b/0"]),
        ..ready_memory()
    };
    for (rest, planned) in [
        ("b/0@s0=run", "stop b/0:0"),
        ("b/0@s0=x137", "start i/1@s0~0"),
        ("b/0@s0=x137 i/1@s0=run", ""),
        ("b/0@s0=x137 i/1@s0=x0", "start a/1@s0~0, start b/1@s0~0"),
    ] {
        check_with(spec.clone(), RUN, &memory, &shown(rest), planned);
    }
    assert_eq!(
        told(spec, RUN, &memory, &shown("b/0@s0=x137 i/1@s0=run")),
        "Running False i=running/1 a=RestartingAllContainers/0 b=RestartingAllContainers/0 e=running/0"
    );
}

#[test]
fn a_container_that_was_stopped_for_a_new_spec_starts_again() {
    let memory = Memory {
        replaced: ids(&["a/0"]),
        ..ready_memory()
    };
    let spec = never(json!([{"name": "a"}]));
    check_with(spec, RUN, &memory, "s0+ a/0@s0=x0", "start a/1@s0~10");
}

#[test]
fn a_sidecar_that_has_started_once_holds_nothing_up() {
    let inits = json!([{"name": "side", "restartPolicy": "Always"}, {"name": "i"}]);
    let spec = with(web(), "initContainers", inits);
    check(spec.clone(), "s0+ side/1@s0=x1~10", "again +9");
    check(
        spec,
        "s0+ side/1@s0=x1~10 i/0@s0=x0",
        "start web/0@s0~0, again +9",
    );
}

#[test]
fn the_final_phase_waits_for_the_last_container() {
    let sidecar = json!([{"name": "side", "restartPolicy": "Always"}]);
    let spec = with(never(json!([{"name": "a"}])), "initContainers", sidecar);
    let failed = Memory {
        failure: Some(Failure::deadline_exceeded()),
        ..ready_memory()
    };
    for (memory, shown, expected) in [
        (
            ready_memory(),
            "s0+ side/0@s0=run a/0@s0=x0",
            "Running False side=running/0 a=Completed/0",
        ),
        (
            ready_memory(),
            "s0+ side/0@s0=x143 a/0@s0=x0",
            "Succeeded False side=Error/0 a=Completed/0",
        ),
        (
            failed.clone(),
            "s0+ side/0@s0=run a/0@s0=run",
            "Running False side=running/0 a=running/0",
        ),
        (
            failed.clone(),
            "s0+ side/0@s0=x0 a/0@s0=x0",
            "Failed False side=Completed/0 a=Completed/0",
        ),
        (failed, "", "Failed False"),
    ] {
        assert_eq!(told(spec.clone(), RUN, &memory, shown), expected);
    }
    let deleted = TargetState::Stop {
        since: Timestamp::UNIX_EPOCH,
        grace_s: 30,
    };
    assert_eq!(
        told(web(), deleted, &ready_memory(), "s0+"),
        "Failed False web=ContainerStatusUnknown/0"
    );
}

#[test]
fn an_ephemeral_container_runs_once_and_even_before_initialization() {
    let mut spec = with(web(), "ephemeralContainers", json!([{"name": "e"}]));
    check(spec.clone(), "s0+ web/0@s0=run", "start e/0@s0~0");
    check(spec.clone(), "s0+ web/0@s0=run e/0@s0=x1", "");
    check(spec.clone(), "s0- s1+ web/1@s1=run e/0@s0=x137", "");
    assert_eq!(
        told(
            spec.clone(),
            RUN,
            &ready_memory(),
            "s0+ web/0@s0=run e/0@s0=x1"
        ),
        "Running True web=running/0 e=Error/0"
    );
    spec["initContainers"] = json!([{"name": "i"}]);
    check(spec, "s0+ i/0@s0=run", "start e/0@s0~0");
}

#[test]
fn the_resize_policy_decides_between_an_update_and_a_restart() {
    let spec = |cpu: &str, memory: &str| {
        let policy = json!([{"resourceName": "memory", "restartPolicy": "RestartContainer"}]);
        let resources = json!({"limits": {"cpu": cpu, "memory": memory}});
        json!({"containers": [{"name": "a", "resources": resources, "resizePolicy": policy}]})
    };
    let old = pod(spec("1", "1Gi"));
    let mut memory = ready_memory();
    memory.resize.in_progress = Some(InProgress::default());
    memory
        .resize
        .applied
        .insert("a/0".into(), Applied::of(&old, &old.spec.containers[0]));
    for (new, shown, planned) in [
        (spec("2", "1Gi"), "s0+ a/0@s0=run", "resize [a/0]"),
        (spec("1000m", "1024Mi"), "s0+ a/0@s0=run", "resize []"),
        (spec("2", "2Gi"), "s0+ a/0@s0=run", "stop a/0:30h"),
        (
            spec("2", "2Gi"),
            "s0+ a/0@s0=x137~300",
            "resize [], start a/1@s0~0",
        ),
    ] {
        check_with(new, RUN, &memory, shown, planned);
    }
}

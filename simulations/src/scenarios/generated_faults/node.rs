//! Two nodes, and the programs on them. A program reads its settings when it starts, and is ready while it can list pods and reach the
//! next tier. The variable `HABIT` makes it start slowly, exit once, crash late, or crash while the next tier is down. A Job's program
//! ends after a time.

use eventstore::{Key, Time, View};
use http::Method;
use serde_json::{Value, json};
use types::json::{items, text};

use super::Stage;
use super::application::object;

const SLOW_START_S: i64 = 25;
const LATE_CRASH_S: i64 = 35;
const JOB_S: i64 = 30;
/// The pause after a container's first crash. It doubles with each further one.
pub const BACK_OFF_S: i64 = 10;
/// The registry has this image only once it has been pushed.
pub const LATE_IMAGE: &str = "app:1-late";

pub async fn register(stage: &Stage) {
    for name in ["own", "shared"] {
        add(stage, name).await;
    }
}

/// Its label `pool` is its name.
pub async fn add(stage: &Stage, name: &str) {
    let status = json!({"allocatable": {"cpu": "4", "memory": "16Gi", "pods": "99"}, "conditions": [{"type": "Ready", "status": "True"}]});
    let node = object(
        "Node",
        name,
        &json!({"metadata": {"labels": {"pool": name}}, "status": status}),
    );
    stage
        .send("machine", Method::POST, "/api/v1/nodes", &node)
        .await;
}

/// False if there was nothing to report.
pub async fn report(stage: &Stage) -> bool {
    let (view, mut has_reported) = (stage.harness.replica(0).view(), false);
    for stored in view.list("pods", None) {
        let (pod, path) = (
            stored.to_value(),
            format!(
                "/api/v1/namespaces/{}/pods/{}",
                stored.key.namespace, stored.key.name
            ),
        );
        let known = &pod["status"]["containerStatuses"][0];
        let has_ended = matches!(text(&pod["status"]["phase"]), "Succeeded" | "Failed");
        if pod["spec"]["nodeName"].is_null() || (has_ended && !stored.is_terminating()) {
            continue;
        }
        if stored.is_terminating() {
            stage
                .send(
                    "machine",
                    Method::DELETE,
                    &format!("{path}?gracePeriodSeconds=0"),
                    &Value::Null,
                )
                .await;
        } else {
            let now = stage.harness.replica(0).now();
            let mut container = if known["state"]["running"].is_object() {
                go_on(&pod, known, now)
            } else if stage.backs_off {
                after_back_off(known, start(stage, &view, &pod, now).await, now)
            } else {
                start(stage, &view, &pod, now).await
            };
            let is_ready =
                run_s(&container, now).is_some_and(|run_s| is_ready(stage, &view, &pod, run_s));
            let last_crash = &container["lastState"];
            let has_crashed_again =
                stage.backs_off && last_crash.is_object() && *last_crash != known["lastState"];
            if known["ready"] == is_ready
                && known["state"] == container["state"]
                && !has_crashed_again
            {
                continue;
            }
            (container["name"], container["image"], container["ready"]) =
                ("main".into(), "app".into(), is_ready.into());
            let [a, b, ..] = *stored.uid().as_bytes();
            let status = json!({"status": {
                "phase": phase(&container), "podIP": format!("10.1.{a}.{b}"),
                "conditions": [{"type": "Ready", "status": if is_ready { "True" } else { "False" }}], "containerStatuses": [container],
            }});
            stage
                .send("machine", Method::PATCH, &format!("{path}/status"), &status)
                .await;
        }
        has_reported = true;
    }
    has_reported
}

fn phase(container: &Value) -> &'static str {
    match container["state"]["terminated"]["exitCode"].as_i64() {
        Some(0) => "Succeeded",
        Some(_) => "Failed",
        None if container["restartCount"].is_null() => "Pending",
        None => "Running",
    }
}

fn run_s(container: &Value, now: Time) -> Option<i64> {
    let started = Time::parse(container["state"]["running"]["startedAt"].as_str()?)?;
    Some(now.since_ms(started) / 1_000)
}

/// The status of a running container a moment later.
fn go_on(pod: &Value, known: &Value, now: Time) -> Value {
    let run_s = run_s(known, now).unwrap_or(0);
    let restarts = known["restartCount"].as_i64().unwrap_or(0);
    let ended = |code: u8| json!({"terminated": {"exitCode": code, "startedAt": known["state"]["running"]["startedAt"], "finishedAt": now.to_string()}});
    let restarted = json!({"restartCount": restarts + 1, "state": {"running": {"startedAt": now.to_string()}}, "lastState": ended(1)});
    match variable(&pod["spec"]["containers"][0], "HABIT") {
        "exits-once" if restarts == 0 => restarted,
        "crashes-late" if run_s >= LATE_CRASH_S => restarted,
        "completes" if run_s >= JOB_S => json!({"restartCount": 0, "state": ended(0)}),
        "fails" if run_s >= JOB_S => json!({"restartCount": 0, "state": ended(1)}),
        _ => known.clone(),
    }
}

/// A container that has crashed waits, and only then makes its next `attempt`.
fn after_back_off(known: &Value, mut attempt: Value, now: Time) -> Value {
    let has_crashed = attempt["lastState"].is_object();
    let Some(crash) = Time::parse(text(&known["lastState"]["terminated"]["finishedAt"])) else {
        if has_crashed {
            attempt["lastState"]["terminated"]["finishedAt"] = now.to_string().into();
        }
        return attempt;
    };

    let restarts = known["restartCount"].as_i64().unwrap_or(1);
    if now.since_ms(crash) / 1_000 < BACK_OFF_S << (restarts - 1) {
        return known.clone();
    }

    attempt["restartCount"] = (restarts + 1).into();
    if has_crashed {
        attempt["lastState"]["terminated"]["finishedAt"] = now.to_string().into();
    } else {
        attempt["lastState"] = known["lastState"].clone();
    }
    attempt
}

fn get(view: &View, resource: &str, name: &str) -> Value {
    view.get(&Key::new(resource, "shop", name))
        .map_or_default(|it| it.to_value())
}

fn variable<'a>(container: &'a Value, name: &str) -> &'a str {
    items(&container["env"])
        .iter()
        .find(|it| it["name"] == name)
        .map_or("", |it| text(&it["value"]))
}

/// The container's status.
async fn start(stage: &Stage, view: &View, pod: &Value, now: Time) -> Value {
    let (container, tier) = (
        &pod["spec"]["containers"][0],
        text(&pod["metadata"]["labels"]["app"]),
    );
    let waiting = |reason: &str, message: &str| json!({"state": {"waiting": {"reason": reason, "message": message}}});
    let crashed = |code: u8, reason: &str| json!({"restartCount": 1, "state": {"waiting": {"reason": "CrashLoopBackOff"}}, "lastState": {"terminated": {"exitCode": code, "reason": reason}}});
    let running = json!({"restartCount": 0, "state": {"running": {"startedAt": now.to_string()}}});
    let mut secrets = Vec::new();
    for source in items(&container["env"])
        .iter()
        .filter_map(|it| it["valueFrom"].get("secretKeyRef"))
    {
        let path = format!(
            "/api/v1/namespaces/shop/secrets?fieldSelector=metadata.name%3D{}",
            text(&source["name"])
        );
        let listed = &stage
            .send("machine", Method::GET, &path, &Value::Null)
            .await;
        secrets.push(listed["items"][0]["data"][text(&source["key"])].clone());
    }
    let config = get(view, "configmaps", tier);
    match text(&container["image"]) {
        "batch" => running,
        LATE_IMAGE if !stage.has_late_image => waiting("ErrImagePull", "not found"),
        _ if config.is_null() => waiting("ContainerCreating", "a volume is not mounted"),
        image if !image.starts_with("app:1") => waiting(
            "ErrImagePull",
            &format!("failed to pull {image:?}: not found"),
        ),
        _ if secrets.contains(&Value::Null) => {
            waiting("CreateContainerConfigError", "a variable has no value")
        }
        _ if container["resources"]["limits"]["memory"] == "32Mi" => crashed(137, "OOMKilled"),
        _ if container["command"].is_array()
            || variable(container, "STORE") != "primary"
            || config["data"]["mode"] != "safe"
            || secrets[0] != "cmlnaHQ="
            || (variable(container, "HABIT") == "needs-next"
                && !answers(view, &next_tier(container, &config))) =>
        {
            crashed(1, "Error")
        }
        _ => running,
    }
}

fn is_ready(stage: &Stage, view: &View, pod: &Value, run_s: i64) -> bool {
    let (container, tier) = (
        &pod["spec"]["containers"][0],
        text(&pod["metadata"]["labels"]["app"]),
    );
    let config = get(view, "configmaps", tier);
    let may_list = !get(view, "rbac.authorization.k8s.io/rolebindings", tier).is_null()
        && get(view, "rbac.authorization.k8s.io/roles", tier)["rules"][0]["verbs"][0] == "list";
    let next = &next_tier(container, &config);
    tier == "batch"
        || (may_list
            && stage.failing_alone != Some(tier)
            && (variable(container, "HABIT") != "starts-slowly" || run_s >= SLOW_START_S)
            && container["readinessProbe"]["httpGet"]["port"] == 8080
            && config["data"]["beta"] != "on"
            && (next.is_empty() || answers(view, next)))
}

/// Empty for the last tier.
fn next_tier(container: &Value, config: &Value) -> String {
    let address = [
        variable(container, "NEXT"),
        text(&container["args"][0]).trim_start_matches("--next="),
        text(&config["data"]["next"]),
    ]
    .concat();
    let mut parts = address.trim_start_matches("http://").split(['.', ':']);
    parts.next().unwrap().to_owned()
}

fn answers(view: &View, service: &str) -> bool {
    items(&get(view, "services", service)["spec"]["ports"])
        .iter()
        .any(|it| it["port"] == 80 && it["targetPort"] == 8080)
        && items(&get(view, "endpoints", service)["subsets"])
            .iter()
            .any(|it| it["addresses"].is_array())
        && get(view, "networking.k8s.io/networkpolicies", service)["spec"]["ingress"][0]["ports"][0]
            ["port"]
            == 8080
}

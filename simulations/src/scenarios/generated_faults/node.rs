//! Two nodes, and the programs on them. A program reads its settings when it starts, and is ready while it can list pods and reach the
//! next tier.

use eventstore::{Key, View};
use http::Method;
use serde_json::{Value, json};
use types::json::{items, text};

use super::Stage;
use super::application::object;

pub async fn register(stage: &Stage) {
    for name in ["own", "shared"] {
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
}

/// False if there was nothing to report.
pub async fn report(stage: &Stage) -> bool {
    let (view, mut has_reported) = (stage.harness.replica(0).view(), false);
    for stored in view.list("pods", None) {
        let (pod, path) = (
            stored.to_value(),
            format!("/api/v1/namespaces/shop/pods/{}", stored.key.name),
        );
        let known = &pod["status"]["containerStatuses"][0];
        if pod["spec"]["nodeName"].is_null()
            || known["restartCount"] == 1 && !stored.is_terminating()
        {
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
            let mut container = if known["state"]["running"].is_object() {
                known.clone()
            } else {
                start(stage, &view, &pod).await
            };
            let is_ready = container["state"]["running"].is_object() && is_ready(&view, &pod);
            if known["ready"] == is_ready && known["state"] == container["state"] {
                continue;
            }
            (container["name"], container["image"], container["ready"]) =
                ("main".into(), "app".into(), is_ready.into());
            let [a, b, ..] = *stored.uid().as_bytes();
            let status = json!({"status": {
                "phase": if container["restartCount"].is_null() { "Pending" } else { "Running" }, "podIP": format!("10.1.{a}.{b}"),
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

fn get(view: &View, resource: &str, name: &str) -> Value {
    view.get(&Key::new(resource, "shop", name))
        .map(|it| it.to_value())
        .unwrap_or_default()
}

fn variable<'a>(container: &'a Value, name: &str) -> &'a str {
    items(&container["env"])
        .iter()
        .find(|it| it["name"] == name)
        .map_or("", |it| text(&it["value"]))
}

/// The container's status.
async fn start(stage: &Stage, view: &View, pod: &Value) -> Value {
    let (container, tier) = (
        &pod["spec"]["containers"][0],
        text(&pod["metadata"]["labels"]["app"]),
    );
    let waiting = |reason: &str, message: &str| json!({"state": {"waiting": {"reason": reason, "message": message}}});
    let crashed = |code: u8, reason: &str| json!({"restartCount": 1, "state": {"waiting": {"reason": "CrashLoopBackOff"}}, "lastState": {"terminated": {"exitCode": code, "reason": reason}}});
    let running =
        json!({"restartCount": 0, "state": {"running": {"startedAt": view.time().to_string()}}});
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
            || secrets[0] != "cmlnaHQ=" =>
        {
            crashed(1, "Error")
        }
        _ => running,
    }
}

fn is_ready(view: &View, pod: &Value) -> bool {
    let (container, tier) = (
        &pod["spec"]["containers"][0],
        text(&pod["metadata"]["labels"]["app"]),
    );
    let config = get(view, "configmaps", tier);
    let may_list = !get(view, "rbac.authorization.k8s.io/rolebindings", tier).is_null()
        && get(view, "rbac.authorization.k8s.io/roles", tier)["rules"][0]["verbs"][0] == "list";
    let address = [
        variable(container, "NEXT"),
        text(&container["args"][0]).trim_start_matches("--next="),
        text(&config["data"]["next"]),
    ]
    .concat();
    let next = address
        .trim_start_matches("http://")
        .split(['.', ':'])
        .next()
        .unwrap();
    tier == "batch"
        || (may_list
            && container["readinessProbe"]["httpGet"]["port"] == 8080
            && config["data"]["beta"] != "on"
            && (next.is_empty() || answers(view, next)))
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

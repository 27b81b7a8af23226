//! Changes that break nothing, as manifests for a server-side apply. `number` makes each one differ.

use serde_json::{Value, json};
use types::json::text;

use super::application::{Application, in_container, named, object};
use crate::fakes::SimRng;

/// Where the kind allows, it changes the same part as a fault would.
pub fn of(live: &Value, number: u64) -> Value {
    let (kind, name) = (text(&live["kind"]), format!("extra-{number}"));
    let fields = match kind {
        "Deployment" => in_container(json!({"env": [{"name": "LOG_LEVEL", "value": name}]})),
        "ConfigMap" if number.is_multiple_of(2) => json!({"data": {"banner": name}}),
        "ConfigMap" | "Secret" => json!({"data": {name: "bW9yZQ=="}}),
        "Service" => {
            json!({"spec": {"ports": [{"name": name, "port": 9100 + number, "targetPort": live["spec"]["ports"][0]["targetPort"]}]}})
        }
        "HorizontalPodAutoscaler" => json!({"spec": {"maxReplicas": 10 + number}}),
        "ResourceQuota" => json!({"spec": {"hard": {"configmaps": (100 + number).to_string()}}}),
        _ => json!({"metadata": {"labels": {name: "yes"}}}),
    };
    object(kind, text(&live["metadata"]["name"]), &fields)
}

pub fn any(rng: &SimRng, application: &Application, number: u64, may_start_pods: bool) -> Value {
    let is_spared = |it: &Value| {
        let is_same = |spared: &Value| {
            it["kind"] == spared["kind"] && it["metadata"]["name"] == spared["metadata"]["name"]
        };
        application.spared.iter().any(is_same)
    };
    loop {
        let tier = *rng.pick(&application.tiers).unwrap();
        let deployment = |fields| object("Deployment", tier, &fields);
        let change = match rng.below(if may_start_pods { 9 } else { 5 }) {
            0 => object(
                "ConfigMap",
                &format!("dashboard-{number}"),
                &json!({"data": {"rows": "3"}}),
            ),
            1 => of(&named("ConfigMap", tier), number),
            2 => deployment(json!({"spec": {"revisionHistoryLimit": number}})),
            3 | 4 => match rng.pick(&application.objects).unwrap() {
                drawn if drawn["kind"] == "Deployment" => continue,
                drawn => of(drawn, number),
            },
            5 => of(&named("Deployment", tier), number),
            6 => deployment(in_container(json!({"image": format!("app:1.{number}")}))),
            7 => deployment(in_container(
                json!({"readinessProbe": {"timeoutSeconds": 1 + number}}),
            )),
            _ => deployment(json!({"spec": {"replicas": 2 + number % 2}})),
        };
        if !is_spared(&change) {
            return change;
        }
    }
}

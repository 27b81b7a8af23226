//! The commands for dynamic resource allocation. They write as a user does, and YAML is merged into the new object's spec.
//!
//! | command | does |
//! |---|---|
//! | `devices class NAME [YAML]` | a DeviceClass |
//! | `devices slice NODE YAML` | a ResourceSlice of the driver `d.test`, with the node's name for itself and its pool |
//! | `devices claim NAME [YAML]`, `devices template NAME [YAML]` | for one device of the class `gpu`; YAML is merged into `devices` |
//! | `devices pod NAME CLAIM [YAML]` | a pod with this claim, or with a template as `+NAME` |
//! | `devices ask NAME YAML` | a claim, and a pod of the same name |
//! | `devices gpus NODE COUNT` | a pool of GPUs with seven partitions each: the whole, two halves and four quarters |
//! | `devices want NAME RESOURCE` | a pod that requests one of an extended resource |
//! | `devices report CLAIM CONDITION …` | the driver reports these conditions for the devices of the claims whose names start so |
//! | `devices show` | each claim's devices and pods, and then the pods |

use std::fmt::Write;

use eventstore::Key;
use serde_json::{Value, json};
use types::json::{entries, items, text};
use types::quota::RESOURCE_CLAIMS;
use types::write::Operation;

use super::commands::refused;
use crate::testbed::{Bed, merge, pod};

fn merged(mut value: Value, yaml: &[&str]) -> Value {
    if !yaml.is_empty() {
        merge(
            &mut value,
            &encoding::yaml::parse(yaml.join(" ").as_bytes()).unwrap().0,
        );
    }
    value
}

pub fn run(bed: &mut Bed, words: &[&str], out: &mut String) {
    let [verb, name, ref rest @ ..] = *words else {
        return show(bed, out);
    };
    let wanted = || json!({"devices": merged(json!({"requests": [{"name": "r", "exactly": {"deviceClassName": "gpu"}}]}), rest)});
    let object = |kind: &str, namespace: &str, spec: Value| json!({"apiVersion": "resource.k8s.io/v1", "kind": kind, "metadata": {"name": name, "namespace": namespace}, "spec": spec});
    let object = match verb {
        "gpus" => return publish_gpus(bed, name, rest[0].parse().unwrap(), out),
        "report" => return report(bed, name, rest, out),
        "want" => {
            let (mut pod, one) = (pod(name, &json!({}), "10m"), json!({rest[0]: "1"}));
            pod["spec"]["containers"][0]["resources"] = json!({"requests": one, "limits": one});
            pod
        }
        "class" => object("DeviceClass", "", merged(json!({}), rest)),
        "slice" => object(
            "ResourceSlice",
            "",
            merged(
                json!({"driver": "d.test", "nodeName": name, "pool": {"name": name, "resourceSliceCount": 1}}),
                rest,
            ),
        ),
        "claim" | "ask" => object("ResourceClaim", "default", wanted()),
        "template" => object(
            "ResourceClaimTemplate",
            "default",
            json!({"spec": wanted()}),
        ),
        "pod" => {
            let (mut pod, field) = (
                pod(name, &json!({}), "10m"),
                if rest[0].starts_with('+') {
                    "resourceClaimTemplateName"
                } else {
                    "resourceClaimName"
                },
            );
            pod["spec"]["resourceClaims"] =
                json!([{"name": "gpu", field: rest[0].trim_start_matches('+')}]);
            pod["spec"] = merged(pod["spec"].take(), &rest[1..]);
            pod
        }
        _ => panic!("no such command: devices {words:?}"),
    };
    refused(bed.create(object).map(drop), out);
    if verb == "ask" {
        run(bed, &["pod", name, name], out);
    }
}

fn publish_gpus(bed: &mut Bed, node: &str, count: usize, out: &mut String) {
    let counters = |first: usize, quarters: usize| {
        let mut counters = json!({"memory": {"value": format!("{}Gi", 20 * quarters)}});
        for quarter in first..first + quarters {
            counters[format!("q{quarter}")] = json!({"value": "1"});
        }
        counters
    };
    let (mut sets, mut devices) = (Vec::new(), Vec::new());
    for gpu in (0..count).map(|it| format!("gpu{it}")) {
        sets.push(json!({"name": gpu, "counters": counters(0, 4)}));
        for (first, quarters) in [(0, 4), (0, 2), (2, 2), (0, 1), (1, 1), (2, 1), (3, 1)] {
            devices.push(json!({
                "name": format!("{gpu}-{quarters}at{first}"),
                "attributes": {"quarters": {"int": quarters}},
                "consumesCounters": [{"counterSet": gpu, "counters": counters(first, quarters)}],
            }));
        }
    }

    let pool = json!({"name": node, "resourceSliceCount": 2});
    for (field, content) in [("sharedCounters", sets), ("devices", devices)] {
        let spec = json!({"nodeName": node, "pool": pool, field: content}).to_string();
        let name = format!("{node}-{}", field.to_lowercase());
        run(bed, &["slice", &name, &spec], out);
    }
}

fn report(bed: &mut Bed, prefix: &str, conditions: &[&str], out: &mut String) {
    let conditions = Vec::from_iter(conditions.iter().map(|it| {
        json!({"type": it, "status": "True", "reason": "Reported", "lastTransitionTime": "2026-11-21T08:00:00Z"})
    }));
    for mut claim in bed.list(RESOURCE_CLAIMS) {
        let key = Key::new(RESOURCE_CLAIMS, "default", text(&claim["metadata"]["name"]));
        if key.name.starts_with(prefix) {
            let results = items(&claim["status"]["allocation"]["devices"]["results"]).iter();
            let reports = Value::from_iter(results.map(|it| {
                json!({"driver": it["driver"], "pool": it["pool"], "device": it["device"], "conditions": conditions})
            }));
            claim["status"]["devices"] = reports;
            refused(bed.write(&key, Operation::Status(claim)), out);
        }
    }
}

fn show(bed: &mut Bed, out: &mut String) {
    for claim in bed.list(RESOURCE_CLAIMS) {
        let devices = items(&claim["status"]["allocation"]["devices"]["results"])
            .iter()
            .map(|it| {
                let [request, pool, device] =
                    ["request", "pool", "device"].map(|key| text(&it[key]));
                let mut shown = format!(" {request}={pool}/{device}");
                for (name, amount) in entries(&it["consumedCapacity"]) {
                    write!(shown, "({name}={})", text(amount)).unwrap();
                }
                shown
            });
        let pods = items(&claim["status"]["reservedFor"])
            .iter()
            .map(|it| format!(" for {}", text(&it["name"])));
        writeln!(
            out,
            "claim {}:{}",
            text(&claim["metadata"]["name"]),
            String::from_iter(devices.chain(pods))
        )
        .unwrap();
    }
    super::scheduling::run(bed, &["pods"], out);
}

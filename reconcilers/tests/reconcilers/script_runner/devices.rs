//! The commands for dynamic resource allocation. They write as a user does, and YAML is merged into the new object's spec.
//!
//! | command | does |
//! |---|---|
//! | `devices class NAME [YAML]` | a DeviceClass |
//! | `devices slice NODE YAML` | a ResourceSlice of the driver `d.test`, with the node's name for itself and its pool |
//! | `devices claim NAME [YAML]`, `devices template NAME [YAML]` | for one device of the class `gpu`; YAML is merged into `devices` |
//! | `devices pod NAME CLAIM [YAML]` | a pod with this claim, or with a template as `+NAME` |
//! | `devices ask NAME YAML` | a claim, and a pod of the same name |
//! | `devices show` | each claim's devices and pods, and then the pods |

use std::fmt::Write;

use serde_json::{Value, json};
use types::json::{items, text};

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

fn show(bed: &mut Bed, out: &mut String) {
    for claim in bed.list(types::quota::RESOURCE_CLAIMS) {
        let devices = items(&claim["status"]["allocation"]["devices"]["results"])
            .iter()
            .map(|it| {
                format!(
                    " {}={}/{}",
                    text(&it["request"]),
                    text(&it["pool"]),
                    text(&it["device"])
                )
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

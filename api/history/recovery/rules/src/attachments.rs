//! Keeps the VolumeAttachments of pods that still run at the end of the backup. Without them, a mounted disk would be attached to a
//! second node, and never detached from the first.

use super::{ATTACHMENTS, PODS, Plan, contains, is_running};
use eventstore::{Key, View};
use restore_rules::volumes::{VOLUMES, claim_of};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use types::error::StatusError;
use types::json::{items, take_from, text};

const WHAT: &str = "volume attachment";

pub(super) fn keep(plan: &mut Plan) -> Result<(), StatusError> {
    let end = plan.end;
    let (mut in_use, mut nodes) = (BTreeSet::new(), BTreeSet::new());
    for last in end.list(ATTACHMENTS, None) {
        let attachment = last.to_value();
        let node = text(&attachment["spec"]["nodeName"]);
        nodes.insert(Key::node_object(node));
        if !plan.has(last) && is_in_use(end, volume_name(&attachment), node) {
            plan.put(last);
            plan.not_rolled_back(&last.key, WHAT);
            in_use.insert(volume_name(&attachment).to_owned());
        }
    }
    // The controller detaches a volume as soon as its Node does not list it.
    for node in nodes.iter().filter_map(|key| end.get(key)) {
        let last = node.to_value();
        if !last["status"]["volumesInUse"].is_null()
            && plan.edit(&node.key, |node| {
                take_from(&last["status"], &mut node["status"], "volumesInUse")
            })?
        {
            plan.not_rolled_back(&node.key, WHAT);
        }
    }
    for past in plan.changed(ATTACHMENTS) {
        let (key, attachment) = (&past.key, past.to_value());
        if end.get(key).is_some_and(|last| !last.is_terminating()) {
            continue;
        }
        if in_use.contains(volume_name(&attachment)) {
            plan.objects.remove(key);
            plan.not_rolled_back(key, WHAT);
        } else if attachment["status"]["attached"] == true {
            // It was detached since, so its driver must attach it again.
            plan.edit(key, |attachment| {
                attachment["status"] = json!({"attached": false})
            })?;
            plan.not_rolled_back(key, WHAT);
        }
    }
    Ok(())
}

fn volume_name(attachment: &Value) -> &str {
    text(&attachment["spec"]["source"]["persistentVolumeName"])
}

/// Whether a running pod on the node has the volume's claim.
fn is_in_use(view: &View, volume: &str, node: &str) -> bool {
    let volume = view.get(&Key::new(VOLUMES, "", volume));
    let Some(claim) = volume.and_then(|volume| claim_of(&volume.to_value())) else {
        return false;
    };
    let on_node = format!(r#""nodeName":"{node}""#);
    let pods = view.list(PODS, Some(claim.namespace.as_str()));
    pods.filter(|pod| contains(pod, &on_node)).any(|pod| {
        let (name, pod) = (&pod.key.name, pod.to_value());
        let has_claim = |volume: &Value| match volume.get("ephemeral") {
            Some(_) => claim.name == format!("{name}-{}", text(&volume["name"])),
            None => claim.name == text(&volume["persistentVolumeClaim"]["claimName"]),
        };
        is_running(&pod) && items(&pod["spec"]["volumes"]).iter().any(has_claim)
    })
}

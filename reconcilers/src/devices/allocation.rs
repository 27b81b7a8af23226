//! Writes the devices that were picked for one claim as its `status.allocation`.

use serde_json::{Value, json};
use types::json::{ensure_list, items, text};

use super::claim::Wanted;
use super::inventory::{Device, Inventory};
use super::search::{Pick, refers_to};

pub fn of(inventory: &Inventory, wanted: &Wanted, picks: &[Pick], node: &str) -> Value {
    let (mut allocation, devices) = (
        json!({"devices": {}}),
        Vec::from_iter(picks.iter().map(|it| &inventory.devices[it.device])),
    );
    for (Pick { choice, .. }, device) in picks.iter().zip(&devices) {
        let mut result = json!({"request": choice.name, "driver": device.driver, "pool": device.pool, "device": device.json["name"]});
        if choice.asked.admin_access {
            result["adminAccess"] = true.into();
        }
        if !choice.asked.tolerations.is_empty() {
            result["tolerations"] = json!(choice.asked.tolerations);
        }
        ensure_list(&mut allocation["devices"]["results"]).push(result);
    }
    for entry in configuration(wanted, picks) {
        ensure_list(&mut allocation["devices"]["config"]).push(entry);
    }
    if let Some(term) = node_term(&devices, node) {
        allocation["nodeSelector"] = json!({"nodeSelectorTerms": [term]});
    }
    allocation
}

/// Each class's comes once, and the claim's last, because a driver lets later entries win.
fn configuration(wanted: &Wanted, picks: &[Pick]) -> Vec<Value> {
    let (mut choices, mut entries) = (Vec::from_iter(picks.iter().map(|it| it.choice)), Vec::new());
    choices.dedup_by_key(|it| it.name.clone());
    choices.sort_by_key(|it| &it.asked.device_class_name);
    for same in
        choices.chunk_by(|one, next| one.asked.device_class_name == next.asked.device_class_name)
    {
        let requests = Vec::from_iter(same.iter().map(|it| &it.name));
        entries.extend(same[0].class_config.iter().map(
            |it| json!({"source": "FromClass", "requests": requests, "opaque": it["opaque"]}),
        ));
    }
    for mut entry in wanted.config.iter().cloned() {
        let names = items(&entry["requests"]);
        if names.is_empty()
            || names
                .iter()
                .any(|name| choices.iter().any(|it| refers_to(text(name), &it.name)))
        {
            entry["source"] = "FromClaim".into();
            entries.push(entry);
        }
    }
    entries
}

/// None if all nodes reach all devices. A slice's selector has one term.
fn node_term(devices: &[&Device], node: &str) -> Option<Value> {
    if devices
        .iter()
        .any(|it| it.node.is_some() || it.json["bindsToNode"] == true)
    {
        return Some(
            json!({"matchFields": [{"key": "metadata.name", "operator": "In", "values": [node]}]}),
        );
    }
    let mut term = Value::Null;
    for list in ["matchExpressions", "matchFields"] {
        for requirement in devices
            .iter()
            .flat_map(|it| items(&it.node_selector["nodeSelectorTerms"][0][list]))
        {
            let known = ensure_list(&mut term[list]);
            if !known.contains(requirement) {
                known.push(requirement.clone());
            }
        }
    }
    Some(term).filter(|it| !it.is_null())
}

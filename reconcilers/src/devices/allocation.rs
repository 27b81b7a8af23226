//! Writes the devices that were picked for one claim as its `status.allocation`.

use eventstore::{Digest, Time};
use serde_json::{Value, json};
use types::json::{ensure_list, items, take_from, text};

use super::choice::refers_to;
use super::claim::Wanted;
use super::device::Device;
use super::inventory::{Holding, Inventory};
use super::search::Pick;
use crate::world::CachedObject;

/// The field from which the wait for binding conditions counts. Only an allocation that has such conditions gets it.
pub const TIMESTAMP: &str = "allocationTimestamp";

/// What an allocation records besides its devices.
pub struct Occasion<'a> {
    pub node: &'a str,
    /// The claim, or the pod of a claim that does not exist yet. The ids of shares derive from its uid and revision, so a replay gives
    /// the same ids, and the claim's next allocation has other ones.
    pub source: &'a CachedObject,
    pub now: Time,
}

pub fn of(inventory: &Inventory, wanted: &Wanted, picks: &[Pick], occasion: &Occasion) -> Value {
    let mut allocation = json!({"devices": {}});
    let devices = Vec::from_iter(picks.iter().map(|it| &inventory.devices[it.device]));
    for (position, (pick, device)) in picks.iter().zip(&devices).enumerate() {
        let mut result = result(pick, device);
        if device.gives_share(&pick.choice.asked) {
            result["shareID"] = share_id(occasion.source, position).into();
        }
        ensure_list(&mut allocation["devices"]["results"]).push(result);
    }

    for entry in configuration(wanted, picks) {
        ensure_list(&mut allocation["devices"]["config"]).push(entry);
    }
    if let Some(term) = node_term(&devices, occasion.node) {
        allocation["nodeSelector"] = json!({"nodeSelectorTerms": [term]});
    }
    if devices.iter().any(|it| it.has_binding_conditions()) {
        allocation[TIMESTAMP] = occasion.now.to_string().into();
    }
    allocation
}

/// What the picks keep from other claims.
pub fn holdings(inventory: &Inventory, picks: &[Pick]) -> Vec<Holding> {
    let held = picks.iter().filter(|it| !it.choice.asked.admin_access);
    held.map(|pick| {
        let device = &inventory.devices[pick.device];
        let draws = || device.share_draws(&pick.choice.asked).collect();
        Holding {
            device: pick.device,
            share: device.is_shared().then(draws),
        }
    })
    .collect()
}

fn result(Pick { choice, .. }: &Pick, device: &Device) -> Value {
    let mut result = json!({"request": choice.name, "driver": device.driver, "pool": device.pool, "device": device.json["name"]});
    if choice.asked.admin_access {
        result["adminAccess"] = true.into();
    }
    if !choice.asked.tolerations.is_empty() {
        result["tolerations"] = json!(choice.asked.tolerations);
    }
    if device.has_binding_conditions() {
        for field in ["bindingConditions", "bindingFailureConditions"] {
            take_from(&device.json, &mut result, field);
        }
    }
    for (name, amount) in device.share(&choice.asked) {
        result["consumedCapacity"][name.as_str()] = amount.to_string().into();
    }
    result
}

fn share_id(source: &CachedObject, position: usize) -> String {
    let digest = Digest::of(&[
        source.object.uid().as_bytes(),
        &source.object.revision().to_le_bytes(),
        &(position as u64).to_le_bytes(),
    ]);
    let bytes = std::array::from_fn(|index| digest.0[index]);
    let id = uuid::Builder::from_random_bytes(bytes).into_uuid();
    id.to_string()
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

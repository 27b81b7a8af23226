//! The status of a ResourceClaim: its allocation, its consumers, and what drivers report about its devices.

use super::spec::{RequestNames, validate_tolerations};
use crate::kind::Context;
use crate::resources::checks::Findings;
use crate::resources::conditions;
use crate::resources::core::node_labels;
use crate::resources::formats::indexed;
use crate::resources::networking::addresses;
use crate::resources::resource::fields::{self, bounded, bounded_set};
use crate::resources::status::keep_all_but_status_and_managers;
use serde_json::Value;
use std::collections::BTreeSet;
use types::error::FieldError;
use types::json::{ensure_map, items, text};
use types::names;

const CONSUMERS_MAX: usize = 256;
const RESULTS_MAX: usize = 32;
const CONDITIONS_MAX: usize = 8;
const ADDRESSES_MAX: usize = 16;
const INTERFACE_NAME_MAX: usize = 256;
const HARDWARE_ADDRESS_MAX: usize = 128;

/// `driver/pool/device`, and the share if the device has several.
fn device_id(device: &Value) -> String {
    let parts = ["driver", "pool", "device", "shareID"].into_iter();
    parts
        .filter_map(|key| device[key].as_str())
        .collect::<Vec<_>>()
        .join("/")
}

fn allocated(claim: &Value) -> BTreeSet<String> {
    items(&claim["status"]["allocation"]["devices"]["results"])
        .iter()
        .map(device_id)
        .collect()
}

/// The status of a device goes with its allocation.
pub(super) fn prepare(old: &Value, new: &mut Value, _: &Context) {
    keep_all_but_status_and_managers(old, new);
    let released = &allocated(old) - &allocated(new);
    let status = ensure_map(&mut new["status"]);
    if let Some(Value::Array(devices)) = status.get_mut("devices") {
        devices.retain(|device| !released.contains(&device_id(device)));
        if devices.is_empty() {
            status.shift_remove("devices");
        }
    }
}

pub(super) fn validate(old: &Value, claim: &Value) -> Vec<FieldError> {
    let (old, status, mut found) = (&old["status"], &claim["status"], Findings::new());
    let mut has_new_consumer = false;
    for (at, consumer) in bounded_set(
        status,
        "status",
        "reservedFor",
        "uid",
        CONSUMERS_MAX,
        &mut found,
    ) {
        found.requires_fields(&at, consumer, &["resource", "name", "uid"]);
        has_new_consumer |= !items(&old["reservedFor"]).contains(consumer);
    }
    let allocation = &status["allocation"];
    if allocation.is_null() && !items(&status["reservedFor"]).is_empty() {
        found.forbidden(
            "status.reservedFor",
            "may not be specified when `allocated` is not set",
        );
    } else if has_new_consumer && !claim["metadata"]["deletionTimestamp"].is_null() {
        found.forbidden("status.reservedFor", "new entries may not be added while `deallocationRequested` or `deletionTimestamp` are set");
    }
    let (allocated, mut seen) = (allocated(claim), BTreeSet::new());
    for (at, device) in indexed(&status["devices"], "status.devices") {
        let id = device_id(device);
        if !allocated.contains(&id) {
            found.invalid(at, id, "must be an allocated device in the claim");
        } else if !seen.insert(id.clone()) {
            found.duplicate(at, id);
        } else {
            validate_device_status(device, &at, &mut found);
        }
    }
    match (old["allocation"].is_null(), allocation.is_null()) {
        (_, true) => {}
        (true, false) => {
            validate_allocation(allocation, &RequestNames::of(&claim["spec"]), &mut found)
        }
        (false, false) if old["allocation"] != *allocation => {
            let why = "field cannot be modified once set";
            found.invalid("status.allocation", Value::Null, why);
        }
        (false, false) => {}
    }
    found.0
}

fn validate_allocation(allocation: &Value, requests: &RequestNames, found: &mut Findings) {
    let (devices, path) = (&allocation["devices"], "status.allocation.devices");
    for (at, result) in bounded(devices, path, "results", RESULTS_MAX, found) {
        requests.check(&result["request"], format!("{at}.request"), found);
        found.driver_name(format!("{at}.driver"), &result["driver"]);
        fields::pool_name(&result["pool"], format!("{at}.pool"), found);
        found.has_format(format!("{at}.device"), &result["device"], names::label);
        fields::binding_conditions(result, &at, found);
        found.format_if_set(format!("{at}.shareID"), &result["shareID"], normalized_uid);
        validate_tolerations(result, &at, found);
        let consumed = format!("{at}.consumedCapacity");
        fields::capacities(&result["consumedCapacity"], &consumed, found);
    }
    // The class and the claim may each contribute their maximum.
    for (at, config) in bounded(devices, path, "config", 2 * fields::CONFIGS_MAX, found) {
        found.one_of(
            format!("{at}.source"),
            &config["source"],
            &["FromClaim", "FromClass"],
        );
        requests.check_list(config, &at, found);
        fields::configuration(config, &at, found);
    }
    if !allocation["nodeSelector"].is_null() {
        node_labels::validate_selector(
            &allocation["nodeSelector"],
            "status.allocation.nodeSelector",
            found,
        );
    }
}

fn normalized_uid(uid: &str) -> Vec<String> {
    let is_lower_hex = uid
        .bytes()
        .all(|byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f' | b'-'));
    if is_lower_hex && uid.split('-').map(str::len).eq([8, 4, 4, 4, 12]) {
        return Vec::new();
    }
    vec!["uid must be in RFC 4122 normalized form, `xxxxxxxx-xxxx-xxxx-xxxx-xxxxxxxxxxxx` with lowercase hexadecimal characters".to_owned()]
}

fn validate_device_status(device: &Value, path: &str, found: &mut Findings) {
    if bounded(device, path, "conditions", CONDITIONS_MAX, found)
        .next()
        .is_some()
    {
        conditions::validate(&device["conditions"], &format!("{path}.conditions"), found);
    }
    if !device["data"].is_null() {
        fields::opaque_data(&device["data"], format!("{path}.data"), found);
    }
    let (network, at) = (&device["networkData"], format!("{path}.networkData"));
    found.at_most_bytes(
        format!("{at}.interfaceName"),
        &network["interfaceName"],
        INTERFACE_NAME_MAX,
    );
    found.at_most_bytes(
        format!("{at}.hardwareAddress"),
        &network["hardwareAddress"],
        HARDWARE_ADDRESS_MAX,
    );
    for (at, address) in bounded_set(network, &at, "ips", "", ADDRESSES_MAX, found) {
        found.all(
            &at,
            text(address),
            addresses::interface_address(text(address)),
        );
    }
}

//! Decodes and validates what an agent reports, with the schema and the rules that the API applies to a client.
//!
//! A pod's address is not compared with its node's pod CIDR: an external CNI plugin has address ranges of its own.

use super::ReportError;
use apiserver::request::limits::BODY_BYTES_MAX;
use encoding::json;
use kinds::kind::KindRow;
use kinds::resources::core::{node, pod};
use schema::{SchemaSet, decode};
use serde_json::{Map, Value};
use types::error::FieldError;
use types::names;

const PHASES: [&str; 5] = ["Failed", "Pending", "Running", "Succeeded", "Unknown"];

/// A JSON object, within the limits of a request body.
pub(super) fn parse(what: &str, text: &[u8]) -> Result<Value, ReportError> {
    let invalid = |why: String| ReportError::Invalid(format!("{what}: {why}"));
    if text.len() > BODY_BYTES_MAX {
        return Err(invalid(format!("larger than {BODY_BYTES_MAX} bytes")));
    }
    let value = json::parse(text).map_err(invalid)?.value;
    eventstore::json::check(&value).map_err(|fault| invalid(fault.to_string()))?;
    match value {
        Value::Object(_) => Ok(value),
        _ => Err(invalid("not a JSON object".to_owned())),
    }
}

pub(super) fn node_status(status: Value) -> Result<Value, ReportError> {
    let mut node = decoded(&node::KIND, "status", status)?;
    refuse((node::KIND.hooks.validate)(&node))?;
    Ok(node["status"].take())
}

/// The part of a new Node's spec that is the agent's to say.
pub(super) fn node_spec(said: &Value) -> Result<Value, ReportError> {
    let fields = ["podCIDR", "podCIDRs", "providerID", "taints"].into_iter();
    let spec = fields.filter_map(|field| Some((field, said.get(field)?.clone())));
    let mut node = decoded(&node::KIND, "spec", spec.collect())?;
    (node::KIND.hooks.default)(&mut node);
    refuse((node::KIND.hooks.validate)(&node))?;
    Ok(node["spec"].take())
}

pub(super) fn pod_status(text: &[u8]) -> Result<Value, ReportError> {
    let status = decoded(&pod::KIND, "status", parse("PodStatus", text)?)?["status"].take();
    let mut errors = Vec::new();
    if let Some(phase) = status["phase"].as_str()
        && !PHASES.contains(&phase)
    {
        errors.push(FieldError::not_supported("status.phase", phase, &PHASES));
    }
    let host_ips = status["hostIPs"].as_array().into_iter().flatten();
    let addresses = [
        ("status.podIP", &status["podIP"]),
        ("status.hostIP", &status["hostIP"]),
    ];
    let host_ips = host_ips.map(|host| ("status.hostIPs", &host["ip"]));
    for (path, address) in addresses.into_iter().chain(host_ips) {
        let faults = address.as_str().map(names::ip).into_iter().flatten();
        errors.extend(faults.map(|fault| FieldError::invalid(path, address.clone(), fault)));
    }
    refuse(errors)?;
    Ok(status)
}

/// An object of this kind with one field, in canonical form. Unknown fields are dropped, so the schema bounds its depth.
fn decoded(kind: &KindRow, field: &str, value: Value) -> Result<Value, ReportError> {
    let object = Map::from_iter([(field.to_owned(), value)]);
    let schema = SchemaSet::builtin()
        .get(kind.schema)
        .expect("a built-in row names a built-in schema");
    let converted = decode::convert(schema, object.into());
    Ok(converted.map_err(ReportError::Invalid)?.value)
}

fn refuse(errors: Vec<FieldError>) -> Result<(), ReportError> {
    match errors.first() {
        Some(error) => Err(ReportError::Invalid(error.to_string())),
        None => Ok(()),
    }
}

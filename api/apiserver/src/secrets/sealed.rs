//! The stored form of an encrypted Secret.
//!
//! `data` and the annotations move into the top-level field `sealed`, as `1:GENERATION:EPOCH:BASE64`. The ciphertext is bound to the
//! Secret's namespace and name. What controllers and selectors read stays in clear.

use super::keyring::Keyring;
use super::{OpenFailure, SEALED, SECRETS, cipher};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use eventstore::{Key, Object};
use seams::Entropy;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

const FORMAT: &str = "1";
/// They name the account of a token Secret, and stay in clear beside their sealed copy.
const CLEAR_ANNOTATIONS: [&str; 2] = [
    "kubernetes.io/service-account.name",
    "kubernetes.io/service-account.uid",
];

#[derive(Serialize, Deserialize)]
struct Contents {
    data: Option<Value>,
    annotations: Map<String, Value>,
}

struct Parts<'a> {
    generation: u64,
    epoch: u32,
    ciphertext: &'a str,
}

fn parse(sealed: &Value) -> Option<Parts<'_>> {
    let mut parts = sealed.as_str()?.splitn(4, ':');
    parts.next().filter(|format| *format == FORMAT)?;
    Some(Parts {
        generation: u64::from_str_radix(parts.next()?, 16).ok()?,
        epoch: parts.next()?.parse().ok()?,
        ciphertext: parts.next()?,
    })
}

/// The object as JSON, if it is a sealed Secret. Most other Secrets are not parsed.
pub(super) fn stored_form(object: &Object) -> Option<Value> {
    let has_field = |json: &str| json.contains(r#","sealed":""#);
    if object.key.resource != SECRETS || !str::from_utf8(&object.bytes).is_ok_and(has_field) {
        return None;
    }
    Some(object.to_value()).filter(|secret| secret.get(SEALED).is_some())
}

pub fn is_sealed(object: &Object) -> bool {
    stored_form(object).is_some()
}

/// The generation under which a Secret is sealed.
pub fn generation_of(object: &Object) -> Option<u64> {
    Some(parse(&stored_form(object)?[SEALED])?.generation)
}

pub(super) fn seal(
    keyring: &Keyring,
    (generation, epoch): (u64, u32),
    key: &Key,
    secret: &mut Value,
    entropy: &dyn Entropy,
) -> Result<(), OpenFailure> {
    let data_key = keyring.data_key(generation, key, epoch)?;
    let mut annotations = Map::new();
    if let Some(Value::Object(clear)) = secret.pointer_mut("/metadata/annotations") {
        annotations = clear.clone();
        clear.retain(|name, _| CLEAR_ANNOTATIONS.contains(&name.as_str()));
    }
    let fields = secret.as_object_mut().ok_or(OpenFailure::Damaged)?;
    // Defaulting has merged it into `data`, unless a restore or a webhook has brought it back.
    fields.shift_remove("stringData");
    let data = fields.shift_remove("data");
    let contents = serde_json::to_vec(&Contents { data, annotations });
    let contents = contents.map_err(|_| OpenFailure::Damaged)?;
    let encrypted = cipher::encrypt(&data_key, &key.to_bytes(), contents, entropy);
    let encrypted = STANDARD.encode(encrypted);
    let sealed = format!("{FORMAT}:{generation:016x}:{epoch}:{encrypted}");
    fields.insert(SEALED.to_owned(), sealed.into());
    Ok(())
}

/// Annotations that a controller has added to the stored form win over the sealed ones. After an error `secret` is unchanged.
pub(super) fn open(
    keyring: Option<&Keyring>,
    key: &Key,
    secret: &mut Value,
) -> Result<(), OpenFailure> {
    let Some(sealed) = secret.get(SEALED) else {
        return Ok(());
    };
    let parts = parse(sealed).ok_or(OpenFailure::Damaged)?;
    let keyring = keyring.ok_or(OpenFailure::Unavailable)?;
    let data_key = keyring.data_key(parts.generation, key, parts.epoch)?;
    let contents = STANDARD.decode(parts.ciphertext).ok();
    let contents = contents.and_then(|bytes| cipher::decrypt(&data_key, &key.to_bytes(), &bytes));
    let contents = contents.and_then(|json| serde_json::from_slice(&json).ok());
    let Contents {
        data,
        mut annotations,
    } = contents.ok_or(OpenFailure::Damaged)?;
    let fields = secret.as_object_mut().ok_or(OpenFailure::Damaged)?;
    fields.shift_remove(SEALED);
    if let Some(data) = data {
        insert_before(fields, &["type"], "data", data);
    }
    if let Some(Value::Object(metadata)) = fields.get_mut("metadata") {
        if let Some(Value::Object(clear)) = metadata.shift_remove("annotations") {
            annotations.extend(clear);
        }
        if !annotations.is_empty() {
            let later = ["ownerReferences", "finalizers", "managedFields"];
            insert_before(metadata, &later, "annotations", annotations.into());
        }
    }
    Ok(())
}

/// Keeps Kubernetes' order of fields.
fn insert_before(fields: &mut Map<String, Value>, later: &[&str], name: &str, value: Value) {
    fields.shift_remove(name);
    let index = fields.keys().position(|key| later.contains(&key.as_str()));
    fields.shift_insert(index.unwrap_or(fields.len()), name.to_owned(), value);
}

//! The stored form of an encrypted Secret.
//!
//! `data` and the annotations move into the top-level field `sealed`, as `1:GENERATION:EPOCH:BASE64`. The ciphertext is bound to the
//! Secret's namespace and name. What controllers and selectors read stays in clear.

use super::keyring::Keyring;
use super::{OpenFailure, SEALED, SECRETS, cipher};
use base64::Engine;
use encoding::base64::STANDARD;
use encoding::scan::{self, Scanner};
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

/// In Kubernetes' order of fields, these follow the annotations and the data.
const AFTER_ANNOTATIONS: [&str; 3] = ["ownerReferences", "finalizers", "managedFields"];
const AFTER_DATA: [&str; 1] = ["type"];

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

fn parse(sealed: &str) -> Option<Parts<'_>> {
    let mut parts = sealed.splitn(4, ':');
    parts.next().filter(|format| *format == FORMAT)?;
    Some(Parts {
        generation: u64::from_str_radix(parts.next()?, 16).ok()?,
        epoch: parts.next()?.parse().ok()?,
        ciphertext: parts.next()?,
    })
}

/// The field `sealed`, if the object is a sealed Secret.
pub(super) fn stored_form(object: &Object) -> Option<&str> {
    let find = || scan::find(&object.bytes, &[SEALED]);
    let sealed = (object.key.resource == SECRETS).then(find)??;
    Some(str::from_utf8(sealed).ok()?.trim_matches('"'))
}

pub fn is_sealed(object: &Object) -> bool {
    stored_form(object).is_some()
}

/// The generation under which a Secret is sealed.
pub fn generation_of(object: &Object) -> Option<u64> {
    Some(parse(stored_form(object)?)?.generation)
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
    let sealed = sealed.as_str().unwrap_or_default();
    let Contents {
        data,
        mut annotations,
    } = decrypt(keyring, key, sealed, |json| {
        serde_json::from_slice(json).ok()
    })?;
    let fields = secret.as_object_mut().ok_or(OpenFailure::Damaged)?;
    fields.shift_remove(SEALED);
    if let Some(data) = data {
        insert_before(fields, &AFTER_DATA, "data", data);
    }
    if let Some(Value::Object(metadata)) = fields.get_mut("metadata") {
        if let Some(Value::Object(clear)) = metadata.shift_remove("annotations") {
            annotations.extend(clear);
        }
        if !annotations.is_empty() {
            insert_before(
                metadata,
                &AFTER_ANNOTATIONS,
                "annotations",
                annotations.into(),
            );
        }
    }
    Ok(())
}

/// The same on stored bytes, which spares a read from decoding and encoding the data. `sealed` is the [`stored_form`].
pub(super) fn open_bytes(
    keyring: Option<&Keyring>,
    object: &Object,
    sealed: &str,
) -> Result<Vec<u8>, OpenFailure> {
    decrypt(keyring, &object.key, sealed, |contents| {
        let mut fields = Scanner::new(contents);
        fields.enter();
        let fields = Vec::from_iter(fields.entries());
        let field = |name: &[u8]| {
            fields
                .iter()
                .find(|(key, _)| **key == *name)
                .map(|(_, value)| *value)
        };
        let data = field(b"data").filter(|data| *data != b"null");
        let mut annotations = Map::new();
        let clear = scan::find(&object.bytes, &["metadata", "annotations"]);
        for text in field(b"annotations").into_iter().chain(clear) {
            annotations.extend(serde_json::from_slice::<Map<_, _>>(text).ok()?);
        }
        let annotations = serde_json::to_vec(&annotations)
            .ok()
            .filter(|text| text != b"{}");

        // The fields after the stamps, without the ciphertext.
        let (stamped, tail) = object.bytes.split_at(object.cut.1 as usize);
        let (before, from_sealed) =
            tail.split_at_checked(sealed.as_ptr().addr().checked_sub(tail.as_ptr().addr())?)?;
        let tail = [before, from_sealed.get(sealed.len()..)?].concat();
        let (mut stored, mut json) = (
            Scanner::new(&tail),
            Vec::with_capacity(stamped.len() + tail.len() + contents.len()),
        );
        json.extend_from_slice(stamped);
        copy_fields(
            &mut stored,
            &AFTER_ANNOTATIONS,
            "annotations",
            annotations.as_deref(),
            &mut json,
        );
        copy_fields(&mut stored, &AFTER_DATA, "data", data, &mut json);
        Some(json)
    })
}

/// Copies the rest of an object without `sealed`, and with `value` as the field `name`. The keys are the schema's, and need no escapes.
fn copy_fields(
    stored: &mut Scanner,
    later: &[&str],
    name: &str,
    mut value: Option<&[u8]>,
    json: &mut Vec<u8>,
) {
    let mut write = |key: &[u8], value: Option<&[u8]>| {
        if let Some(value) = value {
            [b",\"", key, b"\":", value]
                .iter()
                .for_each(|part| json.extend_from_slice(part));
        }
    };
    for (key, own) in stored.entries() {
        let is_key = |name: &&str| *name.as_bytes() == *key;
        if later.iter().any(is_key) {
            write(name.as_bytes(), value.take());
        }
        write(&key, (![SEALED, name].iter().any(is_key)).then_some(own));
    }
    write(name.as_bytes(), value);
    json.push(b'}');
}

/// Passes the JSON of the [`Contents`] to `read`.
fn decrypt<T>(
    keyring: Option<&Keyring>,
    key: &Key,
    sealed: &str,
    read: impl FnOnce(&[u8]) -> Option<T>,
) -> Result<T, OpenFailure> {
    let parts = parse(sealed).ok_or(OpenFailure::Damaged)?;
    let keyring = keyring.ok_or(OpenFailure::Unavailable)?;
    let data_key = keyring.data_key(parts.generation, key, parts.epoch)?;
    let mut bytes = STANDARD.decode(parts.ciphertext).unwrap_or_default();
    let contents = cipher::decrypt_in_place(&data_key, &key.to_bytes(), &mut bytes);
    contents.and_then(read).ok_or(OpenFailure::Damaged)
}

/// Keeps Kubernetes' order of fields.
fn insert_before(fields: &mut Map<String, Value>, later: &[&str], name: &str, value: Value) {
    fields.shift_remove(name);
    let index = fields.keys().position(|key| later.contains(&key.as_str()));
    fields.shift_insert(index.unwrap_or(fields.len()), name.to_owned(), value);
}

//! Metadata, as far as decisions need it, of any kind.

use eventstore::{Object, Text};
use serde::de::{IgnoredAny, MapAccess, Visitor};
use serde::{Deserialize, Deserializer};
use std::collections::BTreeMap;
use std::fmt;
use types::json::or_default;
use uuid::Uuid;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Meta {
    /// For owner references: `apps/v1`, `Deployment`.
    pub api_version: Text,
    pub kind: Text,
    pub labels: BTreeMap<Text, Text>,
    pub annotations: BTreeMap<Text, Text>,
    pub owners: Vec<Owner>,
    pub finalizers: Vec<Text>,
    /// 0 for kinds that have none.
    pub generation: i64,
}

/// An owner reference.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Owner {
    pub api_version: Text,
    pub kind: Text,
    pub name: Text,
    /// None: the API accepts any string, and this one is not a uid as the servers write them.
    #[serde(deserialize_with = "canonical_uuid")]
    pub uid: Option<Uuid>,
    #[serde(default, deserialize_with = "or_default")]
    pub controller: bool,
    #[serde(default, deserialize_with = "or_default")]
    pub block_owner_deletion: bool,
}

fn canonical_uuid<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Uuid>, D::Error> {
    let text = String::deserialize(from)?;
    let mut buffer = Uuid::encode_buffer();
    let uid = Uuid::try_parse(&text).ok();
    Ok(uid.filter(|uid| *uid.hyphenated().encode_lower(&mut buffer) == *text))
}

/// The fields with which a stored object begins. Reading stops once it has them all, because the rest is most of the bytes.
#[derive(Default)]
struct Header {
    api_version: Option<Text>,
    kind: Option<Text>,
    metadata: Option<MetaJson>,
}

impl Header {
    fn is_complete(&self) -> bool {
        self.api_version.is_some() && self.kind.is_some() && self.metadata.is_some()
    }
}

impl<'de> Visitor<'de> for &mut Header {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        while !self.is_complete()
            && let Some(name) = map.next_key::<Text>()?
        {
            match &*name {
                "apiVersion" => self.api_version = Some(map.next_value()?),
                "kind" => self.kind = Some(map.next_value()?),
                "metadata" => self.metadata = Some(map.next_value()?),
                _ => map.next_value().map(|IgnoredAny| ())?,
            }
        }
        Ok(())
    }
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct MetaJson {
    #[serde(deserialize_with = "or_default")]
    labels: BTreeMap<Text, Text>,
    #[serde(deserialize_with = "or_default")]
    annotations: BTreeMap<Text, Text>,
    #[serde(deserialize_with = "or_default")]
    owner_references: Vec<Owner>,
    #[serde(deserialize_with = "or_default")]
    finalizers: Vec<Text>,
    generation: i64,
}

impl Meta {
    pub(super) fn read(object: &Object) -> Result<Self, String> {
        let mut header = Header::default();
        let read = serde_json::Deserializer::from_slice(&object.bytes).deserialize_map(&mut header);
        // serde_json reports the unread rest as an error.
        if !header.is_complete() {
            read.map_err(|error| error.to_string())?;
        }
        let metadata = header.metadata.ok_or("missing field `metadata`")?;
        Ok(Self {
            api_version: header.api_version.unwrap_or_default(),
            kind: header.kind.unwrap_or_default(),
            labels: metadata.labels,
            annotations: metadata.annotations,
            owners: metadata.owner_references,
            finalizers: metadata.finalizers,
            generation: metadata.generation,
        })
    }

    /// The one owner that manages it.
    pub fn controller(&self) -> Option<&Owner> {
        self.owners.iter().find(|owner| owner.controller)
    }

    pub fn controller_uid(&self) -> Option<Uuid> {
        self.controller()?.uid
    }

    pub fn owner_uids(&self) -> impl Iterator<Item = Uuid> {
        self.owners.iter().filter_map(|owner| owner.uid)
    }

    pub fn annotation(&self, name: &str) -> Option<&str> {
        self.annotations.get(name).map(|value| &**value)
    }

    pub fn has_finalizer(&self, name: &str) -> bool {
        self.finalizers.iter().any(|finalizer| &**finalizer == name)
    }
}

//! An object as it is served: one copy of its bytes, shared by reads, lists, watches, agents and the reconcilers' world.

use crate::{Body, Digest, Key, Salt, Text, Time, json, node_of};
use bytes::Bytes;
use encoding::scan::{Part, Scanner};
use serde::{Deserialize, Serialize};
use std::fmt::{self, Write};
use uuid::Uuid;
use uuid::fmt::Hyphenated;

/// Enough capacity for the stamps of an object that is not terminating.
const STAMPS_BYTES: usize = 160;

/// One version of an object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Object {
    pub key: Key,
    pub stamps: Stamps,
    /// head ‖ stamps ‖ tail: the whole JSON.
    pub bytes: Bytes,
    /// Where the stamps begin and end in `bytes`.
    pub cut: (u32, u32),
    pub salt: Salt,
    /// SHA-256(salt ‖ head ‖ tail), through which the digest chain covers the body.
    pub hash: Digest,
    /// See [`node_of`].
    pub node: Text,
}

/// The metadata that apply sets on an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stamps {
    pub uid: Uuid,
    /// `resourceVersion`.
    pub revision: u64,
    pub created: Time,
    pub deletion: Option<Deletion>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deletion {
    /// `deletionTimestamp`: when the grace ends.
    pub at: Time,
    /// `deletionGracePeriodSeconds`; `WITHOUT_GRACE`: the object has no such field.
    pub grace_s: i64,
}

impl Deletion {
    /// Marks a deletion with no grace period, such as that of a namespace, which is removed once it is empty.
    pub const WITHOUT_GRACE: i64 = -1;
}

impl Object {
    /// Puts the stamps into a body.
    pub fn stamp(key: Key, body: &Body, stamps: Stamps, salt: Salt) -> Self {
        Self::with_hash(key, body, stamps, salt, Digest::of_body(salt, body))
    }

    /// The same if the body's hash is known, or if the object is never stored.
    pub fn with_hash(key: Key, body: &Body, stamps: Stamps, salt: Salt, hash: Digest) -> Self {
        let stamped = stamps.to_json();
        let mut bytes = Vec::with_capacity(body.len() + stamped.len());
        bytes.extend_from_slice(&body.head);
        bytes.extend_from_slice(stamped.as_bytes());
        bytes.extend_from_slice(&body.tail);
        let begin = body.head.len() as u32;
        Self {
            node: node_of(&key, &bytes),
            key,
            stamps,
            bytes: bytes.into(),
            cut: (begin, begin + stamped.len() as u32),
            salt,
            hash,
        }
    }

    pub fn revision(&self) -> u64 {
        self.stamps.revision
    }

    pub fn uid(&self) -> Uuid {
        self.stamps.uid
    }

    /// Whether the object has a `deletionTimestamp`.
    pub fn is_terminating(&self) -> bool {
        self.stamps.deletion.is_some()
    }

    /// The body without stamps, sharing the bytes.
    pub fn body(&self) -> Body {
        Body {
            head: self.bytes.slice(..self.cut.0 as usize),
            tail: self.bytes.slice(self.cut.1 as usize..),
        }
    }

    /// A copy with another revision. A watch shows a deleted object at the revision of its deletion.
    #[must_use]
    pub fn at_revision(&self, revision: u64) -> Self {
        Self::with_hash(
            self.key.clone(),
            &self.body(),
            Stamps {
                revision,
                ..self.stamps
            },
            self.salt,
            self.hash,
        )
    }

    /// The object as JSON; null for a value of the plain log, which has no head and is not JSON.
    ///
    /// An object that an earlier release stored deeper than [`json::MAX_DEPTH`] is read down to that level, so that it can be
    /// updated and deleted. Only `managedFields[].fieldsV1` can be that deep, where such paths name no field.
    ///
    /// # Panics
    /// If the bytes are not JSON. Every writer makes them with [`Body::cut`], so that is a broken invariant.
    pub fn to_value(&self) -> serde_json::Value {
        if self.cut.0 == 0 {
            return serde_json::Value::Null;
        }
        self.parse(&self.bytes, json::MAX_DEPTH)
    }

    /// Decodes only a part, which is several times faster than [`Self::to_value`].
    pub fn part(&self, part: &Part) -> serde_json::Value {
        let mut text = Vec::with_capacity(self.bytes.len());
        Scanner::new(&self.bytes).copy(part, &mut text);
        self.parse(&text, json::MAX_DEPTH)
    }

    /// The bytes for a reader with serde_json's default depth limit, such as an agent: as stored, except that
    /// `managedFields[].fieldsV1` is cut off at level 100.
    pub fn shallow_bytes(&self) -> Bytes {
        if self.cut.0 == 0 || !json::text_is_deeper_than(&self.bytes, json::SHALLOW_DEPTH) {
            return self.bytes.clone();
        }
        self.parse(&self.bytes, json::SHALLOW_DEPTH)
            .to_string()
            .into()
    }

    fn parse(&self, text: &[u8], max_depth: usize) -> serde_json::Value {
        json::parse(text, max_depth).unwrap_or_else(|error| {
            let (key, revision) = (&self.key, self.revision());
            panic!("stored object {key} at revision {revision} is not JSON: {error}")
        })
    }
}

impl Stamps {
    /// `,"uid":"…","resourceVersion":"…","creationTimestamp":"…"`, followed by the deletion fields of a terminating object.
    pub fn to_json(&self) -> String {
        let mut json = String::with_capacity(STAMPS_BYTES);
        // Writing into a string does not fail.
        let _ = self.write_json(&mut json);
        json
    }

    fn write_json(&self, json: &mut String) -> fmt::Result {
        let mut uid = [0; Hyphenated::LENGTH];
        json.push_str(r#","uid":""#);
        json.push_str(self.uid.as_hyphenated().encode_lower(&mut uid));
        json.push_str(r#"","resourceVersion":""#);
        write!(json, "{}", self.revision)?;
        json.push_str(r#"","creationTimestamp":""#);
        write!(json, "{}", self.created)?;
        json.push('"');
        if let Some(deletion) = self.deletion {
            write!(json, r#","deletionTimestamp":"{}""#, deletion.at)?;
            if deletion.grace_s != Deletion::WITHOUT_GRACE {
                write!(
                    json,
                    r#","deletionGracePeriodSeconds":{}"#,
                    deletion.grace_s
                )?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn object(head: &'static str, tail: String) -> Object {
        let body = Body {
            head: head.into(),
            tail: tail.into(),
        };
        let stamps = Stamps {
            uid: Uuid::nil(),
            revision: 7,
            created: Time::from_ms(0),
            deletion: None,
        };
        Object::stamp(Key::new("things", "", "a"), &body, stamps, Salt::default())
    }

    const HEAD: &str = r#"{"metadata":{"name":"a""#;

    #[test]
    fn deep_objects_are_read_whole_and_have_a_shallow_form() {
        for depth in [3, 100, 101, 130, json::MAX_DEPTH] {
            let lists = "[".repeat(depth - 2) + &"]".repeat(depth - 2);
            let object = object(HEAD, format!(r#","deep":{lists}}},"last":1}}"#));
            assert_eq!(object.bytes, object.to_value().to_string());
            let shallow = object.shallow_bytes();
            assert_eq!(shallow == object.bytes, depth <= 100);
            let shallow: serde_json::Value = serde_json::from_slice(&shallow).unwrap();
            assert_eq!(shallow["last"], 1);
        }
        assert!(object("", "plain".into()).to_value().is_null());
    }

    #[test]
    #[should_panic(expected = "at revision 7 is not JSON")]
    fn bytes_that_are_not_json_are_never_read_as_empty() {
        object(HEAD, "garbage".into()).to_value();
    }
}

//! The OpenAPI documents of a list of kinds: v3, with one document for each group version, and v2.
//!
//! kubectl reads in them whether a kind takes `fieldValidation`, and by which keys lists merge. Each document is rendered on first use and
//! kept as bytes.

mod custom;
mod format;
mod paths;
pub mod protobuf;
mod schemas;

use crate::kind::Kind;
use bytes::Bytes;
use format::Format::{V2, V3};
use serde_json::{Map, Value, json};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;
use std::sync::OnceLock;

#[derive(Debug)]
pub struct OpenApi {
    kinds: Vec<Kind>,
    /// By the document's name: `api/v1`, `apis/apps/v1`.
    v3: BTreeMap<String, GroupVersion>,
    v3_index: OnceLock<Bytes>,
    v2: OnceLock<Bytes>,
    v2_protobuf: OnceLock<Bytes>,
}

#[derive(Debug, Default)]
struct GroupVersion {
    kinds: Vec<Kind>,
    document: OnceLock<Bytes>,
}

impl OpenApi {
    pub fn new(kinds: &[Kind]) -> Self {
        let mut v3: BTreeMap<String, GroupVersion> = BTreeMap::new();
        for kind in kinds {
            let name = paths::document_name(&kind.group, kind.version());
            v3.entry(name).or_default().kinds.push(kind.clone());
        }
        Self {
            kinds: kinds.to_vec(),
            v3,
            v3_index: OnceLock::new(),
            v2: OnceLock::new(),
            v2_protobuf: OnceLock::new(),
        }
    }

    /// `/openapi/v3`: the URL of each group version's document.
    pub fn v3_index(&self) -> Bytes {
        cached(&self.v3_index, || {
            let entry = |(name, group_version): (&String, &GroupVersion)| {
                let digest = Sha256::digest(group_version.document());
                let hash: String = digest.iter().map(|byte| format!("{byte:02X}")).collect();
                let url = format!("/openapi/v3/{name}?hash={hash}");
                (name.clone(), json!({"serverRelativeURL": url}))
            };
            json!({"paths": Map::from_iter(self.v3.iter().map(entry))}).to_string()
        })
    }

    /// `/openapi/v3/<name>`, in JSON.
    pub fn v3(&self, name: &str) -> Option<Bytes> {
        self.v3
            .get(name.trim_matches('/'))
            .map(GroupVersion::document)
    }

    /// `/openapi/v2`, in JSON.
    pub fn v2(&self) -> Bytes {
        cached(&self.v2, || self.swagger().to_string())
    }

    /// `/openapi/v2`, as [`protobuf::CONTENT_TYPE`].
    pub fn v2_protobuf(&self) -> Bytes {
        cached(&self.v2_protobuf, || protobuf::document(&self.swagger()))
    }

    fn swagger(&self) -> Value {
        json!({
            "swagger": "2.0",
            "info": {"title": "Kubernetes", "version": "1.36"},
            "paths": paths::paths(&self.kinds, V2),
            "definitions": schemas::schemas(&self.kinds, V2),
        })
    }
}

impl GroupVersion {
    fn document(&self) -> Bytes {
        cached(&self.document, || {
            json!({
                "openapi": "3.0.0",
                "info": {"title": "Kubernetes", "version": "1.36"},
                "paths": paths::paths(&self.kinds, V3),
                "components": {"schemas": schemas::schemas(&self.kinds, V3)},
            })
            .to_string()
        })
    }
}

fn cached<T: Into<Bytes>>(slot: &OnceLock<Bytes>, render: impl FnOnce() -> T) -> Bytes {
    slot.get_or_init(|| render().into()).clone()
}

//! Some kinds whose OpenAPI is rendered together: a v3 document, or a share of the v2 document. Each form is rendered on first use.

use super::format::Format::{self, V2, V3};
use super::paths::{self, Listing};
use super::{protobuf, schemas};
use crate::kind::{Kind, VirtualKind};
use bytes::Bytes;
use schema::SchemaSet;
use serde_json::{Value, json};
use sha2::{Digest, Sha256};
use std::sync::{LazyLock, OnceLock};
use types::KUBERNETES_VERSION;

#[derive(Debug, Default)]
pub(super) struct Section {
    pub kinds: Vec<Kind>,
    pub virtual_kinds: Vec<&'static VirtualKind>,
    pub listings: Vec<Listing>,
    hash: OnceLock<String>,
    v3: OnceLock<Bytes>,
    v2: OnceLock<[String; 2]>,
    v2_protobuf: OnceLock<Vec<u8>>,
}

pub(super) fn info() -> Value {
    let minor = KUBERNETES_VERSION.rsplit_once('.').map(|(minor, _)| minor);
    json!({"title": "Kubernetes", "version": minor})
}

impl Section {
    /// True if both render the same, because their kinds are the same registrations.
    pub fn is_same(&self, other: &Self) -> bool {
        let is_same =
            |(a, b): (&Kind, &Kind)| a.is_same_resource(b) && a.api_version() == b.api_version();
        self.kinds.len() == other.kinds.len() && self.kinds.iter().zip(&other.kinds).all(is_same)
    }

    /// A digest of what the documents are made from, so that it is known without rendering them.
    pub fn hash(&self) -> &str {
        static BUILD: LazyLock<Sha256> = LazyLock::new(|| {
            let mut digest = Sha256::new_with_prefix(env!("CARGO_PKG_VERSION"));
            SchemaSet::builtin()
                .schemas()
                .for_each(|schema| digest.update(schema.row.as_bytes()));
            digest
        });
        self.hash.get_or_init(|| {
            let mut digest = BUILD
                .clone()
                .chain_update(format!("{:?}", (&self.virtual_kinds, &self.listings)));
            for kind in &self.kinds {
                let names = (kind, &kind.plural, kind.list_kind(), kind.namespaced);
                digest.update(format!(
                    "{:?}",
                    (names, &kind.verbs, kind.subresources(), kind.selectable())
                ));
                digest.update(kind.schema().row.as_bytes());
            }
            hex::encode_upper(digest.finalize())
        })
    }

    pub fn v3(&self) -> Bytes {
        let render = || {
            let [paths, schemas] = self.render(V3, false);
            let mut document = json!({"openapi": "3.0.0", "info": info()});
            document["paths"] = paths;
            document["components"]["schemas"] = schemas;
            Bytes::from(document.to_string().into_bytes().into_boxed_slice())
        };
        self.v3.get_or_init(render).clone()
    }

    /// The entries of `paths` and of `definitions` in JSON, without braces. A section always gets the same `only_custom`.
    pub fn v2(&self, only_custom: bool) -> &[String; 2] {
        self.v2.get_or_init(|| {
            self.render(V2, only_custom).map(|map| {
                let text = map.to_string();
                text[1..text.len() - 1].to_owned()
            })
        })
    }

    pub fn v2_protobuf(&self, only_custom: bool) -> &[u8] {
        self.v2_protobuf.get_or_init(|| {
            let [paths, definitions] = self.render(V2, only_custom);
            protobuf::entries_of(&paths, &definitions)
        })
    }

    /// The paths and the schemas. With `only_custom`, whatever is built in is left out, also where a custom kind refers to it.
    fn render(&self, format: Format, only_custom: bool) -> [Value; 2] {
        let mut paths = paths::Paths::new(format);
        for kind in self
            .kinds
            .iter()
            .filter(|kind| kind.is_custom() || !only_custom)
        {
            paths.add_kind(kind);
        }
        if !only_custom {
            self.virtual_kinds
                .iter()
                .for_each(|kind| paths.add_virtual(kind));
            self.listings
                .iter()
                .for_each(|listing| paths.add_listing(listing));
        }
        let schemas = schemas::schemas(paths.schemas, format, only_custom);
        [paths.paths.into(), schemas.into()]
    }
}

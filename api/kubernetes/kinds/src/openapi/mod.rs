//! The OpenAPI documents of a list of kinds: v3, with one document for each group version, and v2.
//!
//! Documents are rendered on first use, in sections. When the kinds change, the sections of unchanged group versions are kept.

mod custom;
mod descriptions;
mod format;
mod paths;
pub mod protobuf;
mod schemas;
mod section;
#[cfg(test)]
mod tests;

use crate::kind::{Kind, VirtualKind};
use bytes::Bytes;
use paths::{Listing, document_name};
use section::Section;
use serde_json::{Map, json};
use sha2::{Digest, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[derive(Debug)]
pub struct OpenApi {
    /// By the v3 document's name: `api/v1`, `apis/apps/v1`.
    documents: BTreeMap<String, Arc<Section>>,
    /// All built-in kinds together, because in v2 they share their definitions.
    builtin: Arc<Section>,
}

impl OpenApi {
    /// Takes over what `earlier` has rendered, where the kinds are the same.
    pub fn new(
        kinds: &[Kind],
        virtual_kinds: &'static [VirtualKind],
        earlier: Option<&Self>,
    ) -> Self {
        let mut documents: BTreeMap<String, Section> = BTreeMap::new();
        let mut builtin = Section::default();
        for kind in kinds {
            let name = document_name(&kind.group, kind.version());
            documents.entry(name).or_default().kinds.push(kind.clone());
            builtin
                .kinds
                .extend((!kind.is_custom()).then(|| kind.clone()));
        }
        for kind in virtual_kinds {
            let name = document_name(kind.group, kind.version);
            documents.entry(name).or_default().virtual_kinds.push(kind);
            builtin.virtual_kinds.push(kind);
        }
        let versions = builtin.kinds.iter().map(|it| (&*it.group, it.version()));
        let versions = versions.chain(virtual_kinds.iter().map(|it| (it.group, it.version)));
        builtin.listings = Listing::all(&BTreeSet::from_iter(versions));
        for listing in &builtin.listings {
            documents
                .entry(listing.name.clone())
                .or_default()
                .listings
                .push(listing.clone());
        }
        let kept = |new: Section, old: Option<&Arc<Section>>| match old {
            Some(old) if old.is_same(&new) => old.clone(),
            _ => Arc::new(new),
        };
        let document = |(name, new): (String, Section)| {
            let section = kept(
                new,
                earlier.and_then(|earlier| earlier.documents.get(&name)),
            );
            (name, section)
        };
        Self {
            documents: documents.into_iter().map(document).collect(),
            builtin: kept(builtin, earlier.map(|earlier| &earlier.builtin)),
        }
    }

    /// `/openapi/v3`: the URL of each document. Renders none of them.
    pub fn v3_index(&self) -> Bytes {
        let entry = |(name, section): (&String, &Arc<Section>)| {
            let url = format!("/openapi/v3/{name}?hash={}", section.hash());
            (name.clone(), json!({"serverRelativeURL": url}))
        };
        let paths = Map::from_iter(self.documents.iter().map(entry));
        json!({"paths": paths}).to_string().into()
    }

    /// The hash in the URL of `/openapi/v3/<name>`.
    pub fn v3_hash(&self, name: &str) -> Option<&str> {
        Some(self.documents.get(name.trim_matches('/'))?.hash())
    }

    /// `/openapi/v3/<name>`, in JSON.
    pub fn v3(&self, name: &str) -> Option<Bytes> {
        Some(self.documents.get(name.trim_matches('/'))?.v3())
    }

    /// Changes whenever `/openapi/v2` does.
    pub fn v2_hash(&self) -> String {
        let mut digest = Sha256::new();
        self.v2_sections()
            .for_each(|(section, _)| digest.update(section.hash()));
        hex::encode_upper(digest.finalize())
    }

    /// `/openapi/v2`, in JSON.
    pub fn v2(&self) -> Bytes {
        let [paths, definitions] = [0, 1].map(|part| {
            let entries = self
                .v2_sections()
                .map(|(section, only_custom)| section.v2(only_custom)[part].as_str());
            Vec::from_iter(entries.filter(|text| !text.is_empty())).join(",")
        });
        let info = section::info();
        format!(r#"{{"swagger":"2.0","info":{info},"paths":{{{paths}}},"definitions":{{{definitions}}}}}"#).into()
    }

    /// `/openapi/v2`, as [`protobuf::CONTENT_TYPE`].
    pub fn v2_protobuf(&self) -> Bytes {
        let mut document = protobuf::head(&section::info());
        for (section, only_custom) in self.v2_sections() {
            document.extend_from_slice(section.v2_protobuf(only_custom));
        }
        document.into()
    }

    /// Each with whether only its custom kinds count.
    fn v2_sections(&self) -> impl Iterator<Item = (&Section, bool)> {
        let custom = self
            .documents
            .values()
            .filter(|section| section.kinds.iter().any(Kind::is_custom));
        std::iter::once((&*self.builtin, false)).chain(custom.map(|section| (&**section, true)))
    }
}

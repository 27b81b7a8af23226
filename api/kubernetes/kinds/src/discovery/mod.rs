//! The discovery documents of a list of kinds, in both forms: one document for each group version (`APIResourceList`), and aggregated
//! (`APIGroupDiscoveryList`), which kubectl asks for first.

mod entries;
pub mod extension;
pub(crate) mod order;
#[cfg(test)]
mod tests;
pub mod version;

use crate::kind::{Kind, VirtualKind, in_group};
use serde_json::{Map, Value, json};
use sha2::{Digest, Sha256};
use std::collections::BTreeMap;

/// Which revision of the aggregated document a client can read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Aggregated {
    V2,
    V2Beta1,
}

impl Aggregated {
    pub const fn version(self) -> &'static str {
        match self {
            Self::V2 => "v2",
            Self::V2Beta1 => "v2beta1",
        }
    }

    /// What follows the media type in the answer's `Content-Type`. client-go compares it exactly.
    pub fn parameters(self) -> String {
        format!(
            ";g=apidiscovery.k8s.io;v={};as=APIGroupDiscoveryList",
            self.version()
        )
    }
}

/// `/api`. `server_address` is `host:port`.
pub fn core_versions(server_address: &str) -> Value {
    json!({
        "kind": "APIVersions",
        "versions": ["v1"],
        "serverAddressByClientCIDRs": [{"clientCIDR": "0.0.0.0/0", "serverAddress": server_address}],
    })
}

/// A digest of a document, for its ETag.
pub fn hash(document: &Value) -> String {
    hex::encode_upper(Sha256::digest(document.to_string()))
}

/// The rendered documents.
#[derive(Debug)]
pub struct Discovery {
    groups: Value,
    /// `APIGroup` by group.
    group: BTreeMap<String, Value>,
    /// `APIResourceList` by group version.
    resources: BTreeMap<String, Value>,
    /// These two are indexed by [`Aggregated`].
    aggregated_core: [Value; 2],
    aggregated_groups: [Value; 2],
}

/// The kinds of one group version.
#[derive(Default)]
struct GroupVersion<'a> {
    group: &'a str,
    version: &'a str,
    kinds: Vec<&'a Kind>,
    virtual_kinds: Vec<&'a VirtualKind>,
}

impl Discovery {
    /// `kinds` has each served version of each resource.
    pub fn new(kinds: &[Kind], virtual_kinds: &[VirtualKind]) -> Self {
        let all = group_versions(kinds, virtual_kinds);
        let (core, named): (Vec<&[GroupVersion]>, Vec<_>) = all
            .chunk_by(|a, b| a.group == b.group)
            .partition(|versions| versions[0].group.is_empty());
        let forms = [Aggregated::V2, Aggregated::V2Beta1];
        let groups = Vec::from_iter(named.iter().map(|versions| group_entry(versions)));
        Self {
            groups: json!({"kind": "APIGroupList", "apiVersion": "v1", "groups": groups}),
            group: named
                .iter()
                .map(|versions| (versions[0].group.to_owned(), group_document(versions)))
                .collect(),
            resources: all
                .iter()
                .map(|one| (one.name(), one.resource_list()))
                .collect(),
            aggregated_core: forms.map(|form| aggregated(form, &core)),
            aggregated_groups: forms.map(|form| aggregated(form, &named)),
        }
    }

    /// `/apis`
    pub fn groups(&self) -> &Value {
        &self.groups
    }

    /// `/apis/<group>`
    pub fn group(&self, name: &str) -> Option<&Value> {
        self.group.get(name)
    }

    /// `/api/v1` and `/apis/<group>/<version>`
    pub fn resources(&self, group: &str, version: &str) -> Option<&Value> {
        self.resources.get(&in_group(group, version))
    }

    /// `/api`, for a client that accepts the aggregated form.
    pub fn aggregated_core(&self, form: Aggregated) -> &Value {
        &self.aggregated_core[form as usize]
    }

    /// `/apis`, for a client that accepts the aggregated form.
    pub fn aggregated_groups(&self, form: Aggregated) -> &Value {
        &self.aggregated_groups[form as usize]
    }
}

/// Sorted by group, then with the preferred version first.
fn group_versions<'a>(
    kinds: &'a [Kind],
    virtual_kinds: &'a [VirtualKind],
) -> Vec<GroupVersion<'a>> {
    let mut all: BTreeMap<(&str, &str), GroupVersion> = BTreeMap::new();
    for kind in kinds {
        all.entry((&kind.group, kind.version()))
            .or_default()
            .kinds
            .push(kind);
    }
    for kind in virtual_kinds {
        all.entry((kind.group, kind.version))
            .or_default()
            .virtual_kinds
            .push(kind);
    }
    let mut all = Vec::from_iter(all.into_iter().map(|((group, version), one)| GroupVersion {
        group,
        version,
        ..one
    }));
    all.sort_by_key(|one| (order::group_key(one.group), order::version_key(one.version)));
    all
}

impl GroupVersion<'_> {
    fn name(&self) -> String {
        in_group(self.group, self.version)
    }

    fn resource_list(&self) -> Value {
        let stored = self
            .kinds
            .iter()
            .copied()
            .flat_map(entries::stored_resources);
        let virtual_kinds = self
            .virtual_kinds
            .iter()
            .copied()
            .map(entries::virtual_resource);
        let resources: Vec<Value> = stored.chain(virtual_kinds).collect();
        if self.group.is_empty() {
            json!({"kind": "APIResourceList", "groupVersion": self.name(), "resources": resources})
        } else {
            json!({"kind": "APIResourceList", "apiVersion": "v1", "groupVersion": self.name(), "resources": resources})
        }
    }

    fn aggregated(&self) -> Value {
        let stored = self.kinds.iter().copied().map(entries::aggregated_resource);
        let virtual_kinds = self
            .virtual_kinds
            .iter()
            .copied()
            .map(entries::aggregated_virtual);
        let mut resources: Vec<Value> = stored.chain(virtual_kinds).collect();
        resources.sort_by(|a, b| a["resource"].as_str().cmp(&b["resource"].as_str()));
        json!({"version": self.version, "resources": resources, "freshness": "Current"})
    }
}

fn aggregated(form: Aggregated, groups: &[&[GroupVersion]]) -> Value {
    let item = |versions: &&[GroupVersion]| {
        let metadata = match versions[0].group {
            "" => json!({}),
            group => json!({"name": group}),
        };
        json!({"metadata": metadata, "versions": Vec::from_iter(versions.iter().map(GroupVersion::aggregated))})
    };
    let items = Vec::from_iter(groups.iter().map(item));
    let version = format!("apidiscovery.k8s.io/{}", form.version());
    json!({"kind": "APIGroupDiscoveryList", "apiVersion": version, "metadata": {}, "items": items})
}

fn group_document(versions: &[GroupVersion]) -> Value {
    let mut document = Map::new();
    document.insert("kind".to_owned(), json!("APIGroup"));
    document.insert("apiVersion".to_owned(), json!("v1"));
    if let Value::Object(entry) = group_entry(versions) {
        document.extend(entry);
    }
    Value::Object(document)
}

fn group_entry(versions: &[GroupVersion]) -> Value {
    let entry = |one: &GroupVersion| json!({"groupVersion": one.name(), "version": one.version});
    let entries = Vec::from_iter(versions.iter().map(entry));
    json!({"name": versions[0].group, "versions": entries, "preferredVersion": entries[0]})
}

//! Adds the group versions of extension API servers to the discovery documents.

use super::Discovery;
use super::order::version_key;
use serde_json::{Value, json};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use types::json::{ensure_list, items, text};

/// The priorities that Kubernetes gives to the groups and versions of CustomResourceDefinitions.
const CUSTOM_GROUP_PRIORITY: i64 = 1_000;
const CUSTOM_VERSION_PRIORITY: i64 = 100;

/// One APIService.
pub struct Extension<'a> {
    pub group: &'a str,
    pub version: &'a str,
    pub group_priority: i64,
    pub version_priority: i64,
    /// The last `APIResourceList` that its server gave, or null.
    pub resources: &'a Value,
    /// Whether its server answers now.
    pub is_current: bool,
}

/// Merges `extensions` into an `APIGroupList` or an `APIGroupDiscoveryList`. They replace local versions of the same name.
///
/// The built-in groups stay first, so that an extension cannot take over a name such as `deployments`.
pub fn merge(document: &mut Value, extensions: &[Extension], builtin: &Discovery) {
    if extensions.is_empty() {
        return;
    }
    let is_legacy = document["kind"] == "APIGroupList";
    let name_of = |group: &Value| {
        if is_legacy {
            text(&group["name"]).to_owned()
        } else {
            text(&group["metadata"]["name"]).to_owned()
        }
    };
    let groups = ensure_list(&mut document[if is_legacy { "groups" } else { "items" }]);
    for extension in extensions {
        let known = groups
            .iter()
            .position(|one| name_of(one) == extension.group);
        let index = known.unwrap_or(groups.len());
        if known.is_none() {
            groups.push(if is_legacy {
                json!({"name": extension.group})
            } else {
                json!({"metadata": {"name": extension.group}})
            });
        }
        let versions = ensure_list(&mut groups[index]["versions"]);
        versions.retain(|one| one["version"] != extension.version);
        versions.push(extension.entry(is_legacy));
        let priority = |version: &str| {
            let mut all = extensions.iter();
            let found = all.find(|one| one.group == extension.group && one.version == version);
            found.map_or(CUSTOM_VERSION_PRIORITY, |one| one.version_priority)
        };
        versions.sort_by(|a, b| {
            let [a, b] = [a, b].map(|one| text(&one["version"]));
            (Reverse(priority(a)), version_key(a)).cmp(&(Reverse(priority(b)), version_key(b)))
        });
        if is_legacy {
            groups[index]["preferredVersion"] = groups[index]["versions"][0].clone();
        }
    }
    groups.sort_by_cached_key(|group| {
        let name = name_of(group);
        let own = extensions.iter().filter(|one| one.group == name);
        let priority = own.map(|one| one.group_priority).max();
        let is_builtin = builtin.group(&name).is_some();
        (!is_builtin).then(|| (Reverse(priority.unwrap_or(CUSTOM_GROUP_PRIORITY)), name))
    });
}

impl Extension<'_> {
    fn entry(&self, is_legacy: bool) -> Value {
        if is_legacy {
            return json!({"groupVersion": format!("{}/{}", self.group, self.version), "version": self.version});
        }
        let freshness = if self.is_current { "Current" } else { "Stale" };
        json!({"version": self.version, "resources": self.aggregated_resources(), "freshness": freshness})
    }

    fn aggregated_resources(&self) -> Vec<Value> {
        let mut resources = BTreeMap::new();
        for line in items(&self.resources["resources"]) {
            let name = text(&line["name"]);
            let (plural, subresource) = name.split_once('/').unwrap_or((name, ""));
            let resource = resources.entry(plural).or_insert_with(|| {
                // A subresource may have no parent, as in `custom.metrics.k8s.io`. Clients skip a resource without a kind.
                let scope = if line["namespaced"] == true {
                    "Namespaced"
                } else {
                    "Cluster"
                };
                json!({
                    "resource": plural, "responseKind": {"group": "", "version": "", "kind": ""},
                    "scope": scope, "singularResource": "", "verbs": [],
                })
            });
            let (kind, verbs) = (self.response_kind(line), strings(&line["verbs"]));
            if !subresource.is_empty() {
                ensure_list(&mut resource["subresources"]).push(
                    json!({"subresource": subresource, "responseKind": kind, "verbs": verbs}),
                );
                continue;
            }
            resource["responseKind"] = kind;
            resource["singularResource"] = json!(text(&line["singularName"]));
            resource["verbs"] = json!(verbs);
            for field in ["shortNames", "categories"] {
                if !items(&line[field]).is_empty() {
                    resource[field] = json!(strings(&line[field]));
                }
            }
        }
        resources.into_values().collect()
    }

    fn response_kind(&self, line: &Value) -> Value {
        let (group, version) = match text(&line["version"]) {
            "" => (self.group, self.version),
            version => (text(&line["group"]), version),
        };
        json!({"group": group, "version": version, "kind": text(&line["kind"])})
    }
}

/// Other types are dropped, so that one extension cannot make the whole document unreadable.
fn strings(list: &Value) -> Vec<&str> {
    items(list).iter().filter_map(Value::as_str).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::Catalog;

    #[test]
    fn extensions_are_ordered_by_priority_and_replace_local_versions() {
        let resources = json!({"resources": [
            {"name": "pods/load", "namespaced": true, "kind": "Load", "verbs": ["get"]},
            {"name": "fish", "singularName": "fish", "kind": "Fish", "verbs": ["list", 7], "shortNames": ["f"]},
        ]});
        let extension = |group, version, group_priority, version_priority| Extension {
            group,
            version,
            group_priority,
            version_priority,
            resources: &resources,
            is_current: version == "v1",
        };
        let extensions = [
            extension("low.io", "v1", 100, 1),
            extension("low.io", "v1beta1", 100, 2),
            extension("high.io", "v1", 20_000, 1),
        ];
        let local = |name| json!({"name": name, "versions": [{"version": "v1"}]});
        let groups = ["apps", "batch", "custom.io", "low.io"].map(local);
        let mut legacy = json!({"kind": "APIGroupList", "groups": groups});
        merge(&mut legacy, &extensions, Catalog::builtin().discovery());
        let names = Vec::from_iter(
            items(&legacy["groups"])
                .iter()
                .map(|one| text(&one["name"])),
        );
        assert_eq!(names, ["apps", "batch", "high.io", "custom.io", "low.io"]);
        let versions = ["v1beta1", "v1"].map(
            |version| json!({"groupVersion": format!("low.io/{version}"), "version": version}),
        );
        assert_eq!(
            legacy["groups"][4],
            json!({"name": "low.io", "versions": versions, "preferredVersion": versions[0]})
        );

        let mut aggregated = json!({"kind": "APIGroupDiscoveryList", "items": []});
        merge(&mut aggregated, &extensions, Catalog::builtin().discovery());
        assert_eq!(aggregated["items"][1]["versions"][0]["freshness"], "Stale");
        let kind = |kind| json!({"group": "high.io", "version": "v1", "kind": kind});
        assert_eq!(
            aggregated["items"][0]["versions"],
            json!([{"version": "v1", "freshness": "Current", "resources": [
                {"resource": "fish", "responseKind": kind("Fish"), "scope": "Cluster", "singularResource": "fish", "verbs": ["list"], "shortNames": ["f"]},
                {
                    "resource": "pods", "responseKind": {"group": "", "version": "", "kind": ""}, "scope": "Namespaced", "singularResource": "",
                    "verbs": [], "subresources": [{"subresource": "load", "responseKind": kind("Load"), "verbs": ["get"]}],
                },
            ]}])
        );
    }
}

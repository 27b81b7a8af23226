//! Finds the resources of a source that can be listed and watched, and chooses one version of each.
//!
//! kube-rs' discovery fails as a whole when one aggregated API is down, which is common.

use super::client::{Source, SourceError};
use super::resource::Resource;
use futures::{StreamExt, stream};
use kinds::catalog::Catalog;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::timeout;
use types::json::{items, text};

const CONCURRENCY: usize = 8;

const GROUP_TIMEOUT: Duration = Duration::from_secs(10);
const AGGREGATED: &str =
    "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList,application/json";
const UNAVAILABLE: &str = "the API is unavailable";
/// It shows the objects of `events` again.
const ALIAS: &str = "events.k8s.io/events";

#[derive(Default)]
pub struct Discovered {
    pub resources: BTreeMap<String, Resource>,
    /// Built-in resources that the source lacks in the version that Reckon stores.
    pub other_versions: Vec<Resource>,
    /// Each resource's entry in discovery.
    pub entries: BTreeMap<String, Value>,
    /// With their errors.
    pub failed_groups: BTreeMap<String, String>,
}

/// Each group version with its APIResourceList. Before Kubernetes 1.30, each takes a request.
async fn resource_lists(
    source: &Source,
) -> Result<Vec<(String, Result<Value, SourceError>)>, SourceError> {
    let groups = source.get_as("/apis", AGGREGATED).await?;
    let versions = items(&groups["groups"])
        .iter()
        .flat_map(|group| items(&group["versions"]));
    let versions = Vec::from_iter(versions.map(|it| text(&it["groupVersion"]).to_owned()));
    let lists = stream::iter(versions).map(|version| async move {
        let list = timeout(GROUP_TIMEOUT, source.get(&format!("/apis/{version}"))).await;
        (
            version,
            list.unwrap_or_else(|_| Err(SourceError::new(UNAVAILABLE))),
        )
    });
    let mut lists: Vec<_> = lists.buffered(CONCURRENCY).collect().await;
    for group in items(&groups["items"]) {
        for version in items(&group["versions"]) {
            let entries = items(&version["resources"]).iter().map(|it| json!({
    "name": it["resource"], "kind": it["responseKind"]["kind"], "namespaced": it["scope"] == "Namespaced", "verbs": it["verbs"], "shortNames": it["shortNames"],
}));
            let list = (version["freshness"] != "Stale")
                .then(|| json!({"resources": Value::from_iter(entries)}));
            lists.push((
                format!(
                    "{}/{}",
                    text(&group["metadata"]["name"]),
                    text(&version["version"])
                ),
                list.ok_or_else(|| SourceError::new(UNAVAILABLE)),
            ));
        }
    }
    Ok(lists)
}

pub async fn discover(source: &Source, reads_definitions: bool) -> Result<Discovered, SourceError> {
    let (mut found, mut lists) = (Discovered::default(), resource_lists(source).await?);
    lists.push(("v1".to_owned(), Ok(source.get("/api/v1").await?)));
    let mut served: BTreeMap<String, Vec<Resource>> = BTreeMap::new();
    for (version, list) in lists {
        let group = version.split_once('/').map_or("", |(group, _)| group);
        let list = list
            .inspect_err(|error| {
                drop(
                    found
                        .failed_groups
                        .insert(group.to_owned(), error.message.clone()),
                )
            })
            .unwrap_or_default();
        for entry in items(&list["resources"])
            .iter()
            .filter(|entry| is_watchable(entry))
        {
            let name = format!("{group}/{}", text(&entry["name"]))
                .trim_start_matches('/')
                .to_owned();
            let resource = Resource {
                name: name.clone(),
                api_version: version.clone(),
                kind: text(&entry["kind"]).to_owned(),
                ..Resource::default()
            };
            found.entries.insert(name.clone(), entry.clone());
            served.entry(name).or_default().push(resource);
        }
    }
    served.remove(ALIAS);
    for (name, mut versions) in served {
        let built_in = Catalog::builtin()
            .by_resource(&name)
            .map(|kind| kind.api_version().to_string());
        let wanted = match &built_in {
            None if versions.len() > 1 && reads_definitions => {
                storage_version(source, &name).await?
            }
            known => known.clone(),
        };
        match versions
            .iter()
            .position(|it| Some(&it.api_version) == wanted.as_ref())
        {
            None if built_in.is_some() => found.other_versions.push(versions.swap_remove(0)),
            position => drop(
                found
                    .resources
                    .insert(name, versions.swap_remove(position.unwrap_or(0))),
            ),
        }
    }
    Ok(found)
}

fn is_watchable(entry: &Value) -> bool {
    !text(&entry["name"]).contains('/')
        && ["list", "watch"]
            .iter()
            .all(|verb| items(&entry["verbs"]).iter().any(|it| it == verb))
}

/// Reading this version needs no conversion webhook.
async fn storage_version(source: &Source, resource: &str) -> Result<Option<String>, SourceError> {
    let definition = match source.definition(resource).await {
        Err(error) if error.code == Some(403) => None,
        answer => answer?,
    };
    let spec = &definition.unwrap_or_default()["spec"];
    let stored = items(&spec["versions"])
        .iter()
        .find(|it| it["storage"] == true);
    Ok(stored.map(|it| format!("{}/{}", text(&spec["group"]), text(&it["name"]))))
}

impl Source {
    pub(crate) async fn definition(&self, resource: &str) -> Result<Option<Value>, SourceError> {
        let (group, plural) = resource.split_once('/').unwrap_or(("", resource));
        self.find(&format!(
            "/apis/apiextensions.k8s.io/v1/customresourcedefinitions/{plural}.{group}"
        ))
        .await
    }
}

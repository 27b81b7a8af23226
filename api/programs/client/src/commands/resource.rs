//! Resolves `deploy/web`, `deployments.apps/web` or `Pod/x` to a resource through the cluster's discovery API.
//!
//! As in kubectl: plural, singular, kind or short name, optionally followed by a group or by a version and group. The core group comes
//! first.

use anyhow::{Context, Result, bail};
pub use encoding::uri::escape;
use kinds::catalog::Catalog;
use protocol::Resource;
use serde_json::Value;

use crate::rest::Client;

/// An object that a command names.
#[derive(Debug, Clone, PartialEq)]
pub struct Target {
    pub group: String,
    pub version: String,
    pub plural: String,
    pub kind: String,
    /// Empty for what has none.
    pub namespace: String,
    pub name: String,
}

impl Target {
    /// `word` is KIND/NAME. `namespace` counts for what is namespaced.
    pub async fn resolve(client: &Client, word: &str, namespace: Option<&str>) -> Result<Self> {
        Self::resolve_at(client, word, namespace, None).await
    }

    /// Like `resolve`, with a custom kind as it was served at a revision or an RFC 3339 time.
    pub async fn resolve_at(
        client: &Client,
        word: &str,
        namespace: Option<&str>,
        at: Option<&str>,
    ) -> Result<Self> {
        let (qualified, own, name) = crate::input::object::split(word)?;
        if let Some((_, given)) = own.zip(namespace).filter(|(own, given)| own != given) {
            bail!("'{word}' is not in the namespace {given}");
        }
        let (qualified, namespace) = (qualified.as_str(), own.or(namespace));
        let (kind, qualifier) = qualified.split_once('.').unwrap_or((qualified, ""));
        let namespace = namespace
            .or(client.namespace.as_deref())
            .unwrap_or("default");
        let target = |group, version, plural: &str, kind: &str, is_namespaced: bool| Self {
            group,
            version,
            plural: plural.to_string(),
            kind: kind.to_string(),
            namespace: if is_namespaced { namespace } else { "" }.to_string(),
            name: name.to_string(),
        };
        let target_of =
            |it: Resource| target(it.group, it.version, &it.plural, &it.kind, it.namespaced);

        if at.is_some()
            && Catalog::builtin().by_word(qualified).is_none()
            && let Some(found) = in_history(client, qualified, namespace, at).await?
        {
            return Ok(target_of(found));
        }

        for (group, version, path) in groups(client).await? {
            if !qualifies(qualifier, &group, &version) {
                continue;
            }
            let list = client.get(&path).await?;
            let resources = list["resources"].as_array().map_or_default(Vec::as_slice);
            if let Some(found) = resources.iter().find(|resource| is_called(resource, kind)) {
                return Ok(target(
                    group,
                    version,
                    text(found, "name"),
                    text(found, "kind"),
                    found["namespaced"] == true,
                ));
            }
        }
        // A deleted definition's resource is not in discovery, nor is one that its group's preferred version lacks.
        if let Some(found) = in_history(client, qualified, namespace, None).await? {
            return Ok(target_of(found));
        }
        bail!(
            "the server does not have a resource type '{qualified}'; run 'kubectl api-resources' to list them"
        )
    }

    /// As the log's keys name it: `apps/deployments`, `pods`.
    pub fn resource(&self) -> String {
        if self.group.is_empty() {
            self.plural.clone()
        } else {
            format!("{}/{}", self.group, self.plural)
        }
    }

    /// Its path in the Kubernetes API.
    pub fn path(&self) -> String {
        let base = if self.group.is_empty() {
            format!("/api/{}", self.version)
        } else {
            format!("/apis/{}/{}", self.group, self.version)
        };
        match self.namespace.as_str() {
            "" => format!("{base}/{}/{}", self.plural, self.name),
            namespace => format!(
                "{base}/namespaces/{namespace}/{}/{}",
                self.plural, self.name
            ),
        }
    }

    /// As Reckon's own paths take it.
    pub fn query(&self) -> String {
        format!(
            "resource={}&namespace={}&name={}",
            escape(&self.resource()),
            escape(&self.namespace),
            escape(&self.name)
        )
    }
}

impl std::fmt::Display for Target {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}", self.plural)?;
        if !self.group.is_empty() {
            write!(f, ".{}", self.group)?;
        }
        write!(f, "/{}", self.name)?;
        if self.namespace.is_empty() {
            Ok(())
        } else {
            write!(f, " in namespace {}", self.namespace)
        }
    }
}

/// Rewrites a resource as history prints it, `apps/deployments`, as the kind `deployments.apps`. Any other word stays.
pub async fn kind_or_object(client: &Client, word: String) -> Result<String> {
    let Some((group, plural)) = word
        .split_once('/')
        .filter(|(group, plural)| crate::input::object::is_group(group) && !plural.contains('/'))
    else {
        return Ok(word);
    };
    let found = client
        .read_optional::<Resource>(&format!("/reckon/v1/resource?resource={}", escape(&word)))
        .await?;
    Ok(if found.is_some() {
        format!("{plural}.{group}")
    } else {
        word
    })
}

/// What a word meant at a moment, or what it last meant.
async fn in_history(
    client: &Client,
    word: &str,
    namespace: &str,
    at: Option<&str>,
) -> Result<Option<Resource>> {
    let mut path = format!(
        "/reckon/v1/resource?resource={}&namespace={}",
        escape(word),
        escape(namespace)
    );
    if let Some(at) = at {
        path += &format!("&at={}", escape(at));
    }
    Ok(client.read_optional(&path).await?)
}

/// (group, version, path of its resource list); the core group, then the others in the order in which the server names them.
async fn groups(client: &Client) -> Result<Vec<(String, String, String)>> {
    let mut found = vec![(String::new(), "v1".to_string(), "/api/v1".to_string())];
    let list = client
        .get("/apis")
        .await
        .context("failed to list the API groups")?;
    for group in list["groups"].as_array().map_or_default(Vec::as_slice) {
        let group_version = text(&group["preferredVersion"], "groupVersion");
        found.push((
            text(group, "name").to_string(),
            text(&group["preferredVersion"], "version").to_string(),
            format!("/apis/{group_version}"),
        ));
    }
    Ok(found)
}

/// `apps`, `v1.apps`, for the core group `v1`, or nothing at all.
fn qualifies(qualifier: &str, group: &str, version: &str) -> bool {
    qualifier.is_empty()
        || group == qualifier
        || format!("{version}.{group}") == qualifier
        || (qualifier == version && group.is_empty())
}

fn is_called(resource: &Value, word: &str) -> bool {
    let name = text(resource, "name");
    if name.contains('/') || word.is_empty() {
        return false;
    }
    let short = resource["shortNames"]
        .as_array()
        .is_some_and(|names| names.iter().any(|name| name == word));
    let word = word.to_lowercase();
    short
        || name == word
        || text(resource, "singularName") == word
        || text(resource, "kind").to_lowercase() == word
}

fn text<'a>(value: &'a Value, field: &str) -> &'a str {
    value[field].as_str().unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn words_that_call_a_resource() {
        let deployments = json!({ "name": "deployments", "singularName": "deployment", "kind": "Deployment", "shortNames": ["deploy"] });
        let scale = json!({ "name": "deployments/scale", "singularName": "", "kind": "Scale" });
        let check = |resource: &Value, word: &str, expected: bool| {
            assert_eq!(is_called(resource, word), expected, "{word}")
        };
        check(&deployments, "deploy", true);
        check(&deployments, "deployment", true);
        check(&deployments, "deployments", true);
        check(&deployments, "Deployment", true);
        check(&deployments, "deplo", false);
        check(&deployments, "", false);
        check(&scale, "scale", false);
    }

    #[test]
    fn qualifiers() {
        let check = |qualifier: &str, group: &str, version: &str, expected: bool| {
            assert_eq!(
                qualifies(qualifier, group, version),
                expected,
                "{qualifier} {group} {version}"
            );
        };
        check("", "apps", "v1", true);
        check("apps", "apps", "v1", true);
        check("v1.apps", "apps", "v1", true);
        check("v1", "", "v1", true);
        check("v1", "apps", "v1", false);
        check("batch", "apps", "v1", false);
    }

    #[test]
    fn paths() {
        let check = |group: &str, namespace: &str, path: &str, resource: &str| {
            let target = Target {
                kind: String::new(),
                group: group.into(),
                version: "v1".into(),
                plural: "things".into(),
                namespace: namespace.into(),
                name: "x".into(),
            };
            assert_eq!(
                (target.path().as_str(), target.resource().as_str()),
                (path, resource)
            );
        };
        check("", "", "/api/v1/things/x", "things");
        check("", "n", "/api/v1/namespaces/n/things/x", "things");
        check(
            "apps",
            "n",
            "/apis/apps/v1/namespaces/n/things/x",
            "apps/things",
        );
        assert_eq!(escape("apps/deployments+1"), "apps%2Fdeployments%2B1");
    }
}

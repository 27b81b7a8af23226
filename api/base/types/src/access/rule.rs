//! A rule of a Role or ClusterRole, and the requests that it allows.

use super::Access;
use crate::json::or_default;
use serde::{Deserialize, Serialize};
use serde_json::Value;

/// `PolicyRule`
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Rule {
    #[serde(deserialize_with = "or_default")]
    pub verbs: Vec<String>,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "Vec::is_empty")]
    pub api_groups: Vec<String>,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "Vec::is_empty")]
    pub resources: Vec<String>,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "Vec::is_empty")]
    pub resource_names: Vec<String>,
    #[serde(deserialize_with = "or_default", skip_serializing_if = "Vec::is_empty")]
    #[serde(rename = "nonResourceURLs")]
    pub urls: Vec<String>,
}

/// What a user's bindings grant in one namespace.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HeldRules {
    pub rules: Vec<Rule>,
    /// One for each binding whose role is missing.
    pub errors: Vec<String>,
}

impl Rule {
    /// The rules of `cluster-admin`.
    pub fn everything() -> [Self; 2] {
        let all = || vec!["*".to_owned()];
        let on_resources = Self {
            verbs: all(),
            api_groups: all(),
            resources: all(),
            ..Self::default()
        };
        let on_urls = Self {
            verbs: all(),
            urls: all(),
            ..Self::default()
        };
        [on_resources, on_urls]
    }

    /// The rules of a Role or ClusterRole.
    pub fn list_of(role: &Value) -> Result<Vec<Self>, String> {
        let rules = Option::<Vec<Self>>::deserialize(&role["rules"]);
        (rules.map(Option::unwrap_or_default)).map_err(|error| error.to_string())
    }

    pub fn allows(&self, access: &Access) -> bool {
        if !self.has_verb(&access.verb) {
            return false;
        }
        match access.path.as_str() {
            "" => {
                self.has_group(&access.group)
                    && self.has_resource(&access.resource, &access.subresource)
                    && self.has_name(Some(&access.name))
            }
            path => self.has_url(path),
        }
    }

    pub fn has_verb(&self, verb: &str) -> bool {
        self.verbs.iter().any(|own| own == "*" || own == verb)
    }

    pub fn has_group(&self, group: &str) -> bool {
        self.api_groups.iter().any(|own| own == "*" || own == group)
    }

    /// `*/scale` stands for that subresource of every resource. `pods/*` is no pattern.
    pub fn has_resource(&self, resource: &str, subresource: &str) -> bool {
        self.resources.iter().any(|own| match subresource {
            _ if own == "*" => true,
            "" => own == resource,
            _ => (own.strip_suffix(subresource))
                .and_then(|parent| parent.strip_suffix('/'))
                .is_some_and(|parent| parent == "*" || parent == resource),
        })
    }

    /// None stands for every name.
    pub fn has_name(&self, name: Option<&str>) -> bool {
        let mut names = self.resource_names.iter();
        self.resource_names.is_empty() || names.any(|own| Some(own.as_str()) == name)
    }

    pub fn has_url(&self, path: &str) -> bool {
        self.urls.iter().any(|own| {
            if own.ends_with('*') {
                path.starts_with(own.trim_end_matches('*'))
            } else {
                own == path
            }
        })
    }
}

//! Which requests a webhook, a policy or a binding selects: by rules, in equivalent versions too, and by labels.

use super::decoded::Decoded;
use super::{Operation, Request};
use crate::Overlay;
use kinds::catalog::Catalog;
use kinds::kind::{Checked, Kind};
use serde::Deserialize;
use serde_json::Value;
use std::sync::LazyLock;
use types::cluster_settings;
use types::error::StatusError;
use types::json::items;
use types::selector::{LabelSelector, SelectorError};

/// No webhook or policy sees this group, so that a broken one can always be removed.
const EXEMPT_GROUP: &str = "admissionregistration.k8s.io";

/// The resources that show another group's objects.
static ALIASES: LazyLock<Vec<Kind>> = LazyLock::new(|| {
    let catalog = Catalog::builtin();
    let served = catalog.served().iter();
    served
        .filter(|kind| kind.alias.is_some())
        .cloned()
        .collect()
});

pub(super) struct Criteria {
    /// None selects every resource.
    rules: Option<Vec<Rule>>,
    excluded: Vec<Rule>,
    is_exact: bool,
    namespaces: Result<LabelSelector, SelectorError>,
    objects: Result<LabelSelector, SelectorError>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Rule {
    operations: Vec<String>,
    api_groups: Vec<String>,
    api_versions: Vec<String>,
    resources: Vec<String>,
    resource_names: Vec<String>,
    scope: String,
}

/// What rules look at. Without a name, any name may match.
#[derive(Clone, Copy)]
struct Target<'a> {
    kind: &'a Kind,
    subresource: &'a str,
    operation: Operation,
    name: Option<&'a str>,
}

impl Target<'_> {
    /// The cluster's settings are as powerful as a server's host, so nobody who can write a webhook or a policy may read or steer them.
    fn is_exempt(self) -> bool {
        let (group, plural) = (self.kind.group.as_str(), self.kind.plural.as_str());
        let is_their_definition = self.name == Some(cluster_settings::DEFINITION_NAME)
            && self.kind.resource() == types::definition::DEFINITIONS;
        group == EXEMPT_GROUP
            || (group, plural) == (cluster_settings::GROUP, cluster_settings::PLURAL)
            || is_their_definition
    }
}

impl Criteria {
    /// A webhook without rules selects nothing.
    pub fn of_webhook(webhook: &Value) -> Self {
        Self {
            rules: Some(rules(&webhook["rules"])),
            ..Self::of_resources(webhook)
        }
    }

    /// Of a MatchResources. Without rules, as a binding may be, it selects every resource.
    pub fn of_resources(matcher: &Value) -> Self {
        let selector = |field: &str| match &matcher[field] {
            Value::Null => LabelSelector::parse(""),
            selector => LabelSelector::from_object(Some(selector)),
        };
        Self {
            rules: Some(rules(&matcher["resourceRules"])).filter(|rules| !rules.is_empty()),
            excluded: rules(&matcher["excludeResourceRules"]),
            is_exact: matcher["matchPolicy"] == "Exact",
            namespaces: selector("namespaceSelector"),
            objects: selector("objectSelector"),
        }
    }

    /// False if no such request can match.
    pub fn names(&self, kind: &Kind, subresource: &str, operation: Operation) -> bool {
        let target = Target {
            kind,
            subresource,
            operation,
            name: None,
        };
        self.included(target).is_some()
    }

    /// The resource that matched, which may be another version or group than the request's.
    pub fn matches(
        &self,
        request: &Request,
        cluster: &Overlay,
        decoded: &Decoded,
    ) -> Checked<Option<Kind>> {
        let target = Target {
            kind: request.kind,
            subresource: request.subresource,
            operation: request.operation,
            name: Some(request.name),
        };
        let Some(kind) = self.included(target) else {
            return Ok(None);
        };
        let is_selected = self.find(&self.excluded, target).is_none()
            && self.selects_object(request)?
            && self.selects_namespace(request, cluster, decoded)?;
        Ok(is_selected.then_some(kind))
    }

    fn included(&self, target: Target) -> Option<Kind> {
        match &self.rules {
            _ if target.is_exempt() => None,
            Some(rules) => self.find(rules, target),
            None => Some(target.kind.clone()),
        }
    }

    /// The request's own version wins over an equivalent one.
    fn find(&self, rules: &[Rule], target: Target) -> Option<Kind> {
        let candidates = || rules.iter().filter(|rule| rule.has_target(target));
        if candidates().any(|rule| rule.has_version(target.kind)) {
            return Some(target.kind.clone());
        }
        let mut candidates = candidates().filter(|_| !self.is_exact);
        candidates.find_map(|rule| equivalents(target).find(|kind| rule.has_version(kind)))
    }

    fn selects_object(&self, request: &Request) -> Checked<bool> {
        let selector = valid(&self.objects)?;
        // The options of a connection have no metadata, and so match no selector.
        let matches = |object: &Value| {
            let metadata = object.get("metadata");
            metadata.is_some_and(|metadata| selector.matches(&metadata["labels"]))
        };
        Ok(selector.is_empty() || matches(request.object) || matches(request.old))
    }

    fn selects_namespace(
        &self,
        request: &Request,
        cluster: &Overlay,
        decoded: &Decoded,
    ) -> Checked<bool> {
        let selector = valid(&self.namespaces)?;
        if selector.is_empty() || (request.namespace.is_empty() && !request.is_for_namespace()) {
            return Ok(true);
        }
        let matches = |namespace: &Value| selector.matches(&namespace["metadata"]["labels"]);
        if request.is_for_namespace() && request.subresource.is_empty() && !request.object.is_null()
        {
            return Ok(matches(request.object));
        }
        let stored = decoded.namespace(request.namespace_or_own_name(), cluster)?;
        Ok(matches(&stored))
    }
}

impl Rule {
    fn has_target(&self, target: Target) -> bool {
        let has_resource = |pattern: &String| {
            let (resource, subresource) = pattern.split_once('/').unwrap_or((pattern, ""));
            (resource == "*" || resource == target.kind.plural)
                && (subresource == "*" || subresource == target.subresource)
        };
        let has_scope = match self.scope.as_str() {
            "Cluster" => !target.kind.namespaced,
            "Namespaced" => target.kind.namespaced,
            _ => true,
        };
        let names = &self.resource_names;
        let has_name = |name| names.is_empty() || names.iter().any(|own| own == name);
        has_scope
            && lists(&self.operations, target.operation.name())
            && self.resources.iter().any(has_resource)
            && target.name.is_none_or(has_name)
    }

    fn has_version(&self, kind: &Kind) -> bool {
        lists(&self.api_groups, &kind.group) && lists(&self.api_versions, kind.version())
    }
}

fn rules(list: &Value) -> Vec<Rule> {
    let rules = items(list).iter();
    rules
        .map(|rule| Rule::deserialize(rule).unwrap_or_default())
        .collect()
}

fn lists(list: &[String], wanted: &str) -> bool {
    list.iter().any(|one| one == "*" || one == wanted)
}

/// The served versions and groups that show the same objects, and have the subresource.
fn equivalents(target: Target<'_>) -> impl Iterator<Item = Kind> {
    let Target {
        kind, subresource, ..
    } = target;
    let aliases = ALIASES.iter().filter(move |alias| {
        let of = alias.storage();
        of.group == kind.group && of.plural == kind.plural
    });
    let others = aliases.chain(kind.alias.as_ref().map(|alias| &alias.of));
    let all = kind.all_versions().chain(others.cloned());
    all.filter(move |kind| {
        let mut subresources = kind.subresources().iter();
        kind.is_served()
            && (subresource.is_empty() || subresources.any(|one| one.name() == subresource))
    })
}

fn valid(selector: &Result<LabelSelector, SelectorError>) -> Checked<&LabelSelector> {
    selector
        .as_ref()
        .map_err(|error| StatusError::internal(&error.to_string()))
}

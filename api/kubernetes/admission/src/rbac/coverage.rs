//! Compares two lists of rules: which permissions of one does the other lack?

use encoding::go::go_quote;
use std::collections::{BTreeMap, BTreeSet};
use types::access::Rule;

/// The combinations of group, resource, name or URL, and verb that one comparison may visit.
pub const MAX_PERMISSIONS: usize = 100_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the rules expand to more than {MAX_PERMISSIONS} permissions, which is too many to check; split the role, or use the verb escalate or bind"
)]
pub struct TooManyPermissions;

/// The permissions of `wanted` that `held` lacks, as one rule each.
pub fn missing(held: &[Rule], wanted: &[Rule]) -> Result<Vec<Rule>, TooManyPermissions> {
    let count = wanted
        .iter()
        .map(permissions)
        .fold(0, usize::saturating_add);
    if count > MAX_PERMISSIONS {
        return Err(TooManyPermissions);
    }
    let mut missing = Vec::new();
    for rule in wanted.iter().filter(|rule| permissions(rule) > 0) {
        for group in rule.api_groups.iter() {
            for resource in &rule.resources {
                missing_on_resource(held, rule, group, resource, &mut missing);
            }
        }
        for url in &rule.urls {
            let is_held = |verb: &str| {
                held.iter()
                    .any(|own| own.has_verb(verb) && own.has_url(url))
            };
            let verbs = rule.verbs.iter().filter(|verb| !is_held(verb));
            missing.extend(verbs.map(|verb| Rule {
                verbs: vec![verb.clone()],
                urls: vec![url.clone()],
                ..Rule::default()
            }));
        }
    }
    Ok(missing)
}

fn permissions(rule: &Rule) -> usize {
    (rule.api_groups.len())
        .saturating_mul(rule.resources.len())
        .saturating_mul(rule.resource_names.len().max(1))
        .saturating_add(rule.urls.len())
        .saturating_mul(rule.verbs.len())
}

fn missing_on_resource(
    held: &[Rule],
    rule: &Rule,
    group: &str,
    resource: &str,
    missing: &mut Vec<Rule>,
) {
    let split = resource.split_once('/').filter(|(_, sub)| !sub.is_empty());
    let (parent, subresource) = split.unwrap_or((resource, ""));
    let applies = |own: &&Rule| own.has_group(group) && own.has_resource(parent, subresource);
    let held = Vec::from_iter(held.iter().filter(applies));
    let mut names = Vec::from_iter(rule.resource_names.iter().map(|name| Some(name.as_str())));
    if names.is_empty() {
        names.push(None);
    }
    for verb in &rule.verbs {
        for &name in &names {
            if !(held.iter()).any(|own| own.has_verb(verb) && own.has_name(name)) {
                missing.push(Rule {
                    verbs: vec![verb.clone()],
                    api_groups: vec![group.to_owned()],
                    resources: vec![resource.to_owned()],
                    resource_names: Vec::from_iter(name.map(str::to_owned)),
                    urls: Vec::new(),
                });
            }
        }
    }
}

/// The result of [`missing`] as Kubernetes prints it: sorted lines, with the verbs of one resource merged.
pub fn describe(missing: &[Rule]) -> String {
    let (mut merged, mut lines) = (BTreeMap::new(), BTreeSet::new());
    for rule in missing {
        if rule.urls.is_empty() {
            let key = (&rule.api_groups, &rule.resources, &rule.resource_names);
            let add = |first: &mut Rule| first.verbs.extend_from_slice(&rule.verbs);
            (merged.entry(key).and_modify(add)).or_insert_with(|| rule.clone());
        } else {
            lines.insert(line(rule));
        }
    }
    lines.extend(merged.values().map(line));
    Vec::from_iter(lines).join("\n")
}

fn line(rule: &Rule) -> String {
    let fields = [
        ("APIGroups", &rule.api_groups),
        ("Resources", &rule.resources),
        ("NonResourceURLs", &rule.urls),
        ("ResourceNames", &rule.resource_names),
        ("Verbs", &rule.verbs),
    ];
    let set = fields.iter().filter(|(_, list)| !list.is_empty());
    let set = set.map(|(name, list)| format!("{name}:{}", quoted_list(list)));
    format!("{{{}}}", Vec::from_iter(set).join(", "))
}

/// Go's `%q` of a list.
pub(crate) fn quoted_list(list: &[String]) -> String {
    let quoted = Vec::from_iter(list.iter().map(|item| go_quote(item)));
    format!("[{}]", quoted.join(" "))
}

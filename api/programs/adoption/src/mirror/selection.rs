//! Chooses what to follow: the source's resources, less what the user excludes and what the mirror may not read.

use std::collections::{BTreeMap, BTreeSet};

use apiserver::registry::mirror::scope::Scope;
use apiserver::secrets::SECRETS;
use kinds::catalog::Catalog;
use serde_json::Value;
use types::json::{items, text};

use super::rights::{FOLLOW, GET, Rights};
use crate::source::{DEFINITIONS, Discovered, Resource, Source, SourceError, discover};

const NAMESPACES: &str = "namespaces";

#[derive(Clone, Default)]
pub struct Selection {
    /// Empty for all.
    pub namespaces: BTreeSet<String>,
    /// Each is a kind as kubectl takes it, `*.GROUP`, or `namespace/NAME`.
    pub excluded: Vec<String>,
    pub records_secret_values: bool,
}

#[derive(Default)]
pub(super) struct Selected {
    pub found: Discovered,
    /// By part.
    pub followed: BTreeMap<String, Resource>,
    pub scope: Scope,
    /// The recorded resources that are confirmed to exist no longer.
    pub removed: BTreeSet<String>,
    /// Made up for the kinds that nothing recorded describes.
    pub definitions: BTreeMap<String, Value>,
}

impl Selection {
    /// Fails if a name is wrong, or nothing would be recorded.
    pub async fn check(&self, source: &Source) -> Result<(), SourceError> {
        let Selected {
            found,
            followed,
            scope,
            ..
        } = self.select(&mut Rights::new(source.clone())).await?;
        if let Some(word) = self.unknown(&found).next() {
            return Err(SourceError::new(format!(
                "--exclude {word} is none of its kinds; give KIND, KIND.GROUP, *.GROUP or namespace/NAME"
            )));
        }
        match scope.namespaces.iter().find(|name| {
            followed
                .values()
                .all(|it| it.namespace != **name || it.is_polled)
        }) {
            Some(name) => Err(SourceError::new(format!(
                "this user may list and watch nothing in the namespace {name}; name the right ones with --namespace"
            ))),
            None => Ok(()),
        }
    }

    pub(super) fn unknown(&self, found: &Discovered) -> impl Iterator<Item = &String> {
        self.excluded.iter().filter(|word| {
            namespace_in(word).is_none()
                && !found
                    .entries
                    .iter()
                    .any(|(name, entry)| names(word, name, entry))
        })
    }

    pub(super) async fn select(&self, rights: &mut Rights) -> Result<Selected, SourceError> {
        let reads_definitions = rights.allows(GET, DEFINITIONS, "").await?;
        let found = discover(&rights.source, reads_definitions).await?;
        let wanted = found.resources.keys().filter(|name| {
            !self
                .excluded
                .iter()
                .any(|word| names(word, name, &found.entries[*name]))
        });
        let (inside, outside): (Vec<_>, Vec<_>) = wanted
            .cloned()
            .partition(|it| found.entries[it]["namespaced"] == true);
        let mut scope = Scope {
            namespaces: self.namespaces.clone(),
            excluded_namespaces: self
                .excluded
                .iter()
                .filter_map(|it| namespace_in(it))
                .collect(),
            ..Scope::default()
        };
        let mut parts =
            BTreeMap::from([(String::new(), rights.followed(outside.clone(), "").await?)]);
        if scope.namespaces.is_empty() {
            let allowed = rights.followed(inside.clone(), "").await?;
            if allowed
                .iter()
                .any(|it| Catalog::builtin().by_resource(it).is_some())
                || allowed.len() == inside.len()
            {
                parts.entry(String::new()).or_default().extend(allowed)
            } else {
                scope.namespaces = [rights.source.namespace().to_owned()].into();
            }
        }
        let watches_namespaces = rights.allows(FOLLOW, NAMESPACES, "").await?;
        for namespace in &(&scope.namespaces - &scope.excluded_namespaces) {
            let mut allowed = rights.followed(inside.clone(), namespace).await?;
            if outside.contains(&NAMESPACES.to_owned())
                && (watches_namespaces || rights.allows(GET, NAMESPACES, namespace).await?)
            {
                allowed.push(NAMESPACES.to_owned());
            }
            parts
                .entry(String::new())
                .or_default()
                .retain(|it| it != NAMESPACES);
            parts.insert(namespace.clone(), allowed);
        }
        let mut followed = BTreeMap::new();
        for (name, resource) in &found.resources {
            let (with, without): (Vec<_>, Vec<_>) =
                parts.keys().partition(|it| parts[*it].contains(name));
            match with.first() {
                None => scope.unrecorded.extend([name.clone()]),
                Some(all) if all.is_empty() => {}
                Some(_) => scope.unrecorded.extend(
                    without
                        .iter()
                        .filter(|it| !it.is_empty())
                        .map(|it| format!("{name}@{it}")),
                ),
            }
            for namespace in with {
                let resource = Resource {
                    is_stub: name == SECRETS && !self.records_secret_values,
                    namespace: namespace.clone(),
                    field_selector: field_selector(&scope, name, namespace, inside.contains(name)),
                    is_polled: name == NAMESPACES && !watches_namespaces,
                    ..resource.clone()
                };
                followed.insert(resource.part(), resource);
            }
        }
        Ok(Selected {
            found,
            followed,
            scope,
            ..Selected::default()
        })
    }
}

fn field_selector(scope: &Scope, resource: &str, namespace: &str, is_namespaced: bool) -> String {
    let field = match (resource, namespace) {
        (NAMESPACES, "") => "name",
        (NAMESPACES, name) => return format!("metadata.name={name}"),
        (_, "") if is_namespaced => "namespace",
        _ => return String::new(),
    };
    Vec::from_iter(
        scope
            .excluded_namespaces
            .iter()
            .map(|it| format!("metadata.{field}!={it}")),
    )
    .join(",")
}

fn namespace_in(word: &str) -> Option<String> {
    let (kind, name) = word.split_once('/')?;
    (matches!(kind, "ns" | "namespace" | NAMESPACES) && !name.is_empty()).then(|| name.to_owned())
}

/// Whether a word of `--exclude` means the resource that has this entry in discovery.
fn names(word: &str, resource: &str, entry: &Value) -> bool {
    let group = resource.split_once('/').map(|it| it.0);
    let name = match word.split_once('.') {
        Some((_, other)) if Some(other) != group => return false,
        Some(("*", _)) => return true,
        Some((name, _)) => name,
        None => word,
    };
    items(&entry["shortNames"])
        .iter()
        .chain([&entry["name"], &entry["kind"]])
        .any(|it| text(it).eq_ignore_ascii_case(name))
}

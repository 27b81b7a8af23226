//! The table of declared live state: `live_state.yaml`, and the entries that administrators add in a ConfigMap.

use eventstore::{Key, Object, View};
use kinds::catalog::Catalog;
use kinds::kind::Kind;
use serde::Deserialize;
use serde_json::Value;
use types::error::StatusError;
use types::json::{ensure_map, entries, items, take_from, text};

use crate::notes::Note;
use crate::reason::{Reason, Warning};
use past::Read;
use past::Version;
use past::desired::contains;

const MAX_POINTER_BYTES: usize = 512;

#[derive(Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
pub struct LiveState {
    objects: Vec<Entry>,
    pub autoscalers: Vec<Autoscaler>,
    deployment_tools: Vec<String>,
    /// The kinds that an administrator has named, and that the cluster does not have.
    #[serde(skip)]
    pub unknown: Vec<UnknownKind>,
}

#[derive(Clone)]
pub struct UnknownKind {
    /// The ConfigMap, and the key in it.
    pub source: Key,
    pub entry: String,
    pub word: String,
}

#[derive(Clone, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Autoscaler {
    pub resource: String,
    /// The JSON pointer of a reference with `kind` and `name`.
    pub target: String,
}

/// An object must meet all given conditions. Without `fields` and `without_status`, the whole object is live state.
#[derive(Clone, Default, Deserialize)]
#[serde(rename_all = "camelCase", default, deny_unknown_fields)]
struct Entry {
    why: String,
    resources: Vec<String>,
    name_suffixes: Vec<String>,
    manager: Option<String>,
    labels: std::collections::BTreeMap<String, String>,
    has: Vec<String>,
    at_least: Option<usize>,
    /// Makes it a lock.
    holder: Option<String>,
    fields: Vec<String>,
    without_status: bool,
}

impl Entry {
    fn covers(&self, resource: &str) -> bool {
        self.resources.is_empty() || self.resources.iter().any(|it| it == resource)
    }

    fn matches(&self, key: &Key, object: &Value) -> bool {
        let metadata = &object["metadata"];
        self.covers(&key.resource)
            && (self.name_suffixes.is_empty()
                || self.name_suffixes.iter().any(|it| key.name.ends_with(it)))
            && self.manager.iter().all(|name| {
                items(&metadata["managedFields"])
                    .iter()
                    .any(|it| it["manager"] == *name)
            })
            && self
                .labels
                .iter()
                .all(|(name, value)| metadata["labels"][name] == *value)
            && self.has.iter().filter_map(|it| object.pointer(it)).count()
                >= self.at_least.unwrap_or(self.has.len())
    }

    fn is_whole(&self) -> bool {
        self.fields.is_empty() && !self.without_status
    }
}

/// Takes `apps/statefulsets`, `apps/v1/statefulsets`, `v1/configmaps`, and every word that kubectl takes.
fn kind_of<'a>(catalog: &'a Catalog, word: &str) -> Option<&'a Kind> {
    let without_version = || match Vec::from_iter(word.split('/'))[..] {
        ["v1", name] => catalog.by_word(name),
        [group, _, name] => catalog.by_word(&format!("{name}.{group}")),
        _ => None,
    };
    let kind = catalog.by_resource(word).or_else(|| catalog.by_word(word));
    kind.or_else(without_version)
}

impl LiveState {
    pub fn builtin() -> Self {
        Self::parse(include_str!("live_state.yaml")).expect("every script test parses this table")
    }

    /// Fails if an administrator's entries are invalid, because ignoring them could revert a lock.
    pub fn of(view: &View, catalog: &Catalog) -> Read<Self> {
        let (mut table, key) = (
            Self::builtin(),
            Key::new("configmaps", "kube-system", "reckon-live-state"),
        );
        for (name, yaml) in entries(&view.get(&key).map_or_default(|it| it.to_value())["data"]) {
            if text(yaml).trim().is_empty() {
                continue;
            }
            let mut more = Self::parse(text(yaml)).map_err(|why| {
                StatusError::bad_request(format!(
                    "{name} in {key} is invalid: {why}; correct or remove it"
                ))
            })?;
            let of_objects = more.objects.iter_mut().flat_map(|it| &mut it.resources);
            for word in of_objects.chain(more.autoscalers.iter_mut().map(|it| &mut it.resource)) {
                match kind_of(catalog, word) {
                    Some(kind) => *word = kind.resource(),
                    None => table.unknown.push(UnknownKind {
                        source: key.clone(),
                        entry: name.clone(),
                        word: word.clone(),
                    }),
                }
            }
            table.objects.extend(more.objects);
            table.autoscalers.extend(more.autoscalers);
            table.deployment_tools.extend(more.deployment_tools);
        }
        Ok(table)
    }

    pub(crate) fn unknown_kinds(&self) -> impl Iterator<Item = Note> {
        self.unknown.iter().map(|it| {
            let warning = Warning::UnknownLiveKind {
                entry: it.entry.clone(),
                word: it.word.clone(),
            };
            Note::new(&it.source, Reason::Warning(warning))
        })
    }

    fn parse(yaml: &str) -> Result<Self, String> {
        let table: Self = serde_json::from_value(encoding::yaml::parse(yaml.as_bytes())?.0)
            .map_err(|error| error.to_string())?;
        let pointers = table
            .objects
            .iter()
            .flat_map(|it| it.has.iter().chain(&it.fields).chain(&it.holder));
        if let Some(wrong) = pointers
            .chain(table.autoscalers.iter().map(|it| &it.target))
            .find(|it| !it.starts_with('/') || it.len() > MAX_POINTER_BYTES)
        {
            return Err(format!(
                "{wrong:?} is not a JSON pointer, such as /spec/selector"
            ));
        }
        if table.objects.iter().any(|it| {
            it.why.is_empty() || it.is_whole() && it.matches(&Key::new("", "", ""), &Value::Null)
        }) {
            return Err("each entry of objects needs why, and a condition or fields".to_owned());
        }
        Ok(table)
    }

    /// Why the whole object is live state, if it is.
    pub fn reason(&self, key: &Key, object: &Value) -> Option<&str> {
        Some(
            &self
                .objects
                .iter()
                .find(|it| it.is_whole() && it.matches(key, object))?
                .why,
        )
    }

    /// Why a deleted object returns without its status, if it does.
    pub fn without_status(&self, key: &Key, object: &Value) -> Option<&str> {
        Some(
            &self
                .objects
                .iter()
                .find(|it| it.without_status && it.matches(key, object))?
                .why,
        )
    }

    /// Empty for a lock that is free. None: the object is not a declared lock.
    pub fn holder(&self, object: &Object) -> Option<String> {
        // Avoids parsing most objects.
        let may_have = |pointer: &String| {
            contains(
                object,
                &format!(
                    "{}\":",
                    segment(pointer.rsplit('/').next().unwrap_or_default())
                ),
            )
        };
        let mut locks = self
            .objects
            .iter()
            .filter(|it| it.holder.is_some() && it.covers(&object.key.resource));
        let value = std::cell::LazyCell::new(|| object.to_value());
        let lock = locks.find(|it| {
            (it.has.is_empty() || it.has.iter().any(may_have)) && it.matches(&object.key, &value)
        })?;
        let holder = value.pointer(lock.holder.as_ref()?).map_or("", text);
        let record: Value = serde_json::from_str(holder).unwrap_or_default();
        Some(
            record["holderIdentity"]
                .as_str()
                .unwrap_or(holder)
                .to_owned(),
        )
    }

    /// The resources that entries of locks name.
    pub fn lock_resources(&self) -> impl Iterator<Item = &String> {
        self.objects
            .iter()
            .filter(|it| it.holder.is_some())
            .flat_map(|it| &it.resources)
    }

    /// Gives `new` the live fields of `last`, and describes those that differed.
    pub fn keep_fields(&self, key: &Key, last: &Value, new: &mut Value) -> Vec<Reason> {
        let mut kept = Vec::new();
        for entry in self.objects.iter().filter(|it| it.matches(key, last)) {
            for pointer in &entry.fields {
                if last.pointer(pointer) != new.pointer(pointer) && copy(last, new, &pointer[1..]) {
                    kept.push(Reason::LiveField {
                        pointer: pointer.clone(),
                        why: entry.why.clone(),
                    });
                }
            }
        }
        kept
    }

    pub fn is_deployment_tool(&self, version: &Version) -> bool {
        version
            .manager()
            .is_some_and(|manager| self.deployment_tools.iter().any(|tool| *tool == *manager))
    }
}

fn segment(escaped: &str) -> String {
    escaped.replace("~1", "/").replace("~0", "~")
}

/// Creates the maps on the way. False if `to` lacks a list item on the way.
fn copy(from: &Value, to: &mut Value, path: &str) -> bool {
    let (first, rest) = path.split_once('/').unwrap_or((path, ""));
    let name = segment(first);
    if from.is_array() || to.is_array() {
        let item = name
            .parse::<usize>()
            .ok()
            .and_then(|index| from.get(index).zip(to.get_mut(index)));
        return item.is_some_and(|(from, to)| !rest.is_empty() && copy(from, to, rest));
    }
    ensure_map(to);
    if rest.is_empty() {
        take_from(from, to, &name);
        return true;
    }
    copy(&from[&name], &mut to[&name], rest)
}

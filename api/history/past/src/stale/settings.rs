//! Whether a pod started with a value that is taken back: of a ConfigMap or a Secret, or a default of a LimitRange or a ServiceAccount.
//!
//! A program may read a mounted file only once, so files count like variables. Revisions decide, because a node's clock may differ.
//! That clock only tells whether a container that waited through an undo started before or after it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use eventstore::{Key, Object};
use serde_json::{Map, Value, json};
use types::json::{entries, items, text};
use types::pod::references::{self, Place, Source};

use super::pod::Start;
use super::{Gap, Pod, Search};
use crate::history::Read;

pub(super) const LIMIT_RANGES: &str = "limitranges";
pub(super) const SERVICE_ACCOUNTS: &str = "serviceaccounts";
/// The fields of a ServiceAccount that admission gives to a pod that lacks its own.
const PULL_SECRETS: &str = "imagePullSecrets";
const MOUNTS_TOKEN: &str = "automountServiceAccountToken";

/// Of one namespace.
const MAX_LIMIT_RANGES: usize = 100;

type Values = Map<String, Value>;

pub(super) struct Settings<'a> {
    search: Search<'a>,
    /// Of the changed objects, by their revisions.
    versions: BTreeMap<u64, Offer>,
}

/// What one version of a changed object gives to a pod.
struct Offer {
    /// None if the object is deleted.
    names: Option<BTreeSet<String>>,
    /// The names whose values are neither the present ones nor those from before the change.
    others: BTreeSet<String>,
}

impl Offer {
    fn has_all(&self, required: &Source) -> bool {
        let names = self.names.as_ref();
        names.is_some_and(|names| required.keys().iter().all(|key| names.contains(*key)))
    }
}

/// How a pod gets values from a changed object.
enum Use<'a> {
    Data(Source<'a>),
    Account,
    Defaults,
}

impl<'a> Settings<'a> {
    pub fn new(search: Search<'a>) -> Self {
        Self {
            search,
            versions: BTreeMap::new(),
        }
    }

    /// The first changed object whose value the pod has. Those of which that cannot be told are added to `gaps`.
    pub fn carried_by(&mut self, pod: &Pod, gaps: &mut BTreeSet<(Key, Gap)>) -> Read<Option<Key>> {
        let reader = self.search.reader;
        let mut unknown = Vec::new();
        for (key, how) in self.uses(pod) {
            let (is_carried, is_cut) = reader.noting_cuts(|| match &how {
                Use::Data(source) => self.carries_data(pod, &key, source),
                Use::Account => self.carries_account(pod, &key),
                Use::Defaults => self.carries_defaults(pod, &key),
            })?;
            if is_carried {
                return Ok(Some(key));
            }
            if is_cut {
                unknown.push((key, pod.gap()));
            }
        }

        gaps.extend(unknown);
        Ok(None)
    }

    fn uses<'p>(&self, pod: &'p Pod) -> Vec<(Key, Use<'p>)> {
        let namespace = &pod.stored.key.namespace;
        let changed = self.search.changed;
        let mut uses = Vec::new();

        for source in references::sources(&pod.value, &pod.stored.key.name) {
            if source.is_data() {
                let name = source.reference.name.clone();
                let key = Key::new(source.reference.resource, namespace.clone(), name);
                uses.push((key, Use::Data(source)));
            }
        }
        let account = text(&pod.value["spec"]["serviceAccountName"]);
        let account = Key::new(SERVICE_ACCOUNTS, namespace.clone(), account);
        uses.push((account, Use::Account));
        uses.retain(|(key, _)| changed.contains(key));

        if takes_defaults(&pod.value) {
            let from = changed.range(Key::new(LIMIT_RANGES, namespace.clone(), "")..);
            let ranges =
                from.take_while(|it| it.resource == LIMIT_RANGES && it.namespace == *namespace);
            uses.extend(ranges.map(|key| (key.clone(), Use::Defaults)));
        }
        uses
    }

    fn carries_data(&mut self, pod: &Pod, key: &Key, source: &Source) -> Read<bool> {
        let reads = |status: &&Value| match source.place {
            Place::Environment { container, .. } => status["name"] == container,
            _ => true,
        };
        for status in pod.container_statuses().filter(reads) {
            let Some(start) = pod.start_of(status)? else {
                continue;
            };
            let required = required_sources(pod, status, key);
            if self.had_other_value(key, &source.keys(), &start, &required)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn carries_account(&mut self, pod: &Pod, key: &Key) -> Read<bool> {
        let Some(creation) = pod.creation()? else {
            return Ok(false);
        };

        let spec = &pod.value["spec"];
        let then = self.values(self.search.reader.object(key, creation)?.as_ref());
        let offered = then.get(PULL_SECRETS).map_or_default(items);
        let mut taken = Vec::new();
        if items(&spec[PULL_SECRETS]) == offered {
            taken.push(PULL_SECRETS);
        }
        if spec[MOUNTS_TOKEN].is_null() {
            taken.push(MOUNTS_TOKEN);
        }

        Ok(!taken.is_empty() && self.had_other_value(key, &taken, &Start::at(creation), &[])?)
    }

    fn carries_defaults(&mut self, pod: &Pod, key: &Key) -> Read<bool> {
        match pod.creation()? {
            Some(creation) => self.had_other_value(key, &[], &Start::at(creation), &[]),
            None => Ok(false),
        }
    }

    /// `names` are the values that the pod reads; empty for all. Only the versions that were current during the start are read, and one
    /// that lacks something `required` cannot be the one that the pod got.
    fn had_other_value(
        &mut self,
        key: &Key,
        names: &[&str],
        start: &Start,
        required: &[Source],
    ) -> Read<bool> {
        let Search { reader, since, .. } = self.search;
        for version in reader.changes(key, since, start.revisions.end - 1) {
            let version = version?;
            let revision = version.record.revision;
            if !self.versions.contains_key(&revision) {
                let offer = self.offer_at(key, revision)?;
                self.versions.insert(revision, offer);
            }

            let offer = &self.versions[&revision];
            let reads_all = names.is_empty() && !offer.others.is_empty();
            let reads_other = reads_all || names.iter().any(|name| offer.others.contains(*name));
            if reads_other && required.iter().all(|it| offer.has_all(it)) {
                return Ok(true);
            }

            let is_earlier = start.not_before.is_some_and(|it| version.event.time < it);
            if is_earlier || revision <= start.revisions.start {
                break;
            }
        }
        Ok(false)
    }

    fn offer_at(&self, key: &Key, revision: u64) -> Read<Offer> {
        let Search {
            reader,
            view,
            since,
            ..
        } = self.search;
        let now = self.values(view.get(key));
        let earlier = self.values(reader.object(key, since)?.as_ref());
        let object = reader.object(key, revision)?;
        let then = self.values(object.as_ref());

        let is_other = |name: &&String| {
            then.get(*name) != now.get(*name) && then.get(*name) != earlier.get(*name)
        };
        let names = then.keys().chain(now.keys());
        Ok(Offer {
            others: names.filter(is_other).cloned().collect(),
            names: object.map(|_| then.keys().cloned().collect()),
        })
    }

    fn values(&self, object: Option<&Arc<Object>>) -> Values {
        let value = object
            .and_then(|it| (self.search.open)(it))
            .unwrap_or_default();
        let data = entries(&value["data"]).chain(entries(&value["binaryData"]));
        let mut values = Values::from_iter(data.map(|(name, value)| (name.clone(), value.clone())));
        if !items(&value[PULL_SECRETS]).is_empty() {
            values.insert(PULL_SECRETS.to_owned(), value[PULL_SECRETS].clone());
        }
        if value[MOUNTS_TOKEN] == false {
            values.insert(MOUNTS_TOKEN.to_owned(), false.into());
        }
        for limit in items(&value["spec"]["limits"])
            .iter()
            .filter(|it| it["type"] == "Container")
        {
            if limit["default"].is_object() || limit["defaultRequest"].is_object() {
                values.insert(
                    "defaults".to_owned(),
                    json!([limit["default"], limit["defaultRequest"]]),
                );
            }
        }
        values
    }
}

/// The ConfigMaps, the ServiceAccount and the LimitRanges from which a pod may have values. `creation` is the pod's.
pub(super) fn sources_of(search: Search, pod: &Pod, creation: u64) -> Read<BTreeSet<Key>> {
    let sibling =
        |resource: &str, name: &str| Key::new(resource, pod.stored.key.namespace.clone(), name);
    let account = text(&pod.value["spec"]["serviceAccountName"]);
    let mut keys = BTreeSet::from([sibling(SERVICE_ACCOUNTS, account)]);

    for source in references::sources(&pod.value, &pod.stored.key.name) {
        if source.reference.resource == "configmaps" {
            keys.insert(sibling("configmaps", &source.reference.name));
        }
    }

    let ranges = sibling(LIMIT_RANGES, "");
    let then = search.reader.list_at(&ranges, creation, MAX_LIMIT_RANGES)?;
    keys.extend(then.iter().map(|it| it.key.clone()));
    keys.retain(Key::well_formed);
    Ok(keys)
}

/// The references to `key` without which the container cannot start. A restart needs no volume to be set up again.
fn required_sources<'p>(pod: &'p Pod, status: &Value, key: &Key) -> Vec<Source<'p>> {
    let mut sources = references::sources(&pod.value, &pod.stored.key.name);
    sources.retain(|source| {
        let is_needed = match source.place {
            Place::Environment { container, .. } => status["name"] == container,
            _ => status["restartCount"].as_i64().unwrap_or(0) == 0,
        };
        let reference = &source.reference;
        let is_same = key.resource == reference.resource && key.name == *reference.name;
        is_needed && is_same && source.is_data() && !source.is_optional()
    });
    sources
}

/// Whether a LimitRange has given it defaults, or would.
fn takes_defaults(pod: &Value) -> bool {
    let lacks_limits = |it: &Value| it["resources"]["limits"].is_null();
    pod["metadata"]["annotations"]["kubernetes.io/limit-ranger"].is_string()
        || items(&pod["spec"]["containers"]).iter().any(lacks_limits)
}

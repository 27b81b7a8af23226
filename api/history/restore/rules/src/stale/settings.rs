//! Whether a pod started with a value that is taken back: of a ConfigMap or a Secret, or a default of a LimitRange or a ServiceAccount.
//!
//! A program may read a mounted file only once, so files count like variables. Revisions decide, because a node's clock may differ.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use eventstore::{Key, Object};
use serde_json::{Map, Value, json};
use types::json::{entries, items, text};
use types::pod::references::{self, Place};

use super::Pod;
use crate::desired::contains;
use crate::history::Read;
use crate::inputs::Inputs;

pub(super) const LIMIT_RANGES: &str = "limitranges";
pub(super) const SERVICE_ACCOUNTS: &str = "serviceaccounts";
/// The fields of a ServiceAccount that admission gives to a pod that lacks its own.
const PULL_SECRETS: &str = "imagePullSecrets";
const MOUNTS_TOKEN: &str = "automountServiceAccountToken";
/// The newest versions of one object that are compared.
const MAX_VERSIONS: usize = 200;

type Values = Map<String, Value>;

pub(super) struct Settings<'a> {
    inputs: &'a Inputs<'a>,
    changed: &'a BTreeSet<Key>,
    known: BTreeMap<Key, Vec<Period>>,
}

/// The revisions in which an object had some values that are neither the present ones nor those from before the change.
struct Period {
    revisions: Range<u64>,
    names: BTreeSet<String>,
}

impl<'a> Settings<'a> {
    pub fn new(inputs: &'a Inputs<'a>, changed: &'a BTreeSet<Key>) -> Self {
        Self {
            inputs,
            changed,
            known: BTreeMap::new(),
        }
    }

    /// The first changed object whose value the pod has.
    pub fn carried_by(&mut self, pod: &Pod) -> Read<Option<Key>> {
        let namespace = &pod.stored.key.namespace;
        for source in references::sources(&pod.value, &pod.stored.key.name) {
            let key = Key::new(
                source.reference.resource,
                namespace.clone(),
                source.reference.name.clone(),
            );
            if !source.is_data() || !self.changed.contains(&key) {
                continue;
            }
            let reads = |status: &&Value| match source.place {
                Place::Environment { container, .. } => status["name"] == container,
                _ => true,
            };
            for status in super::containers(&pod.value).filter(reads) {
                if let Some(start) = self.start_of(pod, status)?
                    && self.had_other_value(&key, &source.keys(), &start)?
                {
                    return Ok(Some(key));
                }
            }
        }
        if let Some(account) = self.carried_account(pod)? {
            return Ok(Some(account));
        }
        let Some(creation) = pod.creation().filter(|_| takes_defaults(&pod.value)) else {
            return Ok(None);
        };
        let changed = self.changed;
        let ranges = changed.range(Key::new(LIMIT_RANGES, namespace.clone(), "")..);
        for key in ranges.take_while(|it| it.resource == LIMIT_RANGES && it.namespace == *namespace)
        {
            if self.had_other_value(key, &[], &(creation..creation + 1))? {
                return Ok(Some(key.clone()));
            }
        }
        Ok(None)
    }

    /// The pod's ServiceAccount, if that gave it a value that is taken back.
    fn carried_account(&mut self, pod: &Pod) -> Read<Option<Key>> {
        let spec = &pod.value["spec"];
        let namespace = pod.stored.key.namespace.clone();
        let key = Key::new(
            SERVICE_ACCOUNTS,
            namespace,
            text(&spec["serviceAccountName"]),
        );
        let Some(creation) = pod.creation().filter(|_| self.changed.contains(&key)) else {
            return Ok(None);
        };
        let then = self.values(self.inputs.writers.object(&key, creation)?.as_ref());
        let offered = then.get(PULL_SECRETS).map(items).unwrap_or_default();
        let mut taken = Vec::new();
        taken.extend((items(&spec[PULL_SECRETS]) == offered).then_some(PULL_SECRETS));
        taken.extend(spec[MOUNTS_TOKEN].is_null().then_some(MOUNTS_TOKEN));
        let is_carried =
            !taken.is_empty() && self.had_other_value(&key, &taken, &(creation..creation + 1))?;
        Ok(is_carried.then_some(key))
    }

    /// The revisions between the last report without a container's present run, and the first with it. None if it does not run and has
    /// not completed, because its next start reads the values again, or if it started before the change.
    fn start_of(&self, pod: &Pod, status: &Value) -> Read<Option<Range<u64>>> {
        let state = &status["state"];
        let completed = Some(&state["terminated"]).filter(|it| it["exitCode"] == 0);
        let Some(started) = completed.unwrap_or(&state["running"])["startedAt"].as_str() else {
            return Ok(None);
        };
        let has_run = |earlier: Arc<Object>| {
            let is_same = |it: &Value| {
                it["name"] == status["name"]
                    && entries(&it["state"]).any(|(_, run)| run["startedAt"] == started)
            };
            contains(&earlier, started) && super::containers(&earlier.to_value()).any(is_same)
        };
        for version in &pod.versions {
            let record = &version.record;
            if record.before == 0 {
                return Ok(Some(record.revision - 1..record.revision));
            }
            if !self
                .inputs
                .writers
                .object(&record.key, record.before)?
                .is_some_and(has_run)
            {
                return Ok(Some(record.before..record.revision));
            }
        }
        Ok(None)
    }

    /// `names` are the values that the pod reads; empty for all.
    fn had_other_value(&mut self, key: &Key, names: &[&str], during: &Range<u64>) -> Read<bool> {
        if !self.known.contains_key(key) {
            self.known.insert(key.clone(), self.periods(key)?);
        }
        Ok(self.known[key].iter().any(|period| {
            let overlaps =
                period.revisions.start < during.end && during.start < period.revisions.end;
            overlaps && (names.is_empty() || names.iter().any(|name| period.names.contains(*name)))
        }))
    }

    fn periods(&self, key: &Key) -> Read<Vec<Period>> {
        let Inputs {
            writers,
            view,
            since,
            ..
        } = *self.inputs;
        let now = self.values(view.get(key));
        let earlier = self.values(writers.object(key, since)?.as_ref());
        let mut periods = Vec::new();
        let mut end = u64::MAX;
        for version in writers.changes(key, since, u64::MAX).take(MAX_VERSIONS) {
            let start = version?.record.revision;
            let then = self.values(writers.object(key, start)?.as_ref());
            let is_other = |name: &&String| {
                then.get(*name) != now.get(*name) && then.get(*name) != earlier.get(*name)
            };
            let names =
                BTreeSet::from_iter(then.keys().chain(now.keys()).filter(is_other).cloned());
            if !names.is_empty() {
                periods.push(Period {
                    revisions: start..end,
                    names,
                });
            }
            end = start;
        }
        Ok(periods)
    }

    fn values(&self, object: Option<&Arc<Object>>) -> Values {
        let value = object
            .and_then(|it| self.inputs.caller.open(it))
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

/// Whether a LimitRange has given it defaults, or would.
fn takes_defaults(pod: &Value) -> bool {
    let lacks_limits = |it: &Value| it["resources"]["limits"].is_null();
    pod["metadata"]["annotations"]["kubernetes.io/limit-ranger"].is_string()
        || items(&pod["spec"]["containers"]).iter().any(lacks_limits)
}

//! Keeps the locks of pods that still run at the end of the backup, because handing one back would make two leaders.
//!
//! What records the leadership goes with the lock: the labels and annotations that the holders gave their own pods, and the ConfigMaps
//! or Endpoints that only they wrote beside a lock of that kind. All else that a leader wrote, such as an operator's work, goes back.

use super::{PODS, Plan, contains, is_running};
use eventstore::LEASES;
use eventstore::{Object, namespace_of};
use past::{Identity, Reader, Version};
use restore_rules::live_state::LiveState;
use serde_json::Value;
use std::cell::LazyCell;
use std::collections::BTreeSet;
use std::sync::Arc;
use types::error::StatusError;
use types::json::{ensure_map, entries, take_from};

const RENEWALS: usize = 5;
const LOCK: &str = "lock of a running pod";
const LEADER_STATE: &str = "written by a lock's holder";
/// Programs that have their lock in such an object have their shared state in others of its kind.
const STORES: [&str; 2] = ["configmaps", "endpoints"];

struct RunningPod<'a> {
    object: &'a Object,
    /// The user name of its service account.
    user: String,
}

impl<'a> RunningPod<'a> {
    fn read(object: &'a Arc<Object>) -> Option<Self> {
        let pod = object.to_value();
        let account = pod["spec"]["serviceAccountName"]
            .as_str()
            .unwrap_or("default");
        let user = format!("system:serviceaccount:{}:{account}", object.key.namespace);
        is_running(&pod).then_some(Self { object, user })
    }
}

/// The programs that hold one lock, and their writes after the moment `at`.
struct Holders<'a> {
    identities: BTreeSet<Identity>,
    reader: &'a Reader,
    at: u64,
}

pub(super) fn keep(
    plan: &mut Plan,
    reader: &Reader,
    table: &LiveState,
    at: u64,
) -> Result<(), StatusError> {
    let end = plan.end;
    let running =
        LazyCell::new(|| Vec::from_iter(end.list(PODS, None).filter_map(RunningPod::read)));
    let is_later = |object: &&Arc<Object>| object.revision() > at && !object.is_terminating();
    for lock in end.objects().filter(is_later) {
        let key = &lock.key;
        let has_namespace = namespace_of(key).is_none_or(|it| plan.objects.contains_key(&it));
        if key.hidden() || [PODS, "events"].contains(&key.resource.as_str()) || !has_namespace {
            continue;
        }
        let Some(identities) = holders(reader, table, lock)? else {
            continue;
        };
        let holders = Holders {
            identities,
            reader,
            at,
        };
        let declared = table.holder(lock);
        let pods = Vec::from_iter(
            running
                .iter()
                .filter(|pod| holders.include(pod, lock, declared.as_deref())),
        );
        let returns = |object: &Object| plan.objects.contains_key(&object.key);
        if !pods.iter().any(|pod| returns(lock) || returns(pod.object)) {
            continue;
        }
        holders.keep_lock(plan, lock, declared.is_some())?;
        for pod in pods {
            holders.keep_marks(plan, pod.object)?;
        }
        if declared.is_none() || !STORES.contains(&key.resource.as_str()) {
            continue;
        }
        for other in end
            .list(&key.resource, Some(key.namespace.as_str()))
            .filter(is_later)
        {
            if !plan.has(other) && holders.alone_wrote(other)? {
                plan.put(other);
                plan.not_rolled_back(&other.key, LEADER_STATE);
            }
        }
    }
    Ok(())
}

impl Holders<'_> {
    fn include(&self, pod: &RunningPod, lock: &Object, declared: Option<&str>) -> bool {
        let name = pod.object.key.name.as_str();
        let has_account = self.identities.iter().any(|(user, _)| *user == pod.user);
        match declared {
            // client-go's users append `_` and a random id to the pod's name.
            Some(holder) => {
                has_account
                    || (holder.split('_').next() == Some(name)
                        && pod.object.key.namespace == lock.key.namespace)
            }
            // An operator also writes its custom resources steadily, but does not name itself in them.
            None => {
                has_account
                    && (STORES.contains(&lock.key.resource.as_str()) || contains(lock, name))
            }
        }
    }

    fn keep_lock(
        &self,
        plan: &mut Plan,
        lock: &Arc<Object>,
        is_declared: bool,
    ) -> Result<(), StatusError> {
        let key = &lock.key;
        if plan.has(lock) {
            return Ok(());
        }
        let is_annotated = is_declared && key.resource != LEASES && plan.objects.contains_key(key);
        if is_annotated && !self.alone_wrote(lock)? {
            let last = lock.to_value();
            plan.edit(key, |past| {
                take_from(&last["metadata"], &mut past["metadata"], "annotations");
                // The leader's address.
                take_from(&last, past, "subsets");
            })?;
        } else {
            plan.put(lock);
        }
        plan.not_rolled_back(key, LOCK);
        Ok(())
    }

    /// Keeps each label and annotation of a pod that a holder was the last to change.
    fn keep_marks(&self, plan: &mut Plan, pod: &Object) -> Result<(), StatusError> {
        let Some(past) = plan.objects.get(&pod.key) else {
            return Ok(());
        };
        let (past, last) = (past.to_value(), pod.to_value());
        let (mut open, mut kept) = (different_marks(&past, &last), Vec::new());
        for version in self.versions(pod)? {
            if open.is_empty() {
                break;
            }
            let before = match version.record.before {
                revision if revision <= self.at => None,
                revision => self.reader.object(&pod.key, revision)?,
            };
            let before = before.map(|before| before.to_value());
            for mark in different_marks(before.as_ref().unwrap_or(&past), &last) {
                if open.remove(&mark) && self.wrote(&version) {
                    kept.push(mark);
                }
            }
        }
        let is_changed = plan.edit(&pod.key, |pod| {
            for (map, name) in kept {
                ensure_map(&mut pod["metadata"][map]);
                take_from(&last["metadata"][map], &mut pod["metadata"][map], &name);
            }
        })?;
        if is_changed {
            plan.not_rolled_back(&pod.key, LEADER_STATE);
        }
        Ok(())
    }

    fn alone_wrote(&self, object: &Object) -> Result<bool, StatusError> {
        let mut edits = self.versions(object)?;
        edits.retain(Version::is_edit);
        Ok(!edits.is_empty() && edits.iter().all(|edit| self.wrote(edit)))
    }

    fn wrote(&self, version: &Version) -> bool {
        version
            .identity()
            .is_some_and(|writer| self.identities.contains(&writer))
    }

    /// Newest first.
    fn versions(&self, object: &Object) -> Result<Vec<Version>, StatusError> {
        self.reader.up_to(object, self.at)
    }
}

/// The labels and annotations that differ, each as its map's name and its own.
fn different_marks(one: &Value, other: &Value) -> BTreeSet<(&'static str, String)> {
    let mut marks = BTreeSet::new();
    for map in ["labels", "annotations"] {
        let (one, other) = (&one["metadata"][map], &other["metadata"][map]);
        let names = entries(one).chain(entries(other)).map(|(name, _)| name);
        marks.extend(
            names
                .filter(|name| one[name] != other[name])
                .map(|name| (map, name.clone())),
        );
    }
    marks
}

/// The programs that have lately held `object`. A recovery cannot ask, so an undeclared object that one client has rewritten
/// [`RENEWALS`] times in a row is protected too. None: it is neither.
fn holders(
    reader: &Reader,
    table: &LiveState,
    object: &Object,
) -> Result<Option<BTreeSet<Identity>>, StatusError> {
    let mut versions = reader.recent(object)?;
    versions.retain(|it| it.is_edit() && !it.is_restore() && !table.is_deployment_tool(it));
    let renewals = versions
        .windows(RENEWALS)
        .filter(|run| run.iter().all(|it| it.identity() == run[0].identity()));
    let mut holders = BTreeSet::from_iter(renewals.filter_map(|run| run[0].identity()));
    if holders.is_empty() && table.holder(object).is_none() {
        return Ok(None);
    }
    holders.extend(
        versions
            .iter()
            .filter(|it| it.is_by_service_account())
            .filter_map(Version::identity),
    );
    Ok(Some(holders))
}

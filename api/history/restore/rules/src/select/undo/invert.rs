//! Computes each changed object without the selected changes, by inverting them newest first on top of its live version.

use super::cascade::with_owner;
use super::conflicts::Earlier;
use super::{Undo, creates};
use crate::answers::Answers;
use crate::caller::Caller;
use crate::dependents::{Dependents, Link, owner_uids};
use crate::inputs::Context;
use crate::live_state::LiveState;
use crate::notes::Notes;
use crate::reason::{Conflict, Notice, Reason};
use crate::scope::Scope;
use crate::select::synced::Synced;
use crate::take_back::BEYOND_GIT;
use crate::volumes::{CLAIMS, volume_of};
use past::Moment;
use past::desired::{desired_state, with_body};
use past::revert::{only_fields, revert};
use past::{Read, Reader, Version};

use eventstore::{Folded, Key, Object, View};
use kinds::catalog::Catalog;
use serde_json::Value;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use types::error::StatusError;
use types::json::{ensure_map, take_from};

/// None: the object does not exist.
type Target = Option<Arc<Object>>;

pub struct Inverse {
    /// The live state with the inverted objects.
    pub past: Moment,
    /// The objects that the selected changes concern, without those that the request keeps.
    pub changed: BTreeSet<Key>,
    /// Those whose live version is their inverted one.
    pub without_effect: BTreeSet<Key>,
    /// The objects that were never stored in their inverted form.
    pub merged: BTreeSet<Key>,
    pub notes: Notes,
}

impl Inverse {
    /// For a restore, which takes its moment as it is.
    pub fn none(past: Moment) -> Self {
        Self {
            past,
            changed: BTreeSet::new(),
            without_effect: BTreeSet::new(),
            merged: BTreeSet::new(),
            notes: Notes::default(),
        }
    }
}

impl Undo {
    /// Also sets `scope` to the objects concerned. Each plan needs a new inverse, because others may have written meanwhile.
    pub(crate) fn invert(
        &mut self,
        context: &Context,
        catalog: &Catalog,
        scope: &mut Scope,
    ) -> Read<Inverse> {
        let Context {
            caller,
            table,
            answers,
            reader,
            view,
            restored,
            ..
        } = *context;
        let is_done = |key: &Key| restored.contains_key(key) && self.targets.contains_key(key);
        let Expanded {
            changes,
            dependents,
            mut orphans,
        } = self.with_cascades(reader, view, &is_done)?;
        let unselected = Vec::from_iter(
            answers
                .reverted
                .iter()
                .filter(|key| !changes.contains_key(key)),
        );
        let mut inverter = Inverter {
            undo: self,
            catalog,
            reader,
            synced: Synced::new(reader, catalog),
            caller,
            table,
            answers,
            notes: self.warnings.iter().cloned().collect(),
            conflicts: 0,
            merged: BTreeSet::new(),
        };
        let mut targets = BTreeMap::new();
        let mut without_effect = BTreeSet::new();
        for (key, mut changes) in changes.into_iter().filter(|(key, _)| !scope.excludes(key)) {
            let live = if !restored.contains_key(&key) {
                view.get(&key).cloned()
            } else if is_done(&key) {
                targets.insert(key.clone(), self.targets[&key].clone());
                continue;
            } else {
                // It was written before the undo was resumed.
                reader.object(&key, self.at)?
            };
            changes.sort_by_key(|change| change.revision);
            let live = live.filter(|live| !live.is_terminating());
            let mut lost_owners = orphans.remove(&key).unwrap_or_default();
            lost_owners.sort_by_key(|(was, _)| Reverse(was.revision()));
            let mut target = live.clone();
            // An owner returns at the point where it was lost, because an earlier selected change may have added it.
            for (was, owner) in lost_owners {
                let earlier = changes.partition_point(|it| it.revision <= was.revision());
                target = inverter.invert_all(&changes.split_off(earlier), target)?;
                if let Some(orphan) = target.as_mut().filter(|target| target.uid() == was.uid()) {
                    *orphan = with_owner(orphan, &was, owner)?;
                }
            }
            let target = inverter.invert_all(&changes, target)?;
            if target == live && !restored.contains_key(&key) {
                without_effect.insert(key.clone());
            }
            if target != live || dependents.contains(&key) {
                targets.insert(key, target);
            }
        }
        for key in unselected {
            let target = if is_done(key) {
                self.targets[key].clone()
            } else {
                self.lost_version(reader, view, key)?
            };
            targets.extend(target.map(|it| (key.clone(), Some(it))));
        }
        inverter.keep_parents_of_others(view, &mut targets)?;
        let Inverter { notes, merged, .. } = inverter;
        scope.keys = targets.keys().cloned().collect();
        scope.selected = scope.keys.difference(&dependents).cloned().collect();
        self.targets = targets;

        let changed = self.keys().filter(|key| !scope.excludes(key));
        Ok(Inverse {
            changed: changed.cloned().collect(),
            without_effect,
            past: Moment::now(view.clone()).with(self.targets.clone()),
            notes,
            merged,
        })
    }

    /// For an object that the request reverts without a selected change: its last version, if it has gone or was made again since.
    fn lost_version(&self, reader: &Reader, view: &View, key: &Key) -> Result<Target, StatusError> {
        let live = view.get(key).filter(|it| !it.is_terminating());
        let was = match reader.newest(key, self.since, Version::is_alive)? {
            None if live.is_none() => reader.newest(key, u64::MAX, Version::is_alive)?,
            was => was,
        };
        match was {
            None if live.is_none() => Err(StatusError::bad_request(format!(
                "cannot revert {key}: history has no such object"
            ))),
            Some(was) if live.is_none_or(|it| it.uid() != was.uid()) => {
                reader.last(&was, Version::is_alive).map(Some)
            }
            _ => Ok(None),
        }
    }

    fn with_cascades(
        &self,
        reader: &Reader,
        view: &View,
        is_done: &dyn Fn(&Key) -> bool,
    ) -> Result<Expanded, StatusError> {
        let (mut changes, mut dependents) = (self.changes.clone(), self.followers.clone());
        let mut orphans = BTreeMap::<_, Vec<_>>::new();
        for cascade in &self.cascades {
            let effects = cascade.effects(reader, view, is_done, &self.changes)?;
            for change in effects
                .changes
                .into_iter()
                .filter(|it| cascade.returns || self.changes.contains_key(&it.key))
            {
                dependents.insert(change.key.clone());
                changes.entry(change.key.clone()).or_default().push(change);
            }
            for (was, owner) in effects.orphans.into_iter().filter(|_| cascade.returns) {
                dependents.insert(was.key.clone());
                changes.entry(was.key.clone()).or_default();
                orphans
                    .entry(was.key.clone())
                    .or_default()
                    .push((was, owner));
            }
        }
        Ok(Expanded {
            changes,
            dependents,
            orphans,
        })
    }
}

/// The selected changes and their cascades.
struct Expanded {
    changes: BTreeMap<Key, Vec<Folded>>,
    dependents: BTreeSet<Key>,
    /// Each object before it lost an owner, and that owner.
    orphans: BTreeMap<Key, Vec<(Arc<Object>, uuid::Uuid)>>,
}

/// An object's changes after a selected one, newest first.
#[derive(Default)]
pub(super) struct Later {
    pub versions: Vec<Version>,
    /// There are more, and any of them may be a user's.
    pub is_cut: bool,
}

impl Later {
    fn may_have_edit(&self) -> bool {
        self.is_cut || self.versions.iter().any(Version::is_edit)
    }
}

pub(super) struct Inverter<'a> {
    undo: &'a Undo,
    catalog: &'a Catalog,
    pub reader: &'a Reader,
    synced: Synced<'a>,
    pub caller: &'a dyn Caller,
    table: &'a LiveState,
    pub answers: &'a Answers,
    pub notes: Notes,
    /// The conflicts that have been noted.
    pub conflicts: usize,
    merged: BTreeSet<Key>,
}

impl Inverter<'_> {
    /// `changes` are in the order of their revisions.
    fn invert_all(&mut self, changes: &[Folded], current: Target) -> Result<Target, StatusError> {
        changes
            .iter()
            .try_rfold(current, |target, change| self.invert(change, target))
    }

    /// `current` is the object with the newer selected changes inverted already.
    fn invert(&mut self, change: &Folded, current: Target) -> Result<Target, StatusError> {
        let (before, after) = (
            change.before.as_ref(),
            change
                .after
                .as_ref()
                .filter(|after| !after.is_terminating()),
        );
        let fields = &self.undo.only_fields;
        if !fields.is_empty() && (before.is_none() || after.is_none()) {
            return Ok(current);
        }
        if after.is_none() && current.is_none() {
            self.merged.remove(&change.key);
            return Ok(before.cloned());
        }
        let Some([mut old, mut new, now]) =
            self.open(&change.key, [before, after, current.as_ref()])
        else {
            return Ok(self.invert_unread(change, current));
        };
        if !fields.is_empty() {
            old = only_fields(&old, &new, fields);
        }
        // Later writes of live state are no conflict, because the planner leaves it anyway.
        if !self.answers.reverts_live_state(&change.key) && current.is_some() {
            if self.table.reason(&change.key, &now).is_some() {
                return Ok(before.cloned());
            }
            if after.is_some() {
                self.table.keep_fields(&change.key, &now, &mut new);
            }
        }
        if before.is_some() && after.is_some() && desired_state(&old) == desired_state(&new) {
            return Ok(current);
        }
        let Some(current) = current else {
            return after.map_or(Ok(None), |after| self.invert_deleted(change, after));
        };
        let same_uid = after
            .or(before)
            .is_some_and(|object| object.uid() == current.uid());
        let is_unchanged =
            same_uid && after.is_some() && desired_state(&new) == desired_state(&now);
        let later = if is_unchanged {
            Later::default()
        } else {
            self.others(&current, change.revision)?
        };
        // An object that a restore has brought back is the same one to its users.
        let is_same = same_uid
            || self
                .reader
                .up_to(&current, change.revision)?
                .last()
                .is_some_and(Version::is_restore);
        let is_edited = |stored: &Value| later.may_have_edit() && content(stored) != content(&now);
        let why = match (before, after) {
            (Some(_), None) if same_uid => return Ok(Some(current)),
            // An earlier run has brought it back, or a built-in controller has, as with a namespace's default ServiceAccount.
            (Some(before), None) if !later.may_have_edit() => {
                return Ok(Some(before.clone()));
            }
            // The planner has rules for a Node that was made again, and for a claim that has lost its volume so.
            (Some(before), None)
                if change.key.resource == "nodes"
                    || change.key.resource == CLAIMS
                        && volume_of(&old).is_some_and(|it| Some(it) != volume_of(&now)) =>
            {
                return Ok(Some(before.clone()));
            }
            (Some(_), None) if !is_edited(&old) => return Ok(Some(current)),
            (Some(_), None) if self.is_synced_again(&change.key, [&old, &now], &later)? => {
                self.notes
                    .add(&change.key, Reason::Notice(Notice::SyncedAgain));
                return Ok(Some(current));
            }
            (_, None) => Conflict::CreatedAgain,
            _ if !is_same => Conflict::DeletedAndCreatedAgain,
            (None, _) if is_edited(&new) => Conflict::ChangedSinceCreation,
            (None, _) => return Ok(None),
            (Some(_), Some(_)) => {
                return self
                    .merge(change, &current, [old, new, now], &later)
                    .map(Some);
            }
        };
        let earlier = if before.is_some() {
            Earlier::Present
        } else {
            Earlier::Absent
        };
        Ok(if self.decide(&change.key, why, &later.versions, earlier) {
            before.cloned()
        } else {
            Some(current)
        })
    }

    /// Whether Argo CD or Flux alone has made the present object, and git has all that the deleted one had. A Service's clients find its
    /// new cluster IP by its name.
    fn is_synced_again(&self, key: &Key, [old, now]: [&Value; 2], later: &Later) -> Read<bool> {
        let has_only_new_address =
            key.resource == "services" && without_cluster_ips(old) == without_cluster_ips(now);
        let is_beyond_git = BEYOND_GIT.contains(&&*key.resource) && !has_only_new_address;
        if later.is_cut || is_beyond_git || self.answers.reverts(key) {
            return Ok(false);
        }

        for edit in later.versions.iter().filter(|it| it.is_edit()) {
            if !self.synced.is_linked(edit)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// A later deletion is a conflict, unless the object's creation is undone too. `after` is the version that the change left.
    fn invert_deleted(
        &mut self,
        change: &Folded,
        after: &Arc<Object>,
    ) -> Result<Target, StatusError> {
        if creates(&self.undo.changes, after) {
            return Ok(None);
        }
        let later = self.reader.later(after).collect::<Read<Vec<_>>>()?;
        if self.decide(&change.key, Conflict::Deleted, &later, Earlier::Present) {
            self.invert(change, Some(self.reader.last(after, Version::is_alive)?))
        } else {
            Ok(None)
        }
    }

    /// For a Secret whose values cannot be compared. The planner skips it with the reason, unless it is only to be deleted.
    fn invert_unread(&mut self, change: &Folded, current: Target) -> Target {
        let revision = |object: &Target| object.as_ref().map(|object| object.revision());
        if revision(&change.after) == revision(&current) || self.caller.masks(&change.key) {
            return change.before.clone();
        }
        let why = Conflict::NotDecryptable;
        let earlier = if change.before.is_some() {
            Earlier::Present
        } else {
            Earlier::Absent
        };
        if self.decide(&change.key, why, &[], earlier) {
            change.before.clone()
        } else {
            current
        }
    }

    fn merge(
        &mut self,
        change: &Folded,
        current: &Arc<Object>,
        [old, new, now]: [Value; 3],
        later: &Later,
    ) -> Result<Arc<Object>, StatusError> {
        let (key, kind) = (&change.key, self.catalog.by_resource(&change.key.resource));
        if kind.is_some_and(|kind| kind.webhook().is_some())
            && [&old, &new]
                .iter()
                .any(|it| it["apiVersion"] != now["apiVersion"])
        {
            if let Some(earlier) = &change.before
                && self.decide(key, Conflict::Converted, &[], Earlier::Present)
            {
                return Ok(earlier.clone());
            }
            return Ok(current.clone());
        }
        let known = self.conflicts;
        let mut result = now.clone();
        let mut conflicts = revert(kind, [&old, &new], &mut result, &|_| false);
        if !conflicts.is_empty() {
            self.mask_values(key, [&old, &new, &now], &mut conflicts);
            let reverted = self.decide_fields(change, &conflicts, later)?;
            result = now.clone();
            revert(kind, [&old, &new], &mut result, &|path| {
                reverted.contains(path)
            });
        }
        if result == now {
            return Ok(current.clone());
        }
        if desired_state(&result) == desired_state(&old) {
            take_from(&old["metadata"], &mut result["metadata"], "managedFields");
        } else {
            self.merged.insert(key.clone());
            if self.conflicts == known {
                kinds::patch::ownership::shift(&mut result, &new, &old);
            }
        }
        with_body(current, &result).map(Arc::new)
    }

    /// Withdraws each deletion that would take along what somebody else has written.
    fn keep_parents_of_others(
        &mut self,
        view: &View,
        targets: &mut BTreeMap<Key, Target>,
    ) -> Result<(), StatusError> {
        let (now, mut dependents) = (Moment::now(view.clone()), Dependents::default());
        let deleted = targets.iter().filter(|(_, target)| target.is_none());
        let deleted = Vec::from_iter(
            deleted
                .filter_map(|(key, _)| view.get(key))
                .filter(|live| !live.is_terminating()),
        );
        for parent in deleted {
            for dependent in dependents.of(self.catalog, &now, parent, true)? {
                let (key, link) = (&dependent.object.key, &dependent.link);
                match (targets.get(key), link) {
                    (Some(None), _) => continue,
                    (Some(Some(target)), Link::Owner(uid)) if !owner_uids(target).contains(uid) => {
                        continue;
                    }
                    _ => {}
                }
                let Later {
                    versions: mut edits,
                    is_cut,
                } = self.others(&dependent.object, 0)?;
                // What an operator has made for an owner goes with it.
                edits.retain(|edit| {
                    edit.is_edit()
                        && !(matches!(link, Link::Owner(_)) && edit.is_by_service_account())
                });
                if edits.is_empty() && !is_cut {
                    continue;
                }
                let mut why = Conflict::HasDependent(Some(key.clone()));
                if !self.caller.sees(key) {
                    why = Conflict::HasDependent(None);
                    edits.clear();
                }
                let earlier = if crate::finalizers::foreign(&dependent.object).is_empty() {
                    Earlier::Absent
                } else {
                    Earlier::AbsentForGood
                };
                if !self.decide(&parent.key, why, &edits, earlier) {
                    targets.remove(&parent.key);
                    break;
                }
            }
        }
        Ok(())
    }

    /// The object's changes after a revision that are neither selected nor the undo's own.
    fn others(&self, object: &Object, after: u64) -> Read<Later> {
        let reader = self.reader;
        let (mut versions, is_cut) = reader.noting_cuts(|| reader.up_to(object, after))?;
        versions.retain(|it| {
            !self.undo.events.contains(&it.event.last) && it.event.intent != self.undo.intent
        });
        Ok(Later { versions, is_cut })
    }

    /// In plaintext; an absent version is null. None: one cannot be decrypted, or the caller could test guesses of its values.
    fn open(&self, key: &Key, versions: [Option<&Arc<Object>>; 3]) -> Option<[Value; 3]> {
        if self.caller.masks(key) {
            return None;
        }
        let [old, new, now] = versions.map(|version| match version {
            Some(object) => self.caller.open(object),
            None => Some(Value::Null),
        });
        Some([old?, new?, now?])
    }
}

fn without_cluster_ips(service: &Value) -> Value {
    let mut content = content(service);
    ensure_map(&mut content["spec"])
        .retain(|field, _| field != "clusterIP" && field != "clusterIPs");
    content
}

/// The desired state without what controllers attach to an object.
fn content(object: &Value) -> Value {
    let mut content = desired_state(object);
    ensure_map(&mut content["metadata"])
        .retain(|field, _| field != "finalizers" && field != "ownerReferences");
    content
}

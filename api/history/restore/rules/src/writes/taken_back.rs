//! Finds the steps that a manager of Argo CD or Flux will take back. They are still written, but their objects are not back. A step
//! that it only may take back gets a warning.
//!
//! A manager is judged as the plan leaves it. Its revision says nothing, because any later commit changes that while the mistake stays
//! in force. What counts is what it last wrote, and what its status lists.

use std::collections::BTreeMap;

use eventstore::{Key, Object};
use gitops::{Deviation, Link, Links, Manager, Name, Pause};
use past::{Read, Version, owners, retained};
use serde_json::Value;

use super::Planner;
use crate::reason::{Notice, Reason, Risk};
use crate::step::Action;
use crate::take_back::{ManagerName, Remedy, TakeBack};
use crate::volumes::CLAIMS;

/// A step that makes an object differ from its manager's source.
struct Drift {
    manager: Manager,
    deviation: Deviation,
    /// Of the manager's write that the step takes back.
    link: Option<Link>,
}

/// Whether a manager corrects a drift.
enum Reaction {
    Will(TakeBack),
    /// It would, but has failed at its last attempt.
    May(TakeBack),
    /// Not until somebody acts, or a hold ends.
    NotNow,
}

enum Finding {
    Drift(Box<Drift>),
    /// The object names a manager that the cluster does not have.
    Absent(Key),
    /// The object is nobody's, or its manager has no objection.
    None,
}

impl Planner<'_> {
    pub(super) fn foresee_managers(&mut self) -> Read<()> {
        let steps = self.plan.steps.iter().chain(&self.replacements);
        let written = BTreeMap::from_iter(steps.map(|step| (step.key.clone(), step.action)));
        let links = Links::new(self.inputs.reader);

        let mut taken_back = BTreeMap::new();
        let mut in_doubt = BTreeMap::new();
        for (key, action) in &written {
            // The deletion of an object that is replaced is no deviation.
            if self.replacements.iter().any(|it| it.key == *key) {
                continue;
            }
            self.warn_of_idle_manager(key);

            let object = self.planned_or_live(key);
            match self.finding(&links, key, *action, &object)? {
                Finding::Drift(drift) => match self.reaction(key, &object, &drift) {
                    Reaction::Will(it) => taken_back.extend([(key.clone(), it)]),
                    Reaction::May(it) => in_doubt.extend([(key.clone(), it)]),
                    Reaction::NotNow => {}
                },
                Finding::Absent(manager) => self.notify(key, Notice::ManagerAbsent(manager)),
                Finding::None => {}
            }
        }

        self.add_cascades(&links, &written, &mut in_doubt);
        for (key, take_back) in &in_doubt {
            self.protect_data(key, take_back, Risk::FailingManager);
        }

        self.add_cascades(&links, &written, &mut taken_back);
        self.note_taken_back(taken_back);
        Ok(())
    }

    fn finding(&self, links: &Links, key: &Key, action: Action, object: &Value) -> Read<Finding> {
        let live = self.inputs.view.get(key);
        let Some(live) = live.filter(|_| !self.presumed.cancelled.contains_key(key)) else {
            return self.of_return(links, key, object);
        };
        if action == Action::Delete {
            return self.of_deletion(links, live, object);
        }

        // An earlier annotation gives the object back to a manager that may not want it.
        let present = self.inputs.shown(live);
        let known = links.names(&present);
        if links.names(object).iter().any(|it| !known.contains(it))
            && let Finding::Drift(drift) = self.of_return(links, key, object)?
        {
            return Ok(Finding::Drift(drift));
        }
        self.of_update(links, live, &present, object)
    }

    fn of_return(&self, links: &Links, key: &Key, object: &Value) -> Read<Finding> {
        let inputs = self.inputs;
        let names = links.names(object);
        let Some(manager) = self.manager_named(&names, object)? else {
            let name = names.into_iter().find(|it| !it.is_ambiguous);
            return Ok(name.map_or(Finding::None, |it| Finding::Absent(it.key)));
        };
        if manager.wants(object) || self.changes_target(&manager) {
            return Ok(Finding::None);
        }

        let mut link = None;
        if let Some(was) = inputs.past.get(key)?.filter(|_| !inputs.is_upload)
            && let Some(deletion) = inputs.reader.deletion(&was)?
        {
            link = self.link_of_deletion(links, &deletion)?;
        }
        Ok(drift(manager, Deviation::Extra, link))
    }

    /// An object may have gone with its namespace, before its manager came to delete it.
    fn link_of_deletion(&self, links: &Links, deletion: &Version) -> Read<Option<Link>> {
        if let Some(link) = links.of(deletion)? {
            return Ok(Some(link));
        }

        let namespace = Key::namespace_object(deletion.record.key.namespace.clone());
        let reader = self.inputs.reader;
        let then = reader.object(&namespace, deletion.record.revision)?;
        if then.is_none_or(|it| !it.is_terminating()) {
            return Ok(None);
        }
        let last = reader.newest(&namespace, deletion.record.revision, Version::is_alive)?;
        match last.map(|it| reader.deletion(&it)).transpose()?.flatten() {
            Some(start) => links.of(&start),
            None => Ok(None),
        }
    }

    fn of_deletion(&self, links: &Links, live: &Object, object: &Value) -> Read<Finding> {
        let manager = self.manager_named(&links.names(object), object)?;
        let Some(manager) = manager.filter(|it| it.wants(object) && !self.changes_target(it))
        else {
            return Ok(Finding::None);
        };

        let versions = self.inputs.reader.up_to(live, self.inputs.since)?;
        let creation = versions.last().filter(|it| it.record.before == 0);
        let link = creation.map(|it| links.of(it)).transpose()?.flatten();
        Ok(drift(manager, Deviation::Missing, link))
    }

    fn of_update(
        &self,
        links: &Links,
        live: &Object,
        present: &Value,
        target: &Value,
    ) -> Read<Finding> {
        let inputs = self.inputs;
        if links.names(present).is_empty() {
            return Ok(Finding::None);
        }

        // Newest first. The first says what the manager wants, and the last that the step reverts says since when.
        let mut writes = Vec::new();
        for version in inputs.reader.up_to(live, inputs.since)? {
            writes.extend(links.of(&version)?.map(|link| (version, link)));
        }
        let Some((newest, link)) = writes.first() else {
            return Ok(Finding::None);
        };
        let Some(manager) = self.planned_manager(&link.key) else {
            return Ok(Finding::Absent(link.key.clone()));
        };

        let shown_at = |revision: u64| -> Read<Value> {
            let object = inputs.reader.object(&live.key, revision)?;
            Ok(object.map_or_default(|it| inputs.shown(&it)))
        };
        let written = shown_at(newest.record.revision)?;
        if !manager.wants(present) || !manager.notices(&written, present, target) {
            return Ok(Finding::None);
        }

        let mut guilty = link;
        for (version, link) in writes.iter().rev() {
            if manager.notices(&shown_at(version.record.revision)?, present, target) {
                guilty = link;
                break;
            }
        }
        // The write followed from an edit of the manager or of its input, which this run takes back too.
        if self.changes_target(&manager) && !matches!(guilty.origin, gitops::Origin::Commit) {
            return Ok(Finding::None);
        }
        Ok(drift(manager, Deviation::Changed, Some(guilty.clone())))
    }

    /// A drift that may stay gets a warning.
    fn reaction(&mut self, key: &Key, object: &Value, drift: &Drift) -> Reaction {
        let take_back = TakeBack {
            manager: ManagerName::from(&drift.manager),
            deviation: drift.deviation,
            remedy: Remedy::of(drift.link.as_ref()),
            resumed_by: drift.manager.resumed_by(&|key| self.planned(key)),
        };
        let pause = self.pause(&drift.manager);
        let corrects = drift.manager.corrects(object, drift.deviation);
        if pause.is_none() && corrects {
            return Reaction::Will(take_back);
        }

        let notice = Notice::NotInSource {
            take_back: Box::new(take_back.clone()),
            pause,
        };
        self.notify(key, notice);
        if pause == Some(Pause::LastAttemptFailed) && corrects {
            return Reaction::May(take_back);
        }
        Reaction::NotNow
    }

    /// What goes with an object that is deleted again: the objects of a manager, the contents of a namespace, and dependents.
    fn add_cascades(
        &self,
        links: &Links,
        written: &BTreeMap<Key, Action>,
        taken_back: &mut BTreeMap<Key, TakeBack>,
    ) {
        let is_deleted = |it: &TakeBack| it.deviation == Deviation::Extra;
        if !taken_back.values().any(is_deleted) {
            return;
        }

        let remaining = written
            .iter()
            .filter(|(_, action)| **action != Action::Delete);
        let mut parents = Vec::from_iter(remaining.map(|(key, _)| (key, self.parents(links, key))));
        loop {
            let count = parents.len();
            parents.retain(|(key, parents)| {
                let mut above = parents.iter().filter_map(|it| taken_back.get(it));
                let Some(cause) = above.find(|it| is_deleted(it)).cloned() else {
                    return true;
                };
                taken_back.insert((*key).clone(), cause);
                false
            });
            if parents.len() == count {
                return;
            }
        }
    }

    /// The objects whose deletion takes this one along.
    fn parents(&self, links: &Links, key: &Key) -> Vec<Key> {
        let object = self.planned_or_live(key);
        let names = links.names(&object).into_iter();
        let managers = names.filter_map(|it| self.planned_manager(&it.key));
        let managers = managers.filter(|it| it.lists(&object) && it.takes_along(&object));

        let mut parents = Vec::from_iter(managers.map(|it| it.key));
        parents.extend(owners::all(self.inputs.catalog, &object).map(|it| it.key));
        parents.extend(eventstore::namespace_of(key));
        parents.retain(|it| it != key);
        parents
    }

    /// A claim or a namespace that would be deleted again is a question, until the request reverts it by name.
    fn note_taken_back(&mut self, taken_back: BTreeMap<Key, TakeBack>) {
        for (key, take_back) in taken_back {
            self.protect_data(&key, &take_back, Risk::Manager);

            let is_asked = loses_data(&key, &take_back) && !self.inputs.answers.reverts(&key);
            let take_back = Box::new(take_back);
            self.note(
                &key,
                Reason::TakenBack {
                    take_back,
                    is_asked,
                },
            );
        }
    }

    /// Has the volumes retained of the claims that would go with this object.
    fn protect_data(&mut self, key: &Key, take_back: &TakeBack, risk: Risk) {
        if !loses_data(key, take_back) {
            return;
        }
        if key.resource == CLAIMS {
            self.at_risk.insert(key.clone(), risk);
            return;
        }

        // An update may give a live namespace back to a manager, with claims that are not in scope.
        let inside = self.overlay.list(CLAIMS, &key.name);
        self.at_risk.extend(inside.map(|it| (it.key.clone(), risk)));
    }

    /// A manager whose earlier source returns, but that will not apply it by itself.
    fn warn_of_idle_manager(&mut self, key: &Key) {
        let Some(manager) = self.planned_manager(key) else {
            return;
        };
        let is_edit = self.inputs.view.get(key).is_some() && self.changes_target(&manager);
        if is_edit && self.pause(&manager).is_some_and(Pause::is_hold) {
            self.notify(key, Notice::ManagerIdle);
        }
    }

    /// The first of the named managers that exists. A label that others set too counts only if that manager has listed the object.
    fn manager_named(&self, names: &[Name], object: &Value) -> Read<Option<Manager>> {
        for name in names {
            let Some(manager) = self.planned_manager(&name.key) else {
                continue;
            };
            if !name.is_ambiguous || manager.lists(object) {
                return Ok(Some(manager));
            }

            let then = retained(self.inputs.moment.get(&name.key))?.flatten();
            if then
                .and_then(|it| Manager::new(&it))
                .is_some_and(|it| it.lists(object))
            {
                return Ok(Some(manager));
            }
        }
        Ok(None)
    }

    fn planned_manager(&self, key: &Key) -> Option<Manager> {
        let planned = self.overlay.get(key).filter(|it| !it.is_terminating())?;
        Manager::new(planned)
    }

    /// Whether this run brings the manager back, or changes what it applies. Its status is then about another source.
    fn changes_target(&self, manager: &Manager) -> bool {
        let key = &manager.key;
        let live = self.inputs.view.get(key).and_then(|it| Manager::new(it));
        self.inputs.restored.contains_key(key)
            || live.is_none_or(|it| it.target() != manager.target())
            || manager.inputs().iter().any(|it| self.changes_input(it))
    }

    fn changes_input(&self, key: &Key) -> bool {
        self.inputs.restored.contains_key(key)
            || gitops::is_edited(self.inputs.view.get(key), self.overlay.get(key))
    }

    fn pause(&self, manager: &Manager) -> Option<Pause> {
        manager.pause(&|key| self.planned(key), self.inputs.env.now)
    }

    fn planned(&self, key: &Key) -> Option<Value> {
        Some(self.overlay.get(key)?.to_value())
    }

    /// In plaintext, because a Secret's annotations are encrypted.
    fn planned_or_live(&self, key: &Key) -> Value {
        let object = self.overlay.get(key).or(self.inputs.view.get(key));
        object.map_or_default(|it| self.inputs.shown(it))
    }
}

fn loses_data(key: &Key, take_back: &TakeBack) -> bool {
    take_back.deviation == Deviation::Extra && matches!(&*key.resource, CLAIMS | "namespaces")
}

fn drift(manager: Manager, deviation: Deviation, link: Option<Link>) -> Finding {
    Finding::Drift(Box::new(Drift {
        manager,
        deviation,
        link,
    }))
}

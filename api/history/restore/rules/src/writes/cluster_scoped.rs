//! The cluster-scoped objects that restored ones need. A deleted class returns, because it affects only the objects that name it.
//! Anything else could grant rights or affect other namespaces, so it is only named, with the command that restores it.

use super::{Inputs, Planner};
use crate::needs::{self, CLUSTER_ROLES};
use crate::reason::{Outside, OutsideChange, Reason, RestoreMoment, Warning};
use crate::scope::list;
use crate::step::Action;
use crate::volumes::VOLUMES;
use eventstore::{Key, Object};
use kinds::kind::Nature;
use past::desired::desired_state;
use std::collections::BTreeSet;
use std::sync::Arc;
use types::error::StatusError;

impl Planner<'_> {
    pub(super) fn create_classes(&mut self) -> Result<(), StatusError> {
        let Inputs {
            catalog,
            past,
            view,
            scope,
            caller,
            ..
        } = *self.inputs;
        let written = self
            .plan
            .steps
            .iter()
            .filter(|step| step.action != Action::Delete);
        let written = written.filter_map(|step| self.overlay.get(&step.key));
        let mut needed = BTreeSet::from_iter(written.flat_map(|object| needs::of(object)));
        needed.retain(|key| {
            key.resource != CLUSTER_ROLES
                && view.get(key).is_none()
                && !scope.covers(key)
                && !scope.excludes(key)
        });
        for key in needed.iter().filter(|_| caller.is_administrator()) {
            if let Some(kind) = catalog.by_resource(&key.resource)
                && let Some(was) = past.get(key)?
                && !was.is_terminating()
                && !needs::is_default_class(&was.to_value())
            {
                self.create(kind, &was)?;
            }
        }
        Ok(())
    }

    /// Warns of each related object outside the scope that is not as it was.
    pub(super) fn name_cluster_scoped(&mut self) -> Result<(), StatusError> {
        let Inputs {
            past,
            view,
            scope,
            since,
            caller,
            reader,
            ..
        } = *self.inputs;
        let mut related = self.serving_objects()?;
        for was in self.plan.objects.iter().flat_map(|it| it.past.values()) {
            for key in needs::of(was)
                .into_iter()
                .filter(|key| view.get(key).is_none())
            {
                // An undo's past has only what it changes, and a team sees no cluster-scoped object.
                let is_unlisted = self.inputs.request.undo.is_some() || !caller.sees(&key);
                if is_unlisted && reader.object(&key, since)?.is_some() {
                    let warning = Warning::NeedsDeleted(self.outside(&key));
                    self.plan.notes.add(&was.key, Reason::Warning(warning));
                }
                related.insert(key);
            }
        }
        for key in related
            .iter()
            .filter(|key| !scope.covers(key) && !scope.excludes(key))
        {
            let state = |object: &Arc<Object>| {
                (!object.is_terminating()).then(|| desired_state(&object.to_value()))
            };
            let what = match (
                past.get(key)?.as_ref().and_then(state),
                view.get(key).and_then(state),
            ) {
                (was, is) if was == is => continue,
                (_, None) => OutsideChange::Deleted,
                (None, _) => OutsideChange::Newer,
                _ => OutsideChange::Changed,
            };
            let warning = Warning::BelongsButOutside(self.outside(key), what);
            self.note(key, Reason::Warning(warning));
        }
        Ok(())
    }

    /// The objects that refer to a namespace or an object in scope, now or in the past, and their ClusterRoles.
    fn serving_objects(&self) -> Result<BTreeSet<Key>, StatusError> {
        let Inputs {
            catalog,
            past,
            view,
            scope,
            ..
        } = *self.inputs;
        let mut serving = BTreeSet::new();
        let Some(namespace) = &scope.namespace else {
            return Ok(serving);
        };
        let is_covered = |name: &str| {
            ["serviceaccounts", "services"]
                .iter()
                .any(|it| scope.covers(&Key::new(*it, namespace.as_str(), name)))
        };
        let kinds = catalog
            .stored()
            .filter(|kind| !kind.namespaced && kind.nature == Nature::Desired);
        for resource in kinds
            .map(|kind| kind.resource())
            .filter(|resource| resource != VOLUMES)
        {
            let Some(past) = past::retained(list(past, &resource, None))? else {
                continue;
            };
            // An upload has only some of the backup's objects, so nothing can be said of the others.
            let live = view
                .list(&resource, None)
                .filter(|_| !self.inputs.is_upload);
            for object in past
                .iter()
                .chain(live)
                .filter(|it| needs::serves(it, namespace, &is_covered))
            {
                serving.extend(needs::of(object).into_iter().chain([object.key.clone()]));
            }
        }
        Ok(serving)
    }

    fn outside(&self, key: &Key) -> Outside {
        let is_of_backup = self.inputs.is_upload;
        let revision = if is_of_backup {
            self.inputs.past.revision()
        } else {
            self.inputs.since
        };
        Outside {
            key: key.clone(),
            moment: RestoreMoment {
                revision,
                is_of_backup,
            },
        }
    }
}

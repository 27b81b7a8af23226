//! Turns the outcome of a mirror's dry run into writes for its source: as steps for `--apply-to`, and as manifests for kubectl.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use apiserver::registry::mirror::{Gap, OPEN_GAPS, Origin};
use apiserver::request::RequestContext;
use eventstore::{Key, Object, View};
use past::Moment;
use past::desired::written_fields;
use protocol::{Manifests, ObjectPatch, SourcePlan, SourceStep};
use restore_rules::dependents::Dependents;
use restore_rules::manifest;
use restore_rules::notes::Notes;
use restore_rules::reason::{Reason, Warning};
use restore_rules::step::{Action, Step};
use restore_rules::volumes::{CLAIMS, VOLUMES};
use serde_json::Value;
use types::definition::DEFINITIONS;
use types::error::StatusError;

use audit::viewer::Viewer;

/// Of the objects before they are reduced to their changes.
const MAX_BYTES: usize = 32 << 20;

/// A mirror's dry run.
pub(super) struct Mirrored {
    /// The state that it began with.
    pub before: View,
    origin: Origin,
    /// Its steps so far, each with whether it leaves dependents.
    order: Vec<(Key, Action, bool)>,
}

impl Mirrored {
    pub fn new(before: View) -> Self {
        Self {
            origin: Origin::of(&before).unwrap_or_default(),
            before,
            order: Vec::new(),
        }
    }

    pub fn record(&mut self, event: &[Step]) {
        self.order.extend(
            event
                .iter()
                .map(|it| (it.key.clone(), it.action, it.orphans)),
        );
    }

    pub fn manifests(
        &self,
        call: &RequestContext,
        viewer: &Viewer,
        after: &View,
        notes: &mut Notes,
    ) -> Result<Manifests, StatusError> {
        let steps = self.steps(call, viewer, after, notes)?;
        let keys = Vec::from_iter(steps.iter().map(|it| Key::from(&it.key)));
        call.registry()
            .access_log()
            .read(&call.sender(), &keys, "restore");
        let namespaces = keys
            .iter()
            .filter_map(|it| self.before.get(&eventstore::namespace_of(it)?));
        let mut namespaces = BTreeMap::from_iter(
            namespaces.map(|it| (it.key.name.to_string(), it.uid().to_string())),
        );
        namespaces.extend(
            (!self.origin.id.is_empty())
                .then(|| ("kube-system".to_owned(), self.origin.id.clone())),
        );
        let plan = SourcePlan {
            url: self.origin.url.clone(),
            namespaces,
            steps,
        };
        let (mut manifests, uids) = (Manifests::default(), plan.new_uids());
        for (step, key) in plan.steps.iter().zip(&keys) {
            if step.wanted.is_null() {
                manifests.delete.push(step.key.clone());
                continue;
            }
            manifests.replaces |= step.recorded.is_null() && self.before.get(key).is_some();
            let (documents, patch) = manifest::of(
                call.catalog.by_resource(&key.resource),
                &step.recorded,
                &uids.resolve(&step.wanted),
            );
            manifests.apply.extend(documents);
            manifests.patches.extend(patch.map(|patch| ObjectPatch {
                key: step.key.clone(),
                patch,
            }));
            notes.extend(super::helm::warning(key, &step.recorded));
        }
        Ok(Manifests {
            source: plan,
            ..manifests
        })
    }

    fn steps(
        &self,
        call: &RequestContext,
        viewer: &Viewer,
        after: &View,
        notes: &mut Notes,
    ) -> Result<Vec<SourceStep>, StatusError> {
        let (mut steps, mut deleted, mut written, mut bytes) =
            (Vec::new(), BTreeSet::new(), BTreeSet::new(), 0);
        let mut open = |object: &Arc<Object>| {
            bytes += object.bytes.len();
            if bytes > 2 * MAX_BYTES {
                return Err(StatusError::bad_request(format!(
                    "the manifests would exceed {} MiB; restore one namespace or kind at a time",
                    MAX_BYTES >> 20
                )));
            }
            let value = call.registry().secrets().open(object)?.to_value();
            Ok(manifest::named(
                written_fields(&value),
                &value,
                &["uid", "managedFields"],
            ))
        };
        let (mut dependents, now) = (Dependents::default(), Moment::now(self.before.clone()));
        for (key, action, orphans) in &self.order {
            if !viewer.sees(key) || viewer.masks(key) {
                notes.add(key, Reason::ValuesNotReadable);
                continue;
            }
            let (old, new) = (
                self.before.get(key),
                after.get(key).filter(|it| !it.is_terminating()),
            );
            let kept = old.filter(|old| new.is_some_and(|new| new.uid() == old.uid()));
            let step = SourceStep {
                key: key.into(),
                ..SourceStep::default()
            };
            if let Some(old) =
                old.filter(|_| kept.is_none() && *action != Action::Update && deleted.insert(key))
            {
                if !old.is_terminating() && self.has_unknown_contents(key) {
                    notes.add(key, Reason::MirrorDoesNotDelete);
                    continue;
                }
                let below = if *orphans {
                    Vec::new()
                } else {
                    dependents.of(&call.catalog, &now, old, true)?
                };
                let claims = below
                    .iter()
                    .map(|it| &it.object.key)
                    .chain([key])
                    .filter(|it| it.resource == CLAIMS && viewer.sees(it));
                steps.push(SourceStep {
                    recorded: open(old)?,
                    orphans: *orphans,
                    claims: claims.map(Into::into).collect(),
                    ..step.clone()
                });
                if key.resource == VOLUMES {
                    notes.add(key, Reason::Warning(Warning::MayDeleteVolumeData));
                }
            }
            if let Some(new) =
                new.filter(|_| (kept.is_some() || *action == Action::Create) && written.insert(key))
            {
                let (recorded, wanted) = (
                    kept.map(&mut open).transpose()?.unwrap_or_default(),
                    open(new)?,
                );
                if kept.is_none() && self.has_unknown_contents(key) {
                    notes.add(key, Reason::MirrorLacksContents);
                }
                if kept.is_some() || !comes_with_its_namespace(key, &wanted) {
                    steps.push(SourceStep {
                        recorded,
                        wanted,
                        ..step
                    });
                }
            }
        }
        Ok(steps)
    }

    fn has_unknown_contents(&self, key: &Key) -> bool {
        let contents = match (&*key.resource, key.name.split_once('.')) {
            ("namespaces", _) => Key::new("", key.name.clone(), ""),
            (DEFINITIONS, Some((plural, group))) => Key::new(format!("{group}/{plural}"), "", ""),
            _ => return false,
        };
        !self.origin.scope.missing(&contents).is_empty()
            || Gap::stored(&self.before, OPEN_GAPS).any(|(_, gap)| gap.overlaps(&contents))
    }
}

/// A write would race with the controller that creates it.
fn comes_with_its_namespace(key: &Key, object: &Value) -> bool {
    match (&*key.resource, &*key.name) {
        ("configmaps", "kube-root-ca.crt") => true,
        ("serviceaccounts", "default") => written_fields(object) == written_fields(&Value::Null),
        _ => false,
    }
}

//! Predicts whether the steps of a plan lead to the deletion of a claim, by themselves or through a controller.
//!
//! It errs towards yes, which only makes a volume outlive its claim.

use super::Inputs;
use super::live_state::AUTOSCALERS;
use crate::step::{Action, Step};
use admission::write::Overlay;
use eventstore::Key;
use past::owners;
use past::owners::definition_key;
use past::set_claims::{self, STATEFUL_SETS};
use protocol::FieldChange;
use serde_json::Value;
use std::collections::{BTreeMap, BTreeSet};
use types::json::{items, text};

/// Owners of one claim that are followed. A claim with more counts as doomed.
const MAX_OWNERS: usize = 64;

pub(super) struct Doomed<'a> {
    inputs: &'a Inputs<'a>,
    deleted: BTreeSet<&'a Key>,
    /// Objects whose controllers may delete dependents because of the plan.
    changed: BTreeSet<Key>,
    /// By namespace and the start of their names: claims that a StatefulSet deletes unless their ordinal is in this range.
    scaled: BTreeMap<(String, String), std::ops::Range<i64>>,
}

impl<'a> Doomed<'a> {
    /// `after` is the view with the steps.
    pub fn new(inputs: &'a Inputs<'a>, steps: &'a [Step], after: &Overlay) -> Self {
        let mut doomed = Self {
            inputs,
            deleted: BTreeSet::new(),
            changed: BTreeSet::new(),
            scaled: BTreeMap::new(),
        };
        for step in steps {
            let key = &step.key;
            let in_spec = |line: &FieldChange| line.path.starts_with("spec");
            if step.action == Action::Delete {
                doomed.deleted.extend((!step.orphans).then_some(key));
                continue;
            }
            if !step.diff.iter().any(in_spec) {
                continue;
            }
            doomed.changed.insert(key.clone());
            let spec = || after.get(key).map(|it| it.to_value()["spec"].take());
            match &*key.resource {
                STATEFUL_SETS => doomed.scale(key, &spec().unwrap_or_default(), false),
                AUTOSCALERS => doomed.autoscale(key, &spec().unwrap_or_default(), after),
                _ => {}
            }
        }
        doomed
    }

    fn scale(&mut self, set: &Key, spec: &Value, to_any_size: bool) {
        if spec["persistentVolumeClaimRetentionPolicy"]["whenScaled"] != "Delete" {
            return;
        }
        let kept = if to_any_size {
            0..0
        } else {
            set_claims::ordinals(spec)
        };
        for prefix in set_claims::prefixes(&set.name, spec) {
            self.scaled
                .insert((set.namespace.to_string(), prefix), kept.clone());
        }
    }

    fn autoscale(&mut self, autoscaler: &Key, spec: &Value, after: &Overlay) {
        let field = |name: &str| text(&spec["scaleTargetRef"][name]);
        let catalog = self.inputs.catalog;
        let Some(kind) = catalog.by_kind(field("apiVersion"), field("kind")) else {
            return;
        };
        let target = Key::new(kind.resource(), autoscaler.namespace.clone(), field("name"));
        if let Some(set) = after
            .get(&target)
            .filter(|_| target.resource == STATEFUL_SETS)
        {
            self.scale(&target, &set.to_value()["spec"], true);
        }
        self.changed.insert(target);
    }

    pub fn includes(&self, claim: &Key) -> bool {
        let namespace = Key::namespace_object(claim.namespace.clone());
        self.deleted.contains(claim)
            || self.deleted.contains(&namespace)
            || self.is_scaled_away(claim)
            || self.loses_an_owner(claim)
    }

    fn is_scaled_away(&self, claim: &Key) -> bool {
        let Some((prefix, ordinal)) = set_claims::split(&claim.name) else {
            return false;
        };
        let place = (claim.namespace.to_string(), prefix.to_owned());
        let kept = self.scaled.get(&place);
        kept.is_some_and(|kept| !kept.contains(&ordinal))
    }

    fn loses_an_owner(&self, claim: &Key) -> bool {
        let (mut seen, mut dependents) = (BTreeSet::new(), vec![claim.clone()]);
        while let Some(key) = dependents.pop() {
            let Some(dependent) = self.inputs.view.get(&key).map(|it| it.to_value()) else {
                continue;
            };
            for reference in items(&dependent["metadata"]["ownerReferences"]) {
                let Some(owner) = owners::resolve(self.inputs.catalog, &dependent, reference)
                else {
                    continue;
                };
                // A pod or a StatefulSet keeps its own claims when it changes, apart from those that are scaled away.
                let keeps = key == *claim && matches!(&*owner.key.resource, "pods" | STATEFUL_SETS);
                if self.deleted.contains(&owner.key)
                    || definition_key(owner.kind).is_some_and(|it| self.deleted.contains(&it))
                    || (self.changed.contains(&owner.key) && !keeps)
                    || seen.len() == MAX_OWNERS
                {
                    return true;
                }
                if seen.insert(owner.key.clone()) {
                    dependents.push(owner.key);
                }
            }
        }
        false
    }
}

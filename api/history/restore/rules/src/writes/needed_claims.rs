//! No workload or custom resource is written if it needs a claim that has gone and stays away, because it would get an empty volume.

use std::collections::BTreeSet;
use std::sync::Arc;

use eventstore::{Key, Object, PODS};
use serde_json::Value;
use types::json::text;

use super::{Inputs, Planner};
use crate::dependents::owner_uids;
use crate::needs;
use crate::notes::{Cure, Note};
use crate::reason::{Class, Reason};
use crate::related::Related;
use crate::select::cleanup::Cleanup;
use crate::select::synced::Synced;
use crate::step::{Action, Step};
use crate::volumes::{CLAIMS, volume_of};
use past::Read;
use past::Version;
use past::{owners, set_claims};

/// The replicas of one StatefulSet whose claims are looked up.
const MAX_ORDINALS: usize = 10_000;

impl Planner<'_> {
    /// The objects that this pass writes, and that must wait for a claim. That is harm, unless the claim has a reason of its own.
    pub(super) fn without_claims(
        &mut self,
        cleanup: &Cleanup,
        settled: &BTreeSet<Key>,
    ) -> Read<Vec<Note>> {
        let inputs = self.inputs;
        let changes_spec = |step: &Step| step.diff.iter().any(|it| it.path.starts_with("spec"));
        let steps = self.plan.steps.iter().filter(|step| match step.action {
            Action::Create => true,
            Action::Update => changes_spec(step),
            Action::Delete => false,
        });
        let written = steps
            .map(|step| &step.key)
            .chain(self.presumed.cancelled.keys());
        let mut held = Vec::new();
        for key in written {
            let live = inputs
                .view
                .get(key)
                .filter(|_| !self.presumed.cancelled.contains_key(key));
            let in_use = live.map_or_else(Vec::new, |it| claim_names(key, &it.to_value()));
            let is_asked = |claim: &Key| {
                self.plan
                    .notes
                    .of(&[Class::Asked])
                    .any(|note| note.key == *claim)
            };
            for claim in claims_of(inputs, cleanup, key)? {
                let exists = inputs
                    .view
                    .get(&claim.key)
                    .is_some_and(|it| !it.is_terminating());
                // An update changes nothing about a claim that is in use, or that was made again.
                let is_settled =
                    live.is_some() && (exists || in_use.iter().any(|it| *it == *claim.key.name));
                if is_settled || settled.contains(&claim.key) || !self.stays_away(&claim) {
                    continue;
                }
                self.findings.missing_claims.insert(claim.key.clone());

                if !inputs.scope.covers(&claim.key) && !is_asked(&claim.key) {
                    self.findings.cures.push(Cure::Revert(claim.key.clone()));
                    let claim = claim.key.clone();
                    self.findings
                        .harm
                        .push(Note::new(key, Reason::NeedsClaim { claim }));
                }
                let claim = claim.key.clone();
                held.push(Note::new(key, Reason::WouldLackData { claim }));
            }
        }
        Ok(held)
    }

    fn stays_away(&self, claim: &Object) -> bool {
        let (
            Inputs {
                scope,
                caller,
                catalog,
                ..
            },
            key,
            was,
        ) = (self.inputs, &claim.key, claim.to_value());
        if scope.excludes(key)
            || !caller.sees(key)
            || owners::is_left_to_controller(catalog, key, &was)
        {
            return false;
        }
        match self.overlay.get(key).filter(|it| !it.is_terminating()) {
            None => true,
            Some(planned) => {
                volume_of(&was).is_some_and(|then| Some(then) != volume_of(&planned.to_value()))
                    && !self.has_volume_problem(key, &was)
            }
        }
    }
}

/// The past versions of the claims that an object names, that its clean-up deleted, or that name a custom resource.
fn claims_of(inputs: &Inputs, cleanup: &Cleanup, key: &Key) -> Read<Vec<Arc<Object>>> {
    let Some(kind) = inputs.catalog.by_resource(&key.resource) else {
        return Ok(Vec::new());
    };
    let mut claims = Vec::from_iter(cleanup.claims_of(key).cloned());
    let is_workload = matches!(&*kind.group, "apps" | "batch")
        || matches!(&*key.resource, PODS | "replicationcontrollers");
    if !is_workload && kind.definition.is_none() {
        return Ok(claims);
    }
    let Some(was) = inputs.past.get(key)? else {
        return Ok(claims);
    };
    let value = was.to_value();
    if owners::is_left_to_controller(inputs.catalog, key, &value) {
        return Ok(claims);
    }
    let names = claim_names(key, &value);
    let deletion = if inputs.request.undo.is_some() && !names.is_empty() {
        inputs.reader.deletion(&was)?
    } else {
        None
    };
    for claim in names
        .into_iter()
        .map(|name| Key::new(CLAIMS, key.namespace.clone(), name))
        .filter(Key::well_formed)
    {
        claims.extend(match &deletion {
            _ if inputs.request.undo.is_some() && inputs.scope.covers(&claim) => {
                inputs.past.alive(&claim)?
            }
            Some(deletion) => {
                inputs
                    .reader
                    .newest(&claim, deletion.record.revision, Version::is_alive)?
            }
            None => inputs.moment.alive(&claim)?,
        });
    }
    if kind.definition.is_some() {
        let mut related = Related::default();
        related.insert(&was);
        let sets = inputs.moment.list(
            set_claims::STATEFUL_SETS,
            Some(&*key.namespace).filter(|it| !it.is_empty()),
        )?;
        for set in sets.iter().filter(|it| owner_uids(it).contains(&was.uid())) {
            related.insert(set);
        }
        let all = inputs
            .moment
            .list(CLAIMS, Some(&*key.namespace).filter(|it| !it.is_empty()))?;
        let has_gone = |it: &Object| {
            !it.is_terminating()
                && inputs
                    .view
                    .get(&it.key)
                    .is_none_or(|live| live.is_terminating() || live.uid() != it.uid())
        };
        let synced = Synced::new(inputs.reader, inputs.catalog);
        for claim in all
            .into_iter()
            .filter(|it| has_gone(it) && related.includes(it))
        {
            // A manager's own claims are known from their links.
            if gitops::is_manager(&key.resource)
                && let Some(deletion) = inputs.reader.deletion(&claim)?
                && synced.is_linked(&deletion)?
            {
                continue;
            }
            claims.push(claim);
        }
    }
    Ok(claims)
}

fn claim_names(key: &Key, object: &Value) -> Vec<String> {
    let spec = &object["spec"];
    let ordinals = || set_claims::ordinals(spec).take(MAX_ORDINALS);
    let prefixes = set_claims::prefixes(&key.name, spec);
    let mut names = Vec::from_iter(
        prefixes.flat_map(|prefix| ordinals().map(move |it| format!("{prefix}-{it}"))),
    );
    needs::each_map(spec, &mut |map| {
        names.extend(map.get("claimName").map(|it| text(it).to_owned()))
    });
    names
}

//! No workload or custom resource returns while a claim that went with it stays away, because it would start on an empty volume.

use std::sync::Arc;

use eventstore::{Key, Object, PODS};
use types::json::text;

use super::{Inputs, Planner};
use crate::history::Read;
use crate::related::Related;
use crate::step::{Action, Cure, Note};
use crate::volumes::{CLAIMS, volume_of};
use crate::writers::Version;
use crate::{needs, owners, set_claims};

/// The replicas of one StatefulSet whose claims are looked up.
const MAX_ORDINALS: usize = 10_000;

impl Planner<'_> {
    /// The objects that this pass brings back, and that must wait for a claim.
    pub(super) fn without_claims(&mut self) -> Read<Vec<Note>> {
        let (inputs, mut held) = (self.inputs, Vec::new());
        for key in self
            .plan
            .steps
            .iter()
            .filter(|step| step.action == Action::Create)
            .map(|step| &step.key)
            .chain(self.presumed.cancelled.keys())
        {
            for claim in claims_of(inputs, key)? {
                if !self.stays_away(&claim) {
                    continue;
                }
                held.push(Note::new(key, format!("it would return without {}; remove the cause, or leave that object out with --exclude", claim.key)));
                self.findings.missing_claims.insert(claim.key.clone());
                if !inputs.scope.covers(&claim.key)
                    && self
                        .plan
                        .questions
                        .iter()
                        .all(|(_, note)| note.key != claim.key)
                {
                    let at = match inputs.request.undo {
                        Some(_) => Some(
                            inputs
                                .writers
                                .deletion(&claim)?
                                .map_or(inputs.since, |it| it.event.first - 1),
                        ),
                        None => None,
                    };
                    self.findings.cures.push(Cure::Restore {
                        key: claim.key.clone(),
                        at,
                    });
                }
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
                settled,
                ..
            },
            key,
            was,
        ) = (self.inputs, &claim.key, claim.to_value());
        if scope.excludes(key)
            || settled.contains(key)
            || !caller.sees(key)
            || owners::is_left_to_controller(catalog, key, &was)
        {
            return false;
        }
        match self.overlay.get(key).filter(|it| !it.is_terminating()) {
            None => true,
            Some(planned) => {
                volume_of(&was).is_some_and(|then| Some(then) != volume_of(&planned.to_value()))
                    && self.volume_problem(key, &was).is_none()
            }
        }
    }
}

/// The past versions of the claims that an object names, that its clean-up deleted, or that name a custom resource.
fn claims_of(inputs: &Inputs, key: &Key) -> Read<Vec<Arc<Object>>> {
    let Some(kind) = inputs.catalog.by_resource(&key.resource) else {
        return Ok(Vec::new());
    };
    let mut claims = Vec::from_iter(inputs.cleanup.claims_of(key).cloned());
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
    let ordinals = || set_claims::ordinals(&value["spec"]).take(MAX_ORDINALS);
    let mut names = Vec::from_iter(
        set_claims::prefixes(&key.name, &value["spec"])
            .flat_map(|prefix| ordinals().map(move |it| format!("{prefix}-{it}"))),
    );
    needs::each_map(&value["spec"], &mut |map| {
        names.extend(map.get("claimName").map(|it| text(it).to_owned()))
    });
    let deletion = if inputs.request.undo.is_some() && !names.is_empty() {
        inputs.writers.deletion(&was)?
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
                    .writers
                    .newest(&claim, deletion.record.revision, Version::is_alive)?
            }
            None => inputs.moment.alive(&claim)?,
        });
    }
    if kind.definition.is_some() {
        let mut related = Related::default();
        related.insert(&was);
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
        claims.extend(
            all.into_iter()
                .filter(|it| has_gone(it) && related.includes(it)),
        );
    }
    Ok(claims)
}

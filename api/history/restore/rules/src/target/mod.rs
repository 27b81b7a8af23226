//! Adjusts the state that a restore works towards, so that it has what must stay: newer objects whose deletion cannot be taken back
//! (`newer`), and the changes of programs (`programs`). It also adds the volumes of returning claims, or their `snapshots`.

mod newer;
mod programs;
mod snapshots;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use eventstore::{Key, Object};

use crate::inputs::Inputs;
use crate::step::Plan;
use crate::volumes::{self, CLAIMS};
use past::Read;
use past::Version;
use past::{Moment, Replacements};

/// An object in scope as the target has it, and as it is now. One that is terminating counts as absent.
pub type Pair = (Option<Arc<Object>>, Option<Arc<Object>>);
pub type Pairs = BTreeMap<Key, Pair>;

#[derive(Default)]
pub struct Target {
    pub replacements: Replacements,
    pub merged: BTreeSet<Key>,
    /// To be added to the scope.
    pub volumes: BTreeSet<Key>,
    /// Has no steps.
    pub notes: Plan,
}

impl Target {
    pub fn of(inputs: &Inputs) -> Read<Self> {
        let (mut target, mut pairs) = (Self::default(), differing(inputs)?);
        let claims = Vec::from_iter(
            pairs
                .iter()
                .filter(|(key, _)| key.resource == CLAIMS)
                .filter_map(|(_, (was, _))| was.clone()),
        );
        pairs.retain(|key, _| !inputs.restored.contains_key(key));
        newer::refuse_baseline(inputs, &pairs)?;
        newer::keep_irreversible(inputs, &pairs, &mut target);
        if inputs.request.undo.is_none() && !inputs.answers.reverts_all_live_state {
            programs::keep(inputs, &pairs, &mut target)?;
        }
        newer::keep_dependents(inputs, &pairs, &mut target)?;
        for (key, (was, _)) in pairs.iter().filter(|(key, _)| key.resource == CLAIMS) {
            if let Some(claim) = target.replacements.get(key).unwrap_or(was).clone() {
                target.add_volume(inputs, &claim)?;
            }
        }
        for claim in claims {
            snapshots::offer(inputs, &claim, &mut target)?;
        }
        Ok(target)
    }

    /// A volume returns with its claim if it was deleted under the policy Retain, or is still terminating.
    fn add_volume(&mut self, inputs: &Inputs, claim: &Object) -> Read<()> {
        let Inputs {
            view,
            scope,
            reader,
            caller,
            ..
        } = *inputs;
        let is_outside =
            |key: &Key| !scope.covers(key) && !scope.excludes(key) && caller.is_administrator();
        let Some(key) = volumes::volume_of(&claim.to_value()).filter(|key| {
            is_outside(key)
                && view
                    .get(key)
                    .is_none_or(|it| it.is_terminating() && inputs.sets_stamps)
        }) else {
            return Ok(());
        };
        let newest = |wanted: fn(&Version) -> bool| reader.newest(&key, u64::MAX, wanted);
        let Some((alive, last)) =
            newest(Version::is_alive)?.zip(newest(|it| it.record.hash.is_some())?)
        else {
            return Ok(());
        };
        let last = last.to_value();
        if volumes::claim_of(&last).as_ref() == Some(&claim.key)
            && (view.get(&key).is_some() || volumes::is_retained(&last))
        {
            self.replacements.insert(key.clone(), Some(alive));
            self.volumes.insert(key);
        }
        Ok(())
    }
}

/// The objects that the caller sees, and that have changed in any way.
pub fn differing(inputs: &Inputs) -> Read<Pairs> {
    let Inputs {
        catalog,
        scope,
        past,
        caller,
        ..
    } = *inputs;
    let (now, mut pairs) = (Moment::now(inputs.view.clone()), Pairs::new());
    for kind in catalog
        .stored()
        .filter(|kind| !past.has_expired(&kind.resource()))
    {
        let sides = [scope.objects(past, kind)?, scope.objects(&now, kind)?];
        for key in sides
            .iter()
            .flat_map(BTreeMap::keys)
            .filter(|key| caller.sees(key))
        {
            let [was, is] = sides
                .each_ref()
                .map(|side| side.get(key).filter(|it| !it.is_terminating()).cloned());
            if was != is {
                pairs.insert(key.clone(), (was, is));
            }
        }
    }
    Ok(pairs)
}

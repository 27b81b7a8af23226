//! The second stage: adjusts the selected state, so that it has what must stay: newer objects whose deletion cannot be taken back
//! (`newer`), Flux's `release_records`, the changes of programs (`programs`), and what people have `revoked`. It also adds the volumes
//! of returning claims, or their `snapshots`.

mod newer;
mod programs;
mod release_records;
mod revoked;
mod snapshots;

use std::collections::BTreeSet;

use eventstore::{Key, Object};
use past::{Moment, Read, Replacements, Version};

use crate::inputs::Inputs;
use crate::notes::Notes;
use crate::scope::Scope;
use crate::select::Selection;
use crate::volumes::{self, CLAIMS};

pub struct Target {
    /// The state to reach.
    pub past: Moment,
    /// The selection's, with the volumes of returning claims.
    pub scope: Scope,
    /// The objects in which `past` differs from the selection's.
    pub replacements: Replacements,
    /// The objects of `past` that were merged from several versions, and never stored in that form.
    pub merged: BTreeSet<Key>,
    /// The objects that stay as a program left them, without an open question.
    pub settled: BTreeSet<Key>,
    pub notes: Notes,
}

/// What the rules of this stage find.
#[derive(Default)]
struct Adjustments {
    replacements: Replacements,
    merged: BTreeSet<Key>,
    /// To be added to the scope.
    volumes: BTreeSet<Key>,
    notes: Notes,
}

impl Target {
    /// `earlier` are the last plan's replacements. An object that has been written keeps its own.
    pub fn of(inputs: &Inputs, selection: &Selection, earlier: &Replacements) -> Read<Self> {
        let mut found = Adjustments::of(inputs, selection)?;
        let mut scope = selection.scope.clone();
        scope.keys.append(&mut found.volumes);

        let mut notes = Notes::default();
        let is_open = |key: &Key| !scope.is_whole && !scope.covers(key) && !scope.excludes(key);
        selection
            .cleanup
            .ask(inputs.view, inputs.answers, is_open, &mut notes);
        notes.append(found.notes);
        let settled = notes.iter().filter(|note| note.reason.is_settled());

        let mut replacements = earlier.clone();
        replacements.retain(|key, _| inputs.restored.contains_key(key));
        replacements.append(&mut found.replacements);

        Ok(Self {
            past: selection.past.clone().with(replacements.clone()),
            replacements,
            merged: &selection.merged | &found.merged,
            settled: settled.map(|note| note.key.clone()).collect(),
            scope,
            notes,
        })
    }
}

impl Adjustments {
    fn of(inputs: &Inputs, selection: &Selection) -> Read<Self> {
        let mut target = Self::default();
        let mut pairs = inputs.differing()?;
        let claims = Vec::from_iter(
            pairs
                .iter()
                .filter(|(key, _)| key.resource == CLAIMS)
                .filter_map(|(_, (was, _))| was.clone()),
        );
        pairs.retain(|key, _| !inputs.restored.contains_key(key));
        newer::refuse_baseline(inputs, &pairs)?;
        newer::keep_irreversible(inputs, &pairs, &mut target);
        release_records::keep(inputs, &pairs, &mut target)?;
        if inputs.request.undo.is_none() && !inputs.answers.reverts_all_live_state {
            programs::keep(inputs, &selection.cleanup, &pairs, &mut target)?;
        }
        revoked::keep(inputs, &pairs, &mut target)?;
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

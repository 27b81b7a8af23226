//! The order of the leader's work on old files: repairs, listings, merges, bases and expiry.
//!
//! A listing costs more the more files it passes, including the delete markers of a versioned bucket. So the leader lists and merges
//! only the last hour's files, and everything once a day.

use crate::action::{Action, Task};
use crate::bases::{self, When};
use crate::inputs::{Inputs, Writer};
use crate::inventory::BaseState;
use crate::{expiry, merges, uploads};

/// In listings: an hour and a day, by default.
const RECENT_LISTINGS: u64 = 12;
const FULL_LISTINGS: u64 = 288;

pub(crate) fn next(inputs: &Inputs<'_>) -> Option<Action> {
    let writer = uploads::owner(inputs)?;
    let archived = writer.archived?;
    if let Some(damage) = writer.damage.filter(|_| inputs.is_due(Task::Repair)) {
        let revision = bases::for_repair(writer.inventory, archived, writer.hold);
        let base = damage.needs_base.then_some(revision);
        return Some(Action::Repair { base });
    }
    let merge = merge(inputs, writer);
    let expiry = expiry(inputs, writer);
    // A deletion follows its proof at once, because a listing discards proofs.
    let mut steps = merge.iter().chain(&expiry);
    if let Some(deletion) = steps.find(|it| matches!(it.task(), Task::Delete | Task::Expire)) {
        return Some(deletion.clone());
    }
    if inputs.is_due(Task::List) {
        let from = list_from(inputs, writer, merge.is_some());
        return Some(Action::List { from });
    }
    inputs.schedule.succeeded_s(Task::List)?;
    merge.or_else(|| base(inputs, writer, archived)).or(expiry)
}

fn list_from(inputs: &Inputs<'_>, writer: &Writer<'_>, is_merging: bool) -> u64 {
    let inventory = writer.inventory;
    let has_lasted =
        |since_s: u64, listings: u64| inputs.now_s >= since_s + listings * inputs.policy.list_s;
    let listed_all_s = inventory.listed_all_s;
    if listed_all_s.is_none_or(|at| has_lasted(at, FULL_LISTINGS)) {
        return 0;
    }
    let is_long =
        inventory.listed_from == 0 || has_lasted(inventory.listed_from_since_s, RECENT_LISTINGS);
    match inventory.segments.last_key_value() {
        Some((newest, _)) if is_long && !is_merging => newest.first,
        _ => inventory.listed_from,
    }
}

/// Nothing is deleted while no server can prove the archive, and nothing is prepared for a store that has just refused to delete.
fn may_delete(inputs: &Inputs<'_>, writer: &Writer<'_>) -> bool {
    writer.proved.is_some() && inputs.is_due(Task::Delete)
}

fn merge(inputs: &Inputs<'_>, writer: &Writer<'_>) -> Option<Action> {
    let proved = writer.proved.filter(|_| may_delete(inputs, writer))?;
    merges::next(writer.inventory, proved.revision).filter(|it| inputs.is_due(it.task()))
}

fn base(inputs: &Inputs<'_>, writer: &Writer<'_>, archived: u64) -> Option<Action> {
    if !inputs.is_due(Task::WriteBase) {
        return None;
    }
    let when = When::Due(inputs.policy.base_bytes);
    let revision = bases::next(writer.inventory, archived, writer.hold, when)?;
    Some(Action::WriteBase { revision })
}

fn expiry(inputs: &Inputs<'_>, writer: &Writer<'_>) -> Option<Action> {
    let is_due = inputs.is_due(Task::VerifyBase) && inputs.is_due(Task::Expire);
    let limits = expiry::Limits {
        retention_s: inputs.policy.retention_s?,
        hold: writer.hold,
        newest: writer
            .proved
            .filter(|_| is_due && may_delete(inputs, writer))?,
        calendar: writer.calendar,
    };
    let inventory = writer.inventory;
    let base = expiry::base(inventory, &limits)?;
    expiry::has_files_before(inventory, base).then(|| match inventory.bases[&base].state {
        BaseState::Verified => Action::Expire { base },
        BaseState::Listed | BaseState::Unsuitable => Action::VerifyBase { revision: base },
    })
}

//! `--recover-from-disk --at`: recovers an earlier moment, also if a later entry of the log cannot be applied.
//!
//! It works on a copy of the state. The copy takes all entries that apply, so history and revocations stay, and then the recovery's events.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use eventstore::{Position, Time};
use eventstore_disk::{Store, StoreConfig};
use raft::{Applied, Offline};
use seams::{Directory, Entropy, SystemClock, SystemEntropy};
use serde::Serialize;

use super::recovery_entries::recovery_entries;
use super::{OfflineError, Opened, Recovery, RecoveryOptions};
use crate::new_cluster::{Notes, RestoreSeams, roll_back};
use archive::Moment;

#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Earlier {
    /// The objects are as of this revision.
    pub at: u64,
    /// The entries from the first that could not be applied. Any revocation among them is lost.
    pub dropped_entries: u64,
    pub notes: Notes,
}

fn refused(why: impl ToString) -> OfflineError {
    OfflineError::Refused(why.to_string())
}

pub(super) fn recover(
    directory: Arc<dyn Directory>,
    log: Offline,
    moment: Moment,
    asked: &RecoveryOptions,
) -> Result<Recovery, OfflineError> {
    let opened = Opened::of(directory.clone(), log)?;
    let last = last_applicable(&opened);
    let (before, state) = opened.inspect_until(last)?;
    // The next start removes a received database that is not in use.
    let name = format!("received-{:016x}", SystemEntropy.next_u64());
    Store::open(
        directory.clone(),
        &replica::current_database(&*directory)?,
        StoreConfig::default(),
    )?
    .checkpoint(&name)?;
    let store = Store::open(directory.clone(), &name, StoreConfig::default())?;
    let mut membership = opened.applied.membership.clone();
    opened.log.entries(opened.applied.position, |entry| {
        let position = Position {
            term: entry.position.term,
            index: entry.position.index,
        };
        membership = entry.membership.unwrap_or(membership.clone());
        if (1..=last).contains(&position.index) {
            let entry = entry
                .payload
                .map(|it| Store::read_entry(position, &it))
                .transpose()?;
            store.apply(vec![(position, entry)], &membership)?;
        }
        Ok::<_, OfflineError>(())
    })?;
    let at = revision(&store, moment)?;
    let dropped_entries = before.last_index.saturating_sub(last);
    if dropped_entries > 0 && !asked.accepts_unreadable {
        return Err(refused(format!(
            "{dropped_entries} later entries must be dropped, because the first cannot be applied. Any revocation or shred among them would be undone. To go on, add --accept-unreadable"
        )));
    }

    let raft::Position { term, index } = opened.log.recovery_position(&opened.applied);
    let next = recovery_entries(
        state,
        Position { term, index },
        (asked, before.other_servers()),
        &SystemClock,
        &SystemEntropy,
    )?;
    for (entry, index) in next.iter().flat_map(|it| &it.entries).zip(index + 1..) {
        let position = Position { term, index };
        store.apply(
            vec![(position, Some(Store::read_entry(position, entry)?))],
            &membership,
        )?;
    }
    let outside = RestoreSeams {
        directory: directory.clone(),
        clock: &SystemClock,
        entropy: &SystemEntropy,
    };
    let notes = roll_back(&store, at, &outside, &asked.user, &asked.secrets).map_err(refused)?;
    let index = store.position().index + 1;
    store.advance(Position { term, index }, &membership)?;
    store.flush()?;

    // The former members must refuse this server before it has the new state.
    opened.log.leave_cluster(&SystemEntropy)?;
    replica::set_current_database(&*directory, &name)?;
    let applied = Applied {
        position: Some(raft::Position { term, index }),
        membership,
    };
    let whose = opened.log.recover(&applied, Vec::new(), &SystemEntropy)?;
    replica::lower_fence(&*directory)?;
    let earlier = Earlier {
        at,
        dropped_entries,
        notes,
    };
    Ok(Recovery {
        earlier: Some(earlier),
        awaited_nodes: Vec::new(),
        ..Recovery::of(before, whose.cluster, next.as_ref())
    })
}

/// The index before the first entry that cannot be decoded, or at which apply panics.
fn last_applicable(opened: &Opened) -> u64 {
    let (mut state, mut last) = (opened.state.clone(), opened.state.view().position.index);
    let applying = || {
        opened.log.entries(opened.applied.position, |entry| {
            super::apply(&mut state, &entry).map(|()| last = entry.position.index)
        })
    };
    // The failure ends the search. One in reading the log comes again.
    let _ = catch_unwind(AssertUnwindSafe(applying));
    last
}

fn revision(store: &Store, moment: Moment) -> Result<u64, OfflineError> {
    let of_time = |time: Time| {
        let revision = store.revision_at(time).map_err(refused)?;
        let revision = revision.filter(|it| matches!(store.lost_since(*it, time), Ok(None)));
        revision.ok_or_else(|| refused(format!("it has no history at {}", time.milli())))
    };
    match moment {
        Moment::End => Ok(store.view().revision),
        Moment::Revision(0) => Err(refused("the first revision is 1")),
        Moment::Revision(revision) => store
            .not_lost(revision)
            .and_then(|()| store.event_end(revision))
            .map_err(refused),
        Moment::Time(time) => of_time(time),
    }
}

//! On every server, history before the horizon is removed and reads of it are refused, and later history is complete.

use super::Violation;
use eventstore::Key;
use eventstore_disk::{ReadError, Store};
use std::fmt::Debug;

const INVARIANT: &str = "compacted history is removed and refused";

/// Describes the pruning that a server has yet to do; `None` if it is done. The probe itself prunes one event, which is negligible compared
/// with the server's own work.
pub fn pending(store: &Store) -> Result<Option<String>, Violation> {
    let pending = store.prune(1);
    let pending = pending.map_err(|error| Violation::new(INVARIANT, error.to_string()))?;
    let unpruned = || format!("pruning has not reached revision {}", store.horizon());
    Ok((pending.events > 0).then(unpruned))
}

/// Checks that reads just before the horizon are refused, and that reads at the horizon succeed.
pub fn check(store: &Store) -> Result<(), Violation> {
    let view = store.view();
    for (resource, horizon) in view.retention.resources() {
        let list = |revision| {
            store
                .list_at(resource, None, revision, .., usize::MAX)
                .map(drop)
        };
        match (list(horizon - 1), list(horizon)) {
            (Err(ReadError::Compacted { .. }), Ok(())) => {}
            other => return Err(unexpected(resource, horizon, &other)),
        }
    }
    let horizon = store.horizon();
    if horizon == 0 {
        return Ok(());
    }
    // No policy gives this resource a horizon of its own.
    let key = Key::new("secrets", "default", "any");
    let refused = |what: &str, read: Result<(), ReadError>| match read {
        Err(ReadError::Compacted {
            horizon: reported, ..
        }) if reported == horizon => Ok(()),
        other => Err(unexpected(what, horizon - 1, &other)),
    };
    let (before, all) = (horizon - 1, usize::MAX);
    refused("an object", store.object_at(&key, before).map(drop))?;
    let list = store.list_at("secrets", None, before, .., all);
    refused("a list", list.map(drop))?;
    refused("an event", store.recorded_at(before).map(drop))?;
    refused("events", store.events(before..=horizon, all).map(drop))?;

    let retained = store.list_at("secrets", None, horizon, .., all);
    let retained = retained.map(drop).and_then(|()| store.event_at(horizon));
    match retained {
        Ok(Some(_)) => Ok(()),
        // It may have been a renewal; `complete` checks that.
        Ok(None) if horizon < view.retention.renewals_horizon() => Ok(()),
        other => Err(unexpected("retained history", horizon, &other)),
    }
}

fn unexpected(what: &str, revision: u64, read: &impl Debug) -> Violation {
    Violation::new(
        INVARIANT,
        format!("unexpected result reading {what} at revision {revision}: {read:?}"),
    )
}

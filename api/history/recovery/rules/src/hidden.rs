//! Which state each hidden resource is taken from.

use super::Plan;
use eventstore::{Hidden, InRecovery};
use eventstore::{Key, View};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Servers {
    New,
    /// One of the old servers goes on.
    Surviving,
}

fn source(key: &Key, servers: Servers) -> InRecovery {
    match (
        Hidden::of(key).map_or(InRecovery::Moment, Hidden::in_recovery),
        servers,
    ) {
        (InRecovery::Server, Servers::New) => InRecovery::Nowhere,
        (InRecovery::Server, Servers::Surviving) => InRecovery::End,
        (source, _) => source,
    }
}

pub fn never_goes_back(key: &Key) -> bool {
    source(key, Servers::New) == InRecovery::End
}

/// `end` has the newest records.
pub(super) fn select(plan: &mut Plan, end: &View, servers: Servers) {
    plan.objects
        .retain(|key, _| source(key, servers) == InRecovery::Moment);

    for last in end
        .objects()
        .filter(|last| source(&last.key, servers) == InRecovery::End)
    {
        plan.put(last);
    }
}

//! Which state each hidden resource is taken from.

use super::Plan;
use apiserver::secrets::records;
use apiserver::service_accounts::keys as token_keys;
use eventstore::{Key, View};
use replica::keys;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Servers {
    New,
    /// One of the old servers goes on.
    Surviving,
}

#[derive(PartialEq, Eq)]
enum Source {
    Moment,
    End,
    Nowhere,
}

fn source(key: &Key, servers: Servers) -> Source {
    match key.resource.as_str() {
        // The CA stays, and so does the record of what it has signed and revoked.
        keys::REVOCATIONS | "~user-certificates" | "~node-names" => Source::End,
        // A retired or replaced key stays so, and a shredded Secret too.
        token_keys::RESOURCE => Source::End,
        name if name.starts_with("~recovery") || records::is_record(key) => Source::End,
        "~lineage" | "~former-nodes" => Source::End,
        // A manifest that was applied after the moment is not applied again, which would undo the recovery.
        "~manifests" => Source::End,
        // A join token may have been deleted after the last event that is known.
        "~tokens" => Source::Nowhere,
        // These describe the old servers and their flags.
        keys::MEMBERS | "~reconcilers" | "~settings" | "~archive" | "~fork" => match servers {
            Servers::New => Source::Nowhere,
            Servers::Surviving => Source::End,
        },
        // Claims, quota receipts, autoscalers' readings and admission's guards belong to the objects of the moment.
        _ => Source::Moment,
    }
}

pub(crate) fn never_goes_back(key: &Key) -> bool {
    source(key, Servers::New) == Source::End
}

/// `end` has the newest records.
pub(super) fn select(plan: &mut Plan, end: &View, servers: Servers) {
    plan.objects
        .retain(|key, _| source(key, servers) == Source::Moment);

    for last in end
        .objects()
        .filter(|last| source(&last.key, servers) == Source::End)
    {
        plan.put(last);
    }
}

//! The changes of claims, classes, slices and nodes that can help a pod that waits for devices.

use crate::devices::{self, CLAIMS, CLASSES, HOLDERS, SLICES, TEMPLATES, extended, taint_rule};
use crate::scheduler::plugin::{Helped, Wake};
use crate::world::{Delta, World, resource};

pub(super) fn all() -> Vec<Wake> {
    let wake = |resource, helps: fn(&Delta, &World) -> Helped| Wake { resource, helps };
    vec![
        wake(CLAIMS, waiting_users),
        wake(TEMPLATES, waiting_users),
        wake(CLAIMS, devices_freed),
        wake(resource::NODES, agent_upgraded),
        wake(CLASSES, |_, _| Helped::Concerned),
        wake(SLICES, |_, _| Helped::Concerned),
        wake(taint_rule::RULES, |_, _| Helped::Concerned),
    ]
}

/// A pod also waits for the deletion of an extended-resource claim that its status does not name.
fn waiting_users(delta: &Delta, world: &World) -> Helped {
    let owner = (delta.before.as_deref())
        .filter(|it| extended::is_extended_claim(it))
        .and_then(|it| world.controller_of(it));
    let users = devices::users(world, &delta.key).chain(owner);
    let waiting = users.filter(|it| it.pod().is_some_and(|it| it.node.is_none()));
    Helped::Pods(waiting.map(|it| it.object.key.clone()).collect())
}

fn devices_freed(delta: &Delta, _: &World) -> Helped {
    let [before, after] =
        [&delta.before, &delta.after].map(|it| it.as_deref().map_or_default(HOLDERS.keys));
    if before.iter().all(|it| after.contains(it)) {
        Helped::Nobody
    } else {
        Helped::Concerned
    }
}

fn agent_upgraded(delta: &Delta, _: &World) -> Helped {
    let nodes = delta
        .update()
        .and_then(|(old, new)| old.node().zip(new.node()));
    match nodes {
        Some((old, new)) if old.claim_support < new.claim_support => Helped::Concerned,
        _ => Helped::Nobody,
    }
}

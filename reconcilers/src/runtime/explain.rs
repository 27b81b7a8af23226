//! What the reconcilers wait for about one object. No round records that unless it also writes, so it is decided anew.

use super::round::decide;
use super::{Reconcilers, RoundState, Waiting};
use crate::world::World;
use eventstore::{Key, Time};

/// The reasons of the reconcilers that a new leader would ask about the object, each with its reconciler's name.
pub fn waiting_for(
    reconcilers: &Reconcilers,
    world: &World,
    key: &Key,
    now: Time,
) -> Vec<(&'static str, Waiting)> {
    let Some(cached) = world.get(key) else {
        return Vec::new();
    };
    let numbered = reconcilers.iter().enumerate();
    numbered
        .filter(|(number, _)| reconcilers.triggers(*number).selects(cached, world))
        .filter_map(|(_, reconciler)| {
            let decision = decide(reconciler, world, key, &mut RoundState::default(), now);
            Some((reconciler.name(), decision.waiting?))
        })
        .collect()
}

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
    let keys = reconcilers.initial_keys(world).into_iter();
    keys.filter(|(_, own)| own == key)
        .filter_map(|(number, _)| {
            let reconciler = reconcilers.get(number)?;
            let decision = decide(reconciler, world, key, &mut RoundState::default(), now);
            Some((reconciler.name(), decision.waiting?))
        })
        .collect()
}

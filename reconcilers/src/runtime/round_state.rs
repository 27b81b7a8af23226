//! State that the decisions of one round share, such as the pods that the scheduler has placed so far.

use std::any::{Any, TypeId};
use std::collections::BTreeMap;

/// Holds one value for each type, until the round ends. A controller keeps its state under a type of its own.
#[derive(Debug, Default)]
pub struct RoundState(BTreeMap<TypeId, Box<dyn Any>>);

impl RoundState {
    /// The value of type `T`. The first decision that needs it computes it with `init`.
    pub fn get_or_insert_with<T: Any>(&mut self, init: impl FnOnce() -> T) -> &mut T {
        self.0
            .entry(TypeId::of::<T>())
            .or_insert_with(|| Box::new(init()))
            .downcast_mut()
            .expect("each value is stored under the id of its own type")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_one_value_for_each_type() {
        struct Binds(u32);
        struct Evictions(u32);
        let mut state = RoundState::default();
        state.get_or_insert_with(|| Binds(1)).0 += 1;
        assert_eq!(state.get_or_insert_with(|| Evictions(7)).0, 7);
        assert_eq!(state.get_or_insert_with(|| Binds(0)).0, 2);
    }
}

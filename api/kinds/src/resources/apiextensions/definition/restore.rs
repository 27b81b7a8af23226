//! What a restore does differently for a CustomResourceDefinition.

use crate::restore::{RestoreHooks, RestoreOrder};

#[derive(Debug)]
pub(super) struct Restore;

impl RestoreHooks for Restore {
    fn order(&self) -> RestoreOrder {
        RestoreOrder::First
    }
}

//! What a restore does differently for one kind.
//!
//! The restore engine knows no kind. It copies the desired state of a past object and asks the kind's [`RestoreHooks`] wherever that is not
//! enough: fields that were assigned rather than requested, objects that must not run again, objects that others depend on.

use crate::claim::Claim;
use serde_json::Value;
use std::fmt::Debug;

/// When the objects of a kind are restored, relative to other kinds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RestoreOrder {
    /// Other objects cannot be created until these exist.
    First,
    Normal,
    /// These cannot be admitted until others exist.
    Last,
}

/// How a live restore treats the dependents that name an object as their controller.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dependents {
    /// No built-in controller creates them, so they are restored like any other object.
    Restored,
    /// The kind's controller creates and updates them, so they are left to it.
    Managed,
    /// Managed, but the controller keeps old ones that it cannot create again: see [`RestoreHooks::is_history`].
    ManagedWithHistory,
}

/// A kind's part in a restore. All methods are pure, and the defaults suit a kind whose objects hold only what their author wrote.
pub trait RestoreHooks: Debug + Send + Sync {
    fn order(&self) -> RestoreOrder {
        RestoreOrder::Normal
    }

    /// Copies into `restored` the fields of the live object `current` that the cluster assigned and that a restore must not roll back.
    /// `restored` is `current` with the desired state of the past version.
    fn keep_assigned(&self, _current: &Value, _restored: &mut Value) {}

    /// Removes the fields that tie an object to its earlier life, before it is created again. The caller removes `status`.
    fn prepare_recreate(&self, _object: &mut Value) {}

    /// Removes these claims (IP addresses, ports), which the object cannot have again, so that others are allocated in their place.
    fn clear_claims(&self, _object: &mut Value, _unavailable: &[Claim]) {}

    /// What happens to the objects of `resource` (`apps/replicasets`) whose controller is of this kind.
    fn dependents(&self, _resource: &str) -> Dependents {
        Dependents::Restored
    }

    /// True if a missing managed `dependent` must be created again, because the controller of `owner` would not do so. Both are past
    /// versions. `present` counts the dependents of that resource which the owner has now.
    fn is_history(&self, _owner: &Value, _dependent: &Value, _present: usize) -> bool {
        false
    }

    /// True if the object had run to completion. It is not created again, because it would repeat its work.
    fn has_completed(&self, _object: &Value) -> bool {
        false
    }

    /// The status that the object starts with when it is created again, for a kind whose status records work that must not be repeated.
    /// `last` is the newest known version with this name, which may be `past` itself.
    fn carried_status(&self, _past: &Value, _last: &Value) -> Option<Value> {
        None
    }

    /// True if a built-in controller derives the object from others, although it has no owner. A restore leaves it to that controller.
    fn is_derived(&self, _object: &Value) -> bool {
        false
    }

    /// True if every cluster has the object of this name. A restore never deletes it.
    fn is_permanent(&self, _name: &str) -> bool {
        false
    }

    /// True if a restore may change the immutable fields of a different object (another uid) that has taken the name. Otherwise it
    /// deletes that object and creates the past one.
    fn may_overwrite_replacement(&self) -> bool {
        false
    }

    /// False if a restore must not delete an object that cannot be updated to its past version in order to create it again.
    fn may_be_replaced(&self) -> bool {
        true
    }
}

/// The hooks of a kind that needs no special treatment.
#[derive(Clone, Copy, Debug)]
pub struct DefaultRestore;

impl RestoreHooks for DefaultRestore {}

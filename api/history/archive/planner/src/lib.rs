//! Decides what happens to an archive next: uploads, merges, bases, repairs, checks and deletions. It does no I/O.
//!
//! [`plan`] gives at most one action for each idle [`Lane`]. Lanes run side by side, so maintenance never delays new events.
//! Only [`Action::Delete`] and [`Action::Expire`] delete history, and each follows the action that has read its replacement back.
//! The commands that work on a backup call the rules in [`merges`], [`bases`] and [`expiry`] themselves.

mod action;
pub mod bases;
mod checks;
pub mod expiry;
mod inputs;
mod inventory;
mod maintenance;
pub mod merges;
mod names;
mod schedule;
mod uploads;

pub use action::{Action, Lane, Task};
pub use inputs::{Damage, Inputs, Point, Policy, Prover, Reader, Writer};
pub use inventory::{Base, BaseState, Inventory, Segment, SegmentState};
pub use names::{Merged, SegmentName};
pub use schedule::Schedule;
pub use uploads::OWNERSHIP_EXPIRY_S;

/// The actions to start now.
pub fn plan(inputs: &Inputs<'_>) -> Vec<Action> {
    let next = |lane: Lane| match lane {
        Lane::Ownership => uploads::claim(inputs),
        Lane::Keys => uploads::check_keys(inputs),
        Lane::Events => uploads::upload(inputs),
        Lane::Maintenance => maintenance::next(inputs),
        Lane::Proof => checks::next_proof(inputs),
        Lane::Audit => checks::next_audit(inputs),
    };
    let lanes = Lane::ALL.into_iter();
    let idle = lanes.filter(|lane| inputs.schedule.is_idle(*lane));
    idle.filter_map(next).collect()
}

//! The cluster's settings on one server: those of the object ClusterSettings, overridden by the server's flags.
//!
//! `applier` follows the object and the flags' files, and publishes the result in [`InForce`]. `archiving`, `address` and `outbound` restart
//! their parts when it changes. `exchange` tells each server the others' flags, so that `guard` can judge an edit, and `recorder` can store
//! the values that all voters give. `warnings` has what `reckon status` says.

pub(crate) mod address;
mod applier;
pub(crate) mod archiving;
pub(crate) mod exchange;
mod guard;
mod in_force;
pub(crate) mod outbound;
pub(crate) mod recorder;
mod report;
mod warnings;

pub(crate) use applier::Applier;
pub(crate) use in_force::InForce;
pub(crate) use warnings::OverrideMetrics;

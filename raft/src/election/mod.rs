//! Rules on top of openraft's elections: when this server campaigns, and when it must not become the leader.

mod cluster_id_mismatch;
mod rollback;
mod startup;
mod step_down;
mod tie_break;

pub(crate) use cluster_id_mismatch::ClusterIdMismatch;
pub use rollback::Rollback;
pub(crate) use rollback::RollbackGuard;
pub(crate) use startup::campaign_at_start;
pub(crate) use step_down::StepDown;
pub(crate) use tie_break::TieBreak;

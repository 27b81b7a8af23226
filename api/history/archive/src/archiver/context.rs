//! What every action of the archiver works with.

use std::sync::Arc;
use std::time::Duration;

use archive_planner::Policy;
use replica::Replica;

use crate::opener::Opener;
use crate::recovery_key::Keeper;
use crate::status::SharedStatus;

#[derive(Clone)]
pub struct Context {
    pub replica: Replica,
    pub url: String,
    pub opener: Opener,
    pub policy: Policy,
    /// The planner's second. Only tests shorten it.
    pub tick: Duration,
    pub shared: SharedStatus,
    pub keeper: Option<Arc<Keeper>>,
}

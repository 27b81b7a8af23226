//! The built-in provisioner, whose volumes are directories on nodes. It follows the contract of Kubernetes' external provisioners.
//!
//! `provision` creates a PersistentVolume for a claim, and `reclaim` ends its life. Neither touches a disk: they write the volume's
//! state (`types::local_volume::State`), and the node's agent acts on that and answers in it.

mod provision;
mod reclaim;

pub use provision::LocalProvisioner;
pub use reclaim::LocalReclaimer;

use crate::runtime::events::record_event_once;
use crate::runtime::{Decision, Draft, Waiting};
use crate::world::{CachedObject, World};
use eventstore::{Intent, Time};
use types::events::{EventSpec, Severity};
use types::local_volume::PROVISIONER;

/// How soon a warning is recorded again once its Event has expired.
const WARN_AGAIN_MS: i64 = 10 * 60 * 1000;

fn wait(why: String) -> Decision {
    Decision::wait(Waiting::LocalVolume { why })
}

/// Waits for something that only a user can resolve, and says so in an Event.
fn warn(
    world: &World,
    about: &CachedObject,
    reason: &'static str,
    why: String,
    now: Time,
) -> Decision {
    let event = EventSpec {
        component: PROVISIONER,
        severity: Severity::Warning,
        reason,
        message: why.clone(),
    };
    let mut decision = wait(why).requeue(now.plus_ms(WARN_AGAIN_MS));
    let draft = record_event_once(world, about, &event, now).map(|write| Draft {
        intent: Intent::Status,
        expectations: Vec::new(),
        writes: vec![write],
    });
    decision.drafts.extend(draft);
    decision
}

//! Kubernetes' persistent volume controller, as two reconcilers: `ClaimBinder` decides claims, and `VolumePhases` decides volumes.
//!
//! A new claim looks for a volume, and a new volume looks for a claim, so neither wakes all objects of the other kind.

mod claims;
mod volumes;

pub use claims::ClaimBinder;
pub use volumes::VolumePhases;

use crate::runtime::change::{Write, unchanged};
use crate::runtime::events::record_event_once;
use crate::runtime::{Decision, Draft, RoundState};
use crate::storage::{
    CLAIMS_BY_VOLUME, Claim, Edit, FREE_VOLUMES, FreeVolumes, VOLUMES_BY_CLAIM, Volume,
    WAITING_CLAIMS, WaitingClaims, bind,
};
use crate::world::{CachedObject, Index, PODS_BY_CLAIM, World};
use eventstore::{Intent, Key, Time};
use std::collections::BTreeSet;
use types::events::{EventSpec, Severity};

/// The source of the Events of both reconcilers.
const COMPONENT: &str = "persistentvolume-controller";

/// The prefix of the provisioners that are built into Kubernetes, none of which exists here.
const IN_TREE: &str = "kubernetes.io/";

const INDEXES: [Index; 5] = [
    CLAIMS_BY_VOLUME,
    VOLUMES_BY_CLAIM,
    FREE_VOLUMES,
    WAITING_CLAIMS,
    PODS_BY_CLAIM,
];

/// What the two reconcilers have bound in this round.
struct Bindings {
    free: FreeVolumes,
    waiting: WaitingClaims,
    /// The claims and the volumes of the bindings.
    bound: BTreeSet<Key>,
}

/// The inputs of one decision.
struct Context<'a> {
    world: &'a World,
    bindings: &'a mut Bindings,
    now: Time,
}

impl<'a> Context<'a> {
    fn new(world: &'a World, round: &'a mut RoundState, now: Time) -> Self {
        let bindings = round.get_or_insert_with(|| Bindings {
            free: FreeVolumes::of(world),
            waiting: WaitingClaims::of(world),
            bound: BTreeSet::new(),
        });
        Self {
            world,
            bindings,
            now,
        }
    }

    fn is_bound_in_round(&self, key: &Key) -> bool {
        self.bindings.bound.contains(key)
    }

    /// For a key whose outcome depends on another key's draft. If that draft is rejected, no change would wake this key.
    fn next_round(&self) -> Decision {
        Decision::nothing().requeue(self.now)
    }

    /// None if the two are bound already.
    fn bind(&mut self, claim: &Claim, edit: Edit, volume: &Volume, why: &str) -> Option<Draft> {
        let writes = bind(self.world, claim, edit, volume, self.now);
        if writes.is_empty() {
            return None;
        }
        self.bindings.free.take(volume);
        self.bindings.waiting.take(claim);
        self.bindings
            .bound
            .extend([claim.key().clone(), volume.key().clone()]);
        let (key, name) = (claim.key(), volume.name());
        let what = format!(
            "bind claim {}/{} to volume {name}: {why}",
            key.namespace, key.name
        );
        Some(Draft {
            intent: Intent::Reconcile { what: what.into() },
            expectations: vec![unchanged(&claim.cached), unchanged(&volume.cached)],
            writes,
        })
    }

    /// None while the same Event exists.
    fn event(
        &self,
        about: &CachedObject,
        severity: Severity,
        reason: &str,
        message: &str,
    ) -> Option<Write> {
        let event = EventSpec {
            component: COMPONENT,
            severity,
            reason,
            message: message.to_owned(),
        };
        record_event_once(self.world, about, &event, self.now)
    }
}

/// Proposes the writes, if there are any, provided that the object is unchanged.
fn propose(what: &str, about: &CachedObject, writes: Vec<Write>) -> Decision {
    if writes.is_empty() {
        return Decision::nothing();
    }
    Decision::propose(Draft {
        intent: Intent::Reconcile { what: what.into() },
        expectations: vec![unchanged(about)],
        writes,
    })
}

//! Horizons, before which history cannot be read, and holds, which stop them from advancing. Both are replicated state, so all
//! servers refuse the same reads. Each server deletes the records on its own schedule.

use crate::{Rejection, Text};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The oldest readable revisions: the global horizon, and those of resources with shorter retention.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Horizons {
    pub all: u64,
    pub resources: Vec<(Text, u64)>,
}

/// The current horizons and holds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retention {
    horizon: u64,
    resources: BTreeMap<Text, u64>,
    holds: BTreeMap<Text, u64>,
    /// Stored apart, because the other fields are a frozen format.
    #[serde(skip)]
    renewals: u64,
}

impl Retention {
    pub const MAX_HOLDS: usize = 256;
    pub const MAX_RESOURCES: usize = 256;

    /// A copy with the same holds and the given horizons.
    #[must_use]
    pub fn with_horizons(&self, horizons: &Horizons) -> Self {
        Self {
            horizon: horizons.all,
            resources: horizons.resources.iter().cloned().collect(),
            ..self.clone()
        }
    }

    /// A copy with the given horizon of renewals.
    #[must_use]
    pub fn with_renewals_horizon(&self, renewals: u64) -> Self {
        Self {
            renewals,
            ..self.clone()
        }
    }

    /// Revisions before this one may belong to renewals that have expired; 0 if none has. Only renewals can be missing, so a Lease read
    /// at such a revision has the right holder and may have an earlier `renewTime`.
    pub fn renewals_horizon(&self) -> u64 {
        self.renewals
    }

    /// Advances the horizon of renewals as far as requested and as the holds allow, and returns it.
    pub(crate) fn expire_renewals(&mut self, before: u64, newest: u64) -> Result<u64, Rejection> {
        let before = before.min(self.floor().unwrap_or(newest)).min(newest);
        if before <= self.renewals {
            return Err(not_now(
                "those renewals have expired already, or are held".to_owned(),
            ));
        }
        self.renewals = before;
        Ok(before)
    }

    /// Notes that a replay found renewals missing before this revision.
    pub(crate) fn replay_gap(&mut self, before: u64) {
        self.renewals = self.renewals.max(before);
    }

    /// The oldest readable revision; 0 if nothing was pruned.
    pub fn horizon(&self) -> u64 {
        self.horizon
    }

    /// The oldest readable revision of one resource.
    pub fn horizon_of(&self, resource: &str) -> u64 {
        let own = self.resources.get(resource).copied().unwrap_or_default();
        own.max(self.horizon)
    }

    /// The oldest revision at which every resource is readable.
    pub fn complete_from(&self) -> u64 {
        self.resources
            .values()
            .copied()
            .fold(self.horizon, u64::max)
    }

    /// Resources that are kept for a shorter time than the rest, with their horizons.
    pub fn resources(&self) -> impl Iterator<Item = (&Text, u64)> {
        self.resources
            .iter()
            .map(|(resource, horizon)| (resource, *horizon))
    }

    /// Each hold's name and the oldest revision that it protects.
    pub fn holds(&self) -> impl Iterator<Item = (&Text, u64)> {
        self.holds.iter().map(|(name, revision)| (name, *revision))
    }

    /// The oldest held revision. No horizon may advance past it.
    pub fn floor(&self) -> Option<u64> {
        self.holds.values().min().copied()
    }

    /// Advances the horizons as far as requested and as the holds allow. Returns those that moved, or a rejection if none did.
    pub(crate) fn prune(
        &mut self,
        requested: &Horizons,
        newest: u64,
    ) -> Result<Horizons, Rejection> {
        let limit = self.floor().unwrap_or(newest).min(newest);
        let mut moved = Horizons::default();
        if requested.all.min(limit) > self.horizon {
            self.horizon = requested.all.min(limit);
            moved.all = self.horizon;
        }
        for (resource, horizon) in &requested.resources {
            let horizon = (*horizon).min(limit);
            let has_capacity =
                self.resources.len() < Self::MAX_RESOURCES || self.resources.contains_key(resource);
            if horizon > self.horizon_of(resource) && has_capacity {
                self.resources.insert(resource.clone(), horizon);
                moved.resources.push((resource.clone(), horizon));
            }
        }
        // A resource's horizon is redundant once the global horizon has reached it.
        self.resources.retain(|_, own| *own > self.horizon);
        if moved == Horizons::default() {
            return Err(not_now(
                "history reaches no further back already, or is held".to_owned(),
            ));
        }
        Ok(moved)
    }

    pub(crate) fn hold(
        &mut self,
        name: &Text,
        revision: u64,
        newest: u64,
    ) -> Result<(), Rejection> {
        let horizon = self.horizon;
        if revision < horizon || revision > newest {
            return Err(not_now(format!(
                "revision {revision} cannot be held: history goes from {horizon} to {newest}"
            )));
        }
        if self.holds.len() >= Self::MAX_HOLDS && !self.holds.contains_key(name) {
            return Err(not_now(format!(
                "{} holds are there already: release one first",
                Self::MAX_HOLDS
            )));
        }
        self.holds.insert(name.clone(), revision);
        Ok(())
    }

    /// Replays an accepted hold without checks, because its revision may precede the replay's start.
    pub(crate) fn replay_hold(&mut self, name: &Text, revision: u64) {
        self.holds.insert(name.clone(), revision);
    }

    pub(crate) fn release(&mut self, name: &Text) -> Result<u64, Rejection> {
        self.holds
            .remove(name)
            .ok_or_else(|| not_now(format!("nothing is held under the name {name}")))
    }
}

fn not_now(why: String) -> Rejection {
    Rejection::NotNow(why)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn horizons_only_grow_and_stop_at_holds() {
        let mut retention = Retention::default();
        let requested = |all, events| Horizons {
            all,
            resources: vec![("events".into(), events)],
        };
        let horizons = |retention: &Retention| {
            (
                retention.horizon(),
                retention.horizon_of("events"),
                retention.complete_from(),
            )
        };
        assert_eq!(
            retention.prune(&requested(10, 50), 100),
            Ok(requested(10, 50))
        );
        assert_eq!(horizons(&retention), (10, 50, 50));
        assert!(retention.prune(&requested(5, 40), 100).is_err());
        assert_eq!(horizons(&retention), (10, 50, 50));

        retention.hold(&"audit".into(), 60, 100).unwrap();
        assert_eq!(retention.prune(&requested(80, 90), 100).unwrap().all, 60);
        assert_eq!(horizons(&retention), (60, 60, 60));
        assert!(retention.hold(&"late".into(), 59, 100).is_err());
        assert!(retention.hold(&"early".into(), 101, 100).is_err());
        assert!(retention.prune(&requested(80, 90), 100).is_err());

        assert_eq!(retention.release(&"audit".into()), Ok(60));
        assert!(retention.release(&"audit".into()).is_err());
        assert_eq!(retention.prune(&requested(200, 0), 100).unwrap().all, 100);
    }
}

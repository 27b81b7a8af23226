//! Resources whose own retention had removed versions before they were archived.
//!
//! A file of format 2 still has each version that is current at the resource's horizon, so a load has all its objects from there on. Of a
//! file of format 1, nothing of such a resource can be used.

use eventstore::Text;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

const NEVER: u64 = u64::MAX;

/// For each such resource, the first revision at which no object is missing. Frozen: format 2.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Omissions(BTreeMap<Text, u64>);

impl Omissions {
    /// Resources that are missing at every revision.
    pub fn total(resources: impl IntoIterator<Item = Text>) -> Self {
        Self(
            resources
                .into_iter()
                .map(|resource| (resource, NEVER))
                .collect(),
        )
    }

    /// Resources that are whole after their horizons.
    pub(super) fn up_to(resources: &[Text], horizon_of: impl Fn(&str) -> u64) -> Self {
        Self(
            resources
                .iter()
                .map(|it| (it.clone(), horizon_of(it) + 1))
                .collect(),
        )
    }

    /// Adds those of another file.
    pub fn add(&mut self, other: &Self) {
        for (resource, whole_from) in &other.0 {
            let known = self.0.entry(resource.clone()).or_default();
            *known = (*known).max(*whole_from);
        }
    }

    /// Whether a resource lacks objects at a revision.
    pub(super) fn lacks(&self, resource: &str, revision: u64) -> bool {
        self.0
            .get(resource)
            .is_some_and(|whole_from| revision < *whole_from)
    }

    /// The resources that lack objects at a revision.
    pub fn at(&self, revision: u64) -> BTreeSet<Text> {
        let lacking = self
            .0
            .iter()
            .filter(|(_, whole_from)| revision < **whole_from);
        lacking.map(|(resource, _)| resource.clone()).collect()
    }

    /// The resources that become whole up to a revision, each with the revision at which it does.
    pub(super) fn ended_by(&self, revision: u64) -> Vec<(Text, u64)> {
        let ended = self
            .0
            .iter()
            .filter(|(_, whole_from)| **whole_from <= revision);
        ended
            .map(|(resource, at)| (resource.clone(), *at))
            .collect()
    }
}

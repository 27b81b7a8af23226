//! The stored reading of one autoscaler: what was measured, and what its windows and policies remember.
//!
//! It is a hidden object named after the autoscaler's uid. Only the collector writes it, and a release without autoscaling ignores it.

use super::target::Target;
use crate::world::{CachedObject, World};
use eventstore::{Body, Change, Digest, Mutation};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};
use types::json::{items, text};
use uuid::Uuid;

/// A new field needs a default. Times are Unix milliseconds of calendar time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Reading {
    pub time: i64,
    pub basis: Basis,
    /// Set if the target's selector cannot be used. There are no metrics then.
    pub selector_failure: Option<Failure>,
    /// One for each of `spec.metrics`, or none if the replicas are out of bounds. An error says why the metric is unavailable.
    pub metrics: Vec<Result<Sample, String>>,
    /// Those before this reading's own, oldest first.
    pub recommendations: Vec<Recommendation>,
    /// What this reading recommends. It holds until the next stored reading.
    pub recommended: Option<i64>,
    pub rescales: Vec<Rescale>,
}

/// The versions of the autoscaler's spec and of its target that a reading was taken for. Scaling changes the target, so a reading is
/// acted on only once.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Basis {
    /// A digest, because an autoscaler may have no generation.
    spec: String,
    target_uid: String,
    target_generation: i64,
    pub replicas: i64,
}

/// The reason and the message of a Warning Event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    pub reason: String,
    pub message: String,
}

/// One resource's usage by the target's pods, in thousandths of a core or a byte. Its size does not depend on the number of pods.
///
/// For an Object or External metric, `usage` is its value, and `measured` counts the pods that share it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Sample {
    /// Of the measured pods together.
    pub usage: i64,
    pub measured: Pods,
    /// Running, but without a measurement.
    pub missing: Pods,
    /// Pending, or still starting.
    pub unready: Pods,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Pods {
    pub count: i64,
    /// 0 unless the target is a utilization.
    pub requests: i64,
}

/// A replica count that every reading recommended for a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recommendation {
    pub replicas: i64,
    /// The time of the first reading that recommended another.
    pub until: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rescale {
    pub time: i64,
    pub from: i64,
    pub to: i64,
}

impl Basis {
    pub fn of(autoscaler: &Value, target: &Target) -> Self {
        let mut spec = autoscaler["spec"].to_string();
        // An earlier release would misread the samples of these metrics. With another digest it takes a reading of its own.
        let is_aggregated =
            |metric: &Value| matches!(text(&metric["type"]), "Pods" | "Object" | "External");
        if items(&autoscaler["spec"]["metrics"])
            .iter()
            .any(is_aggregated)
        {
            spec.push_str("aggregated");
        }
        let mut spec = Digest::of(&[spec.as_bytes()]).to_string();
        spec.truncate(16);
        Self {
            spec,
            target_uid: target.cached.object.uid().to_string(),
            target_generation: target.cached.meta.generation,
            replicas: target.replicas,
        }
    }
}

impl Reading {
    /// None if there is none, or it is unreadable.
    pub fn stored(world: &World, autoscaler: &CachedObject) -> Option<Self> {
        let object = world.reading(autoscaler.object.uid())?;
        Self::deserialize(object.to_value().get("spec")?).ok()
    }

    /// The stored reading of `autoscaler`, with its times moved by the steps of the clock since it was taken.
    pub fn rebased(
        mut self,
        world: &World,
        autoscaler: &CachedObject,
        now: eventstore::Time,
    ) -> Self {
        let taken = eventstore::Time::from_ms(self.time);
        let by_ms = world.reading(autoscaler.object.uid()).map_or(0, |object| {
            world
                .calendar
                .rebase(taken, &object.stamps, now)
                .since_ms(taken)
        });
        self.time += by_ms;
        self.recommendations
            .iter_mut()
            .for_each(|one| one.until += by_ms);
        self.rescales.iter_mut().for_each(|one| one.time += by_ms);
        self
    }

    pub fn to_change(&self, autoscaler: Uuid) -> Change {
        let key = World::reading_key(autoscaler);
        let fields = Map::from_iter([("spec".to_owned(), json!(self))]);
        let what = Mutation::Put {
            body: Body::of_claim(&key.name, &fields),
            delete_grace_s: None,
        };
        Change { key, what }
    }
}

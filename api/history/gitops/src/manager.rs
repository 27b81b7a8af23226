//! One version of a manager, with the questions that its adapter answers.

use eventstore::{Key, Time};
use serde_json::Value;

use crate::adapter::{Adapter, Deviation, Listed, Lookup, Pause};
use crate::applied;
use crate::source::Source;

pub struct Manager {
    pub key: Key,
    /// Of this version.
    pub revision: u64,
    pub is_terminating: bool,
    pub kind: &'static str,
    pub value: Value,
    pub(crate) adapter: &'static dyn Adapter,
}

impl Manager {
    /// `Argo CD` or `Flux`.
    pub fn tool(&self) -> &'static str {
        self.adapter.tool()
    }

    pub fn uid(&self) -> &str {
        types::json::text(&self.value["metadata"]["uid"])
    }

    /// The objects in its status.
    pub fn listed(&self) -> Vec<Listed> {
        self.adapter.listed(self)
    }

    /// The keys under which Helm may have records of its release.
    pub fn records(&self) -> Vec<Key> {
        self.adapter.records(self)
    }

    /// The other objects that say what it applies: its source, and those with its values.
    pub fn inputs(&self) -> Vec<Key> {
        self.adapter.inputs(self)
    }

    /// Whether its status has the object.
    pub fn lists(&self, object: &Value) -> bool {
        self.adapter.lists(self, object)
    }

    /// Whether its source had the object when it last looked.
    pub fn wants(&self, object: &Value) -> bool {
        self.adapter.wants(self, object)
    }

    /// False if its objects are in another cluster.
    pub fn deploys_here(&self) -> bool {
        self.adapter.deploys_here(self)
    }

    /// False if all that it applies follows from its own spec, as with an ApplicationSet of lists.
    pub fn has_source(&self) -> bool {
        self.adapter.has_source(self)
    }

    pub fn is_syncing(&self) -> bool {
        self.adapter.is_syncing(self)
    }

    /// The part of its spec that says what is applied, and where.
    pub fn target(&self) -> Value {
        self.adapter.target(self)
    }

    /// What it is syncing, or tried last.
    pub fn attempted(&self, lookup: Lookup) -> Vec<Source> {
        self.adapter.attempted(self, lookup)
    }

    /// Why it might not sync by itself if the cluster deviated now. None: it will.
    pub fn pause(&self, lookup: Lookup, now: Time) -> Option<Pause> {
        self.adapter.pause(self, lookup, now)
    }

    /// The Kustomization that will resume it, if it is suspended in a way that does not last.
    pub fn resumed_by(&self, lookup: Lookup) -> Option<Key> {
        self.adapter.resumed_by(self, lookup)
    }

    /// Whether a sync corrects this deviation of the object.
    pub fn corrects(&self, object: &Value, deviation: Deviation) -> bool {
        self.adapter.corrects(self, object, deviation)
    }

    /// Whether it would notice that `present` becomes `target`. `written` is the object as this manager last wrote it.
    pub fn notices(&self, written: &Value, present: &Value, target: &Value) -> bool {
        applied::deviates(self, written, present, target)
    }

    /// Whether its deletion takes the object along.
    pub fn takes_along(&self, object: &Value) -> bool {
        self.adapter.takes_along(self, object)
    }

    pub(crate) fn generation(&self) -> &Value {
        &self.value["metadata"]["generation"]
    }

    pub(crate) fn spec(&self) -> &Value {
        &self.value["spec"]
    }

    pub(crate) fn status(&self) -> &Value {
        &self.value["status"]
    }
}

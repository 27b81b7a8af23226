//! What the heartbeat monitor remembers, in an annotation of a Lease of its own.
//!
//! An object does not say when it was last written, but it has a revision. The monitor records which revision the log had at each check,
//! and so knows that an object with no later revision has not been written since then, of calendar time.

use crate::runtime::Draft;
use crate::runtime::change::{absent, create, delete, unchanged, update};
use crate::world::{World, resource};
use eventstore::{Intent, Key, Time};
use serde::{Deserialize, Serialize};
use serde_json::json;
use std::collections::BTreeMap;

const ANNOTATION: &str = "reckon.dev/heartbeat-checks";

pub(super) fn key() -> Key {
    Key::new(resource::LEASES, "kube-system", super::NAME)
}

/// Times are Unix milliseconds of calendar time.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Record {
    /// (time, revision), oldest first: the last check that is a grace period old, and all later ones.
    pub checks: Vec<(i64, u64)>,
    /// The nodes whose silence no revision proves: (the `lastHeartbeatTime` of the condition Ready, when it was first seen).
    pub suspects: BTreeMap<String, (String, i64)>,
    /// How many monitored nodes were ready at the last check, and when that number last grew.
    pub ready: usize,
    pub last_return: i64,
}

impl Record {
    /// A missing or unreadable record is empty, which gives every node a fresh grace period.
    pub fn read(world: &World) -> Self {
        let stored = world.get(&key());
        let stored = stored.and_then(|cached| cached.meta.annotation(ANNOTATION));
        stored
            .and_then(|stored| serde_json::from_str(stored).ok())
            .unwrap_or_default()
    }

    /// Forgets the checks if nodes may have been unable to renew since the last one: a new leader has stored its configuration, or
    /// no check was made for `max_gap_ms`. A step of the clock invalidates their times too.
    pub fn forget_if_interrupted(&mut self, world: &World, max_gap_ms: i64, now: Time) {
        let term_start = world.config().map_or(0, |config| config.revision());
        let since = term_start.max(world.calendar.last_step());
        let continuous = self.checks.last().is_some_and(|(at, revision)| {
            (since..=world.revision).contains(revision)
                && (now.ms() - max_gap_ms..=now.ms()).contains(at)
        });
        if !continuous {
            self.checks.clear();
            self.suspects.clear();
        }
    }

    /// An object with at most this revision has not been written since `time`.
    pub fn revision_at(&self, time: Time) -> Option<u64> {
        let mut checks = self.checks.iter();
        let check = checks.rfind(|(at, _)| *at <= time.ms());
        check.map(|(_, revision)| *revision)
    }

    /// Adds a check, and drops those that no time from `needed_from` on maps to.
    pub fn add_check(&mut self, world: &World, needed_from: Time, now: Time) {
        let mut checks = self.checks.iter();
        let first = checks.rposition(|(at, _)| *at <= needed_from.ms());
        self.checks.drain(..first.unwrap_or(0));
        self.checks.push((now.ms(), world.revision));
    }

    pub fn store(&self, world: &World, now: Time) -> Draft {
        let key = key();
        let lease = json!({
            "apiVersion": "coordination.k8s.io/v1", "kind": "Lease",
            "metadata": {
                "name": &*key.name, "namespace": &*key.namespace,
                "annotations": { ANNOTATION: json!(self).to_string() },
            },
            "spec": { "holderIdentity": super::NAME, "renewTime": now.micro() },
        });
        let (expectation, write) = match world.get(&key) {
            Some(cached) => {
                let mut object = cached.object.to_value();
                object["metadata"]["annotations"] = lease["metadata"]["annotations"].clone();
                object["spec"] = lease["spec"].clone();
                (unchanged(cached), update(cached, object))
            }
            None => (absent(&key), create(&key, lease)),
        };
        Draft {
            intent: Intent::Reconcile {
                what: "check the nodes' heartbeats".into(),
            },
            expectations: vec![expectation],
            writes: vec![write],
        }
    }

    pub fn remove(world: &World) -> Option<Draft> {
        let cached = world.get(&key())?;
        (!cached.object.is_terminating()).then(|| Draft {
            intent: Intent::Remove {
                reason: "no node sends heartbeats by Lease".into(),
            },
            expectations: vec![unchanged(cached)],
            writes: vec![delete(cached)],
        })
    }
}

//! Keeps the node's pods as the server sent them, for `/pods`, and measures how long each took to start.

use std::collections::BTreeMap;
use std::sync::Arc;

use chrono::TimeDelta;
use serde_json::{Value, json};
use types::json::text;

use crate::Timestamp;
use crate::instruments::Histogram;
use crate::pods::worker::View;

/// A pod is kept this long although no worker reports on it.
const UNOBSERVED_MAX: TimeDelta = TimeDelta::seconds(60);
/// In seconds.
const START_BUCKETS: &[f64] = &[
    0.25, 0.5, 1.0, 2.0, 3.0, 5.0, 10.0, 30.0, 60.0, 120.0, 300.0, 900.0,
];

struct Entry {
    /// Metadata and spec. Text takes a tenth of the memory of a `Value`.
    json: String,
    first_seen: Timestamp,
    has_started: bool,
}

pub(super) struct PodList {
    /// By uid.
    entries: BTreeMap<String, Entry>,
    /// From a pod's arrival until all its containers have started.
    pub start_durations: Histogram,
}

impl Default for PodList {
    fn default() -> Self {
        PodList {
            entries: BTreeMap::new(),
            start_durations: Histogram::new(START_BUCKETS),
        }
    }
}

impl PodList {
    /// Each status that a worker reports comes back as a new version, so this also sees each start.
    pub fn record(&mut self, object: &Value, views: &BTreeMap<String, Arc<View>>, now: Timestamp) {
        self.entries.retain(|uid, entry| {
            views.contains_key(uid) || now - entry.first_seen < UNOBSERVED_MAX
        });
        let mut metadata = object["metadata"].clone();
        if let Some(fields) = metadata.as_object_mut() {
            fields.shift_remove("managedFields");
        }
        let uid = text(&object["metadata"]["uid"]);
        let entry = self.entries.entry(uid.to_owned()).or_insert_with(|| Entry {
            json: String::new(),
            first_seen: now,
            // A pod that an earlier run of the agent started is not measured.
            has_started: !matches!(text(&object["status"]["phase"]), "" | "Pending"),
        });
        entry.json = json!({"metadata": metadata, "spec": object["spec"]}).to_string();
        if !entry.has_started
            && let Some(started) = views.get(uid).and_then(|view| last_start(view))
        {
            entry.has_started = true;
            if let Ok(duration) = (started - entry.first_seen).to_std() {
                self.start_durations.observe(duration.as_secs_f64());
            }
        }
    }

    /// A v1 PodList, with the status that the agent last computed.
    pub fn render(&self, views: &[Arc<View>]) -> Value {
        let pods = views.iter().filter_map(|view| {
            let entry = self.entries.get(&view.pod.metadata.uid)?;
            let mut pod: Value = serde_json::from_str(&entry.json).ok()?;
            pod["status"] = view.status.clone();
            Some(pod)
        });
        json!({"kind": "PodList", "apiVersion": "v1", "metadata": {}, "items": Vec::from_iter(pods)})
    }
}

/// When the last of the pod's containers first started. None until all have.
fn last_start(view: &View) -> Option<Timestamp> {
    let first_start = |name: &str| {
        let attempts = view.observed.containers.iter();
        let attempts = attempts.filter(|attempt| attempt.name == name);
        attempts.filter_map(|attempt| attempt.started_at).min()
    };
    let containers = view.pod.spec.containers.iter();
    let starts: Option<Vec<_>> = containers.map(|spec| first_start(&spec.name)).collect();
    starts?.into_iter().max()
}

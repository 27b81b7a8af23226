//! Remembers in which pods' set-up the agent has died, and sets those aside that it keeps dying in.
//!
//! Such a pod gets no volume, sandbox or container. What it has keeps running, and it can be edited and deleted.

use std::collections::BTreeMap;
use std::path::Path;

use tasks::{CrashMarks, Mark};
use types::deaths::Deaths;
use types::pod::Pod;

use crate::{Timestamp, rfc3339, state_file};

/// Pods that were set up at the same moment are tried again this far apart, so that only the guilty one is set aside again.
const STAGGER_MS: i64 = 20_000;

#[derive(Default)]
pub struct SetAside {
    marks: CrashMarks,
    /// By uid.
    deaths: BTreeMap<String, Deaths>,
}

impl SetAside {
    /// Counts the previous process's death, if it left a mark.
    pub fn open(data_dir: &Path, now: Timestamp) -> Self {
        let (file, now_ms) = (data_dir.join("set-aside.json"), now.timestamp_millis());
        let mut deaths: BTreeMap<String, Deaths> = state_file::load(&file).unwrap_or_default();
        deaths.retain(|_, deaths| !deaths.is_forgotten(now_ms));
        let (marks, left) = CrashMarks::open(&data_dir.join("setting-up"));
        let pods = BTreeMap::from_iter(left.iter().filter_map(|pod| {
            tracing::error!(pod, "the previous process died during a pod's set-up");
            let mut words = pod.split(' ');
            Some((words.next()?, words.next()?.parse().ok()?))
        }));
        for ((uid, version), number) in pods.into_iter().zip(0..) {
            let own = deaths.entry(uid.to_owned()).or_default();
            *own = own.and_another(version, now_ms + number * STAGGER_MS);
        }
        if !left.is_empty()
            && let Err(error) = state_file::save(&file, &deaths)
        {
            tracing::warn!(error, "failed to record the previous process's death");
        }
        Self { marks, deaths }
    }

    /// The message for the pod's status, if it is set aside.
    pub fn why(&self, pod: &Pod, now: Timestamp) -> Option<String> {
        let until = self
            .deaths
            .get(&pod.metadata.uid)?
            .set_aside_until(version(pod), now.timestamp_millis())?;
        let until = rfc3339(Timestamp::from_timestamp_millis(until)?);
        Some(format!(
            "set aside, because the agent died repeatedly while setting it up; it is tried again when its spec is edited, or at {until}"
        ))
    }

    pub fn mark(&self, pod: &Pod) -> Mark<'_> {
        self.marks.mark(&describe(pod))
    }

    pub async fn mark_polls<T>(&self, pod: &Pod, step: impl Future<Output = T>) -> T {
        self.marks.mark_polls(&describe(pod), step).await
    }

    /// For an orderly stop.
    pub fn close(&self) {
        self.marks.close();
    }
}

fn version(pod: &Pod) -> i64 {
    pod.metadata.generation.unwrap_or(0)
}

fn describe(pod: &Pod) -> String {
    format!(
        "{} {} set-up {}",
        pod.metadata.uid,
        version(pod),
        pod.path()
    )
}

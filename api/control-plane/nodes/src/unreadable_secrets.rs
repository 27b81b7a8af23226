//! Tracks the Secrets that a node's pods need and this server cannot decrypt.
//!
//! Such a Secret is not sent, so its pods wait and running containers keep their files. The session goes on for the other pods. It is
//! closed only at growing intervals, in case another server has the key.

use agent_protocol::proto::PodEvent;
use apiserver::secrets::OpenError;
use eventstore::{Key, Object};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// How often decryption is tried again.
pub(super) const RETRY: Duration = Duration::from_secs(1);
/// How long each session of a node lasts without a key. The last repeats.
const CLOSE_AFTER_S: [u64; 4] = [2, 30, 120, 600];
/// Well within the lifetime of an Event.
const WARN_AGAIN: Duration = Duration::from_secs(600);

/// One Secret in one session.
pub(super) struct Unreadable {
    pub error: OpenError,
    since: Instant,
    /// When each pod last got an Event, by uid.
    warned: BTreeMap<String, Instant>,
}

impl Unreadable {
    /// Records a failure, keeping the time of the first.
    pub fn record(all: &mut BTreeMap<Key, Self>, node: &str, error: OpenError) {
        if let Some(known) = all.get_mut(&error.key) {
            known.error = error;
            return;
        }
        tracing::warn!(%error, node, "failed to send a Secret; retrying");
        let (since, warned) = (Instant::now(), BTreeMap::new());
        all.insert(
            error.key.clone(),
            Self {
                error,
                since,
                warned,
            },
        );
    }

    /// Whether to close the session, after `closed` earlier ones of the same node.
    pub fn is_overdue(&self, closed: usize) -> bool {
        self.since.elapsed().as_secs() >= CLOSE_AFTER_S[closed.min(CLOSE_AFTER_S.len() - 1)]
    }

    /// The Event for a pod that needs the Secret, unless it had one recently.
    pub fn warning(&mut self, pod: &Object) -> Option<PodEvent> {
        self.warned.retain(|_, at| at.elapsed() < WARN_AGAIN);
        let uid = pod.uid().to_string();
        if self.warned.contains_key(&uid) {
            return None;
        }
        self.warned.insert(uid.clone(), Instant::now());
        Some(PodEvent {
            namespace: pod.key.namespace.to_string(),
            name: pod.key.name.to_string(),
            uid,
            r#type: "Warning".to_owned(),
            reason: "SecretUnreadable".to_owned(),
            message: self.error.to_string(),
            ..PodEvent::default()
        })
    }
}

//! The reports that wait to be sent by `link`. Only the newest status of each pod and of the node is kept, and all are sent again
//! after a reconnect, except those that a resumed session finds stored. Events wait in a bounded queue.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use serde_json::Value;
use tokio::sync::{Notify, watch};
use types::pod::merged_status;

use crate::proto::{self, AgentMessage, agent_message::Kind};

/// Events that wait for a session. Past it the oldest is dropped: they may be lost.
pub const MAX_EVENTS: usize = 512;

#[derive(Clone, Default)]
pub struct Outbox {
    inner: Arc<Mutex<Inner>>,
    ready: Arc<Notify>,
    usage_period_ms: watch::Sender<u32>,
}

#[derive(Default)]
struct Inner {
    pods: BTreeMap<String, PodReport>,
    gone: BTreeMap<String, proto::PodGone>,
    /// By volume id. Each is sent once, because a new session repeats the order.
    volumes: BTreeMap<String, proto::VolumeReport>,
    node: Option<proto::NodeStatus>,
    /// Uids whose report has not been sent in this session.
    unsent: BTreeSet<String>,
    node_unsent: bool,
    events: VecDeque<proto::PodEvent>,
    /// Sent once: a new session soon gets a newer one.
    usage: Option<proto::Usage>,
    /// Sent once, because it belongs to one session.
    unassigned: Option<proto::UnassignedPods>,
    needs_snapshot: bool,
}

struct PodReport {
    message: proto::PodStatus,
    delivery: Delivery,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Delivery {
    Unconfirmed,
    /// The last version of the pod that was received has this status.
    Stored,
    /// Stored, and therefore not sent in this session.
    Withheld,
}

impl Outbox {
    /// The pod's status is now this. Sent once a session unless it changes.
    pub fn pod_status(&self, report: proto::PodStatus) {
        let mut inner = self.lock();
        if inner.gone.contains_key(&report.uid) {
            return;
        }
        if let Some(held) = inner.pods.get_mut(&report.uid)
            && held.message.status == report.status
        {
            held.message = report;
            return;
        }
        let uid = report.uid.clone();
        let report = PodReport {
            message: report,
            delivery: Delivery::Unconfirmed,
        };
        inner.pods.insert(uid.clone(), report);
        inner.unsent.insert(uid);
        drop(inner);
        self.ready.notify_one();
    }

    /// Compares a received pod with its report. A withheld report is sent if the status has changed, as after a node was taken for lost.
    pub fn compare(&self, pod: &Value) {
        let uid = types::json::text(&pod["metadata"]["uid"]);
        let stored = &pod["status"];
        let mut inner = self.lock();
        let Some(report) = inner.pods.get_mut(uid) else {
            return;
        };
        let is_stored = serde_json::from_slice(&report.message.status)
            .is_ok_and(|reported| types::json::equal(&merged_status(stored, &reported), stored));
        match (report.delivery, is_stored) {
            (Delivery::Withheld, true) => {}
            (Delivery::Withheld, false) => {
                report.delivery = Delivery::Unconfirmed;
                inner.unsent.insert(uid.to_owned());
                self.ready.notify_one();
            }
            (_, true) => report.delivery = Delivery::Stored,
            (_, false) => report.delivery = Delivery::Unconfirmed,
        }
    }

    /// The last report of each pod.
    pub fn pod_reports(&self) -> Vec<proto::PodStatus> {
        let inner = self.lock();
        inner.pods.values().map(|it| it.message.clone()).collect()
    }

    /// While this is set, no session resumes.
    pub fn set_needs_snapshot(&self, needs_snapshot: bool) {
        self.lock().needs_snapshot = needs_snapshot;
    }

    pub fn needs_snapshot(&self) -> bool {
        self.lock().needs_snapshot
    }

    /// Nothing of the pod is left here. Repeated each session until `forget`.
    pub fn pod_gone(&self, report: proto::PodGone) {
        let mut inner = self.lock();
        inner.pods.remove(&report.uid);
        inner.unsent.insert(report.uid.clone());
        inner.gone.insert(report.uid.clone(), report);
        drop(inner);
        self.ready.notify_one();
    }

    pub fn volume_report(&self, report: proto::VolumeReport) {
        let id = report.order.as_ref().map(|order| order.id.clone());
        self.lock().volumes.insert(id.unwrap_or_default(), report);
        self.ready.notify_one();
    }

    pub fn node_status(&self, status: Vec<u8>) {
        let mut inner = self.lock();
        inner.node = Some(proto::NodeStatus { status });
        inner.node_unsent = true;
        drop(inner);
        self.ready.notify_one();
    }

    pub fn event(&self, event: proto::PodEvent) {
        let mut inner = self.lock();
        if inner.events.len() == MAX_EVENTS {
            inner.events.pop_front();
        }
        inner.events.push_back(event);
        drop(inner);
        self.ready.notify_one();
    }

    pub fn unassigned_pods(&self, report: proto::UnassignedPods) {
        self.lock().unassigned = Some(report);
        self.ready.notify_one();
    }

    pub fn usage(&self, usage: proto::Usage) {
        self.lock().usage = Some(usage);
        self.ready.notify_one();
    }

    /// 0 if the server takes no usage reports.
    pub fn set_usage_period(&self, ms: u32) {
        self.usage_period_ms.send_replace(ms);
    }

    /// How often the server wants a usage report. Waits until one wants any. Cancel-safe.
    pub async fn usage_period(&self) -> Duration {
        let mut period = self.usage_period_ms.subscribe();
        let ms = period.wait_for(|ms| *ms > 0).await.map(|ms| *ms);
        Duration::from_millis(ms.expect("the outbox holds the sender").into())
    }

    /// The pod's object is gone: there is nothing to report to.
    pub fn forget(&self, uid: &str) {
        let mut inner = self.lock();
        inner.pods.remove(uid);
        inner.gone.remove(uid);
        inner.unsent.remove(uid);
    }

    /// Drops what is kept of every pod that a complete snapshot did not name.
    pub fn keep_only(&self, uids: &BTreeSet<String>) {
        let mut inner = self.lock();
        inner.pods.retain(|uid, _| uids.contains(uid));
        inner.gone.retain(|uid, _| uids.contains(uid));
        inner.unsent.retain(|uid| uids.contains(uid));
    }

    /// A new session: everything is to be said again.
    pub fn resend_all(&self) {
        for report in self.lock().pods.values_mut() {
            report.delivery = Delivery::Unconfirmed;
        }
        self.resend_unconfirmed();
    }

    /// The same for a resumed session.
    pub fn resend_unconfirmed(&self) {
        let inner = &mut *self.lock();
        for (uid, report) in &mut inner.pods {
            match report.delivery {
                Delivery::Unconfirmed => drop(inner.unsent.insert(uid.clone())),
                Delivery::Stored | Delivery::Withheld => report.delivery = Delivery::Withheld,
            }
        }
        inner.unsent.extend(inner.gone.keys().cloned());
        inner.node_unsent = inner.node.is_some();
        self.ready.notify_one();
    }

    /// The next report, or none for now.
    pub fn take(&self) -> Option<AgentMessage> {
        let mut inner = self.lock();
        if inner.node_unsent {
            inner.node_unsent = false;
            if let Some(status) = inner.node.clone() {
                return Some(AgentMessage {
                    kind: Some(Kind::NodeStatus(status)),
                });
            }
        }
        if let Some(report) = inner.unassigned.take() {
            return Some(AgentMessage {
                kind: Some(Kind::UnassignedPods(report)),
            });
        }
        if let Some((_, report)) = inner.volumes.pop_first() {
            return Some(AgentMessage {
                kind: Some(Kind::VolumeReport(report)),
            });
        }
        while let Some(uid) = inner.unsent.pop_first() {
            if let Some(gone) = inner.gone.get(&uid) {
                return Some(AgentMessage {
                    kind: Some(Kind::PodGone(gone.clone())),
                });
            }
            if let Some(report) = inner.pods.get(&uid) {
                return Some(AgentMessage {
                    kind: Some(Kind::PodStatus(report.message.clone())),
                });
            }
        }
        if let Some(usage) = inner.usage.take() {
            return Some(AgentMessage {
                kind: Some(Kind::Usage(usage)),
            });
        }
        inner.events.pop_front().map(|event| AgentMessage {
            kind: Some(Kind::PodEvent(event)),
        })
    }

    /// Returns when there may be something to take.
    pub async fn ready(&self) {
        self.ready.notified().await;
    }

    fn lock(&self) -> MutexGuard<'_, Inner> {
        self.inner
            .lock()
            .expect("no holder of this lock can panic: it only moves values")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(uid: &str, text: &str) -> proto::PodStatus {
        proto::PodStatus {
            uid: uid.into(),
            status: text.into(),
            ..Default::default()
        }
    }

    fn gone(uid: &str) -> proto::PodGone {
        proto::PodGone {
            uid: uid.into(),
            ..Default::default()
        }
    }

    fn drain(outbox: &Outbox) -> Vec<String> {
        let mut all = Vec::new();
        while let Some(message) = outbox.take() {
            all.push(match message.kind.unwrap() {
                Kind::PodStatus(report) => format!(
                    "{}={}",
                    report.uid,
                    String::from_utf8(report.status).unwrap()
                ),
                Kind::PodGone(report) => format!("{} gone", report.uid),
                Kind::NodeStatus(report) => {
                    format!("node={}", String::from_utf8(report.status).unwrap())
                }
                Kind::PodEvent(event) => format!("event {}", event.reason),
                other => format!("{other:?}"),
            });
        }
        all
    }

    #[test]
    fn a_resumed_session_repeats_only_what_is_not_stored() {
        let ready = |is: &str| serde_json::json!({"conditions": [{"type": "Ready", "status": is}]});
        let pod =
            |uid: &str, is| serde_json::json!({"metadata": {"uid": uid}, "status": ready(is)});
        let outbox = Outbox::default();
        let sent = || {
            Vec::from_iter(
                drain(&outbox)
                    .iter()
                    .map(|it| it.split('=').next().unwrap().to_owned()),
            )
        };
        for uid in ["stored", "lost", "overwritten", "changed"] {
            outbox.pod_status(status(uid, &ready("True").to_string()));
        }
        for uid in ["stored", "overwritten", "changed"] {
            outbox.compare(&pod(uid, "True"));
        }
        outbox.compare(&pod("overwritten", "False"));
        outbox.pod_status(status("changed", &ready("False").to_string()));
        sent();
        outbox.resend_unconfirmed();
        assert_eq!(sent(), ["changed", "lost", "overwritten"]);
        outbox.compare(&pod("stored", "True"));
        assert!(sent().is_empty());
        outbox.compare(&pod("stored", "False"));
        assert_eq!(sent(), ["stored"]);
        outbox.compare(&pod("stored", "True"));
        outbox.resend_all();
        assert_eq!(sent().len(), 4);
    }

    #[test]
    fn the_newest_of_each_once_a_session() {
        let outbox = Outbox::default();
        outbox.pod_status(status("a", "1"));
        outbox.pod_status(status("b", "1"));
        outbox.pod_status(status("a", "2"));
        outbox.node_status(b"n".to_vec());
        outbox.event(proto::PodEvent {
            reason: "Pulled".into(),
            ..Default::default()
        });
        assert_eq!(drain(&outbox), ["node=n", "a=2", "b=1", "event Pulled"]);
        outbox.pod_status(status("a", "2"));
        assert_eq!(drain(&outbox), Vec::<String>::new());
        outbox.pod_gone(gone("b"));
        outbox.pod_status(status("b", "late"));
        assert_eq!(drain(&outbox), ["b gone"]);
        outbox.resend_all();
        assert_eq!(drain(&outbox), ["node=n", "a=2", "b gone"]);
        outbox.forget("b");
        outbox.resend_all();
        assert_eq!(drain(&outbox), ["node=n", "a=2"]);
        outbox.keep_only(&BTreeSet::new());
        outbox.resend_all();
        assert_eq!(drain(&outbox), ["node=n"]);
    }
}

//! The reports that wait to be sent by `link`. Only the newest status of each pod and of the node is kept, and all are sent again
//! after a reconnect, except those that a resumed session finds stored. A pod's status is also repeated while the stored one differs
//! from it. Events wait in a bounded queue.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use agent_protocol::repeat::RepeatBackoff;
use serde_json::Value;
use tokio::sync::{Notify, watch};
use tokio::time::Instant;
use types::conditions;
use types::pod::MIRROR_ANNOTATION;

use super::delivery::{Delivery, own_part};
use crate::proto::{self, AgentMessage, agent_message::Kind};
use crate::resources::admission::is_static_uid;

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
    /// By the node's last report.
    is_node_unready: bool,
    events: VecDeque<proto::PodEvent>,
    /// Sent once: a new session soon gets a newer one.
    usage: Option<proto::Usage>,
    /// Sent once, because it belongs to one session.
    unassigned: Option<proto::UnassignedPods>,
    needs_snapshot: bool,
    takes_stop_signals: bool,
}

struct PodReport {
    message: proto::PodStatus,
    delivery: Delivery,
    backoff: RepeatBackoff,
    /// It is to be sent again in the same session.
    is_repeat: bool,
}

impl PodReport {
    /// Whether to send it again now. The back-off then counts that as a repetition.
    fn take_due_repeat(&mut self, is_node_ready: bool, now: Instant) -> bool {
        let is_due = self.delivery.needs_repair(is_node_ready) && self.backoff.is_due(now);
        if is_due {
            let proto::PodStatus {
                namespace, name, ..
            } = &self.message;
            tracing::info!(
                namespace,
                name,
                "a pod's stored status differs; reporting it again"
            );
            self.backoff.record_repeat(now);
            self.is_repeat = true;
        }
        is_due
    }

    fn take_message(&mut self) -> proto::PodStatus {
        let mut message = self.message.clone();
        if std::mem::take(&mut self.is_repeat) {
            message.status = own_part(&message.status).to_string().into_bytes();
        }
        message
    }
}

impl Outbox {
    /// The pod's status is now this.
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
            backoff: RepeatBackoff::new(Instant::now()),
            is_repeat: false,
        };
        inner.pods.insert(uid.clone(), report);
        inner.unsent.insert(uid);
        drop(inner);
        self.ready.notify_one();
    }

    /// Compares a received pod with its report, which is repeated if the two differ.
    pub fn compare(&self, pod: &Value) {
        let metadata = &pod["metadata"];
        // A static pod reports under its own uid, which its mirror pod names.
        let static_uid = metadata["annotations"][MIRROR_ANNOTATION].as_str();
        let static_uid = static_uid.filter(|uid| is_static_uid(uid));
        let uid = static_uid.unwrap_or(types::json::text(&metadata["uid"]));
        let inner = &mut *self.lock();
        let Some(report) = inner.pods.get_mut(uid) else {
            return;
        };

        report.delivery = Delivery::of(&pod["status"], &report.message.status);
        if report.take_due_repeat(!inner.is_node_unready, Instant::now()) {
            inner.unsent.insert(uid.to_owned());
            self.ready.notify_one();
        }
    }

    /// Queues each report whose stored status still differs, once its back-off has passed. The link calls it with each heartbeat.
    pub fn repeat_differing(&self) {
        let (inner, now) = (&mut *self.lock(), Instant::now());
        for (uid, report) in &mut inner.pods {
            if report.take_due_repeat(!inner.is_node_unready, now) {
                inner.unsent.insert(uid.clone());
                self.ready.notify_one();
            }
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

    pub fn node_status(&self, status: &Value) {
        let ready = conditions::find(status, "Ready");
        let mut inner = self.lock();
        inner.is_node_unready = ready.is_some_and(|ready| ready["status"] != "True");
        inner.node = Some(proto::NodeStatus {
            status: status.to_string().into_bytes(),
        });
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

    pub fn set_takes_stop_signals(&self, takes: bool) {
        self.lock().takes_stop_signals = takes;
    }

    /// Whether the last server has said that a container's status may have `stopSignal`.
    pub fn takes_stop_signals(&self) -> bool {
        self.lock().takes_stop_signals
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
            let delivery = report.delivery;
            if delivery == Delivery::Unconfirmed || delivery.needs_repair(!inner.is_node_unready) {
                inner.unsent.insert(uid.clone());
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
            if let Some(report) = inner.pods.get_mut(&uid) {
                return Some(AgentMessage {
                    kind: Some(Kind::PodStatus(report.take_message())),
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
    use serde_json::json;
    use tokio::time::advance;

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

    fn ready(is: &str) -> Value {
        json!({"conditions": [{"type": "Ready", "status": is}]})
    }

    fn pod(uid: &str, is_ready: &str) -> Value {
        json!({"metadata": {"uid": uid}, "status": ready(is_ready)})
    }

    fn sent(outbox: &Outbox) -> Vec<String> {
        let name = |line: &String| line.split('=').next().unwrap().to_owned();
        drain(outbox).iter().map(name).collect()
    }

    /// The seconds, within the next `seconds`, at which something is sent.
    async fn repeats(outbox: &Outbox, seconds: u64) -> Vec<u64> {
        let mut repeats = Vec::new();
        for second in 1..=seconds {
            advance(Duration::from_secs(1)).await;
            outbox.repeat_differing();
            if !sent(outbox).is_empty() {
                repeats.push(second);
            }
        }
        repeats
    }

    #[tokio::test(start_paused = true)]
    async fn a_resumed_session_repeats_only_what_is_not_stored() {
        let outbox = Outbox::default();
        for uid in ["stored", "lost", "overwritten", "changed"] {
            outbox.pod_status(status(uid, &ready("True").to_string()));
        }
        for uid in ["stored", "overwritten", "changed"] {
            outbox.compare(&pod(uid, "True"));
        }
        outbox.compare(&pod("overwritten", "False"));
        outbox.pod_status(status("changed", &ready("False").to_string()));
        sent(&outbox);
        advance(Duration::from_secs(5)).await;

        outbox.resend_unconfirmed();
        assert_eq!(sent(&outbox), ["changed", "lost", "overwritten"]);
        outbox.compare(&pod("stored", "True"));
        assert!(sent(&outbox).is_empty());
        outbox.compare(&pod("stored", "False"));
        assert_eq!(sent(&outbox), ["stored"]);
        outbox.compare(&pod("stored", "True"));
        outbox.resend_all();
        assert_eq!(sent(&outbox).len(), 4);
    }

    #[tokio::test(start_paused = true)]
    async fn a_report_is_repeated_with_a_back_off_until_it_is_stored() {
        let outbox = Outbox::default();
        outbox.pod_status(status("unanswered", &ready("True").to_string()));
        outbox.pod_status(status("a", &ready("True").to_string()));
        sent(&outbox);

        outbox.compare(&pod("a", "False"));
        assert_eq!(repeats(&outbox, 40).await, [2, 6, 14, 30]);
        outbox.compare(&pod("a", "True"));
        assert!(repeats(&outbox, 200).await.is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn the_readiness_of_pods_is_left_alone_while_the_node_is_not_ready() {
        let outbox = Outbox::default();
        outbox.pod_status(status("a", &ready("True").to_string()));
        outbox.node_status(&ready("False"));
        sent(&outbox);

        outbox.compare(&pod("a", "False"));
        assert!(repeats(&outbox, 200).await.is_empty());

        outbox.node_status(&ready("True"));
        outbox.repeat_differing();
        assert_eq!(sent(&outbox), ["node", "a"]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_repeated_report_leaves_the_conditions_of_others_alone() {
        let outbox = Outbox::default();
        let mut reported = ready("True");
        conditions::put(
            &mut reported,
            "gate",
            json!({"type": "gate", "status": "False"}),
        );
        outbox.pod_status(status("a", &reported.to_string()));
        sent(&outbox);
        advance(Duration::from_secs(5)).await;

        outbox.compare(&pod("a", "False"));

        assert_eq!(drain(&outbox), [format!("a={}", ready("True"))]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_static_pod_is_compared_with_its_mirror() {
        let (outbox, uid) = (Outbox::default(), "0123456789abcdef0123456789abcdef");
        outbox.pod_status(status(uid, &ready("True").to_string()));
        sent(&outbox);

        let mut mirror = pod("mirror", "False");
        mirror["metadata"]["annotations"][MIRROR_ANNOTATION] = json!(uid);
        outbox.compare(&mirror);
        assert_eq!(repeats(&outbox, 3).await, [2]);
    }

    #[test]
    fn the_newest_of_each_once_a_session() {
        let outbox = Outbox::default();
        outbox.pod_status(status("a", "1"));
        outbox.pod_status(status("b", "1"));
        outbox.pod_status(status("a", "2"));
        outbox.node_status(&json!(0));
        outbox.event(proto::PodEvent {
            reason: "Pulled".into(),
            ..Default::default()
        });
        assert_eq!(drain(&outbox), ["node=0", "a=2", "b=1", "event Pulled"]);
        outbox.pod_status(status("a", "2"));
        assert_eq!(drain(&outbox), Vec::<String>::new());
        outbox.pod_gone(gone("b"));
        outbox.pod_status(status("b", "late"));
        assert_eq!(drain(&outbox), ["b gone"]);
        outbox.resend_all();
        assert_eq!(drain(&outbox), ["node=0", "a=2", "b gone"]);
        outbox.forget("b");
        outbox.resend_all();
        assert_eq!(drain(&outbox), ["node=0", "a=2"]);
        outbox.keep_only(&BTreeSet::new());
        outbox.resend_all();
        assert_eq!(drain(&outbox), ["node=0"]);
    }
}

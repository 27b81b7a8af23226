//! Keeps a recovery's [`NodeHandover`] records current, from what agents report, kubelets' Leases and operators' words. `holds` says
//! which pods must wait because of them.

pub(super) mod holds;

use std::sync::atomic::Ordering;
use std::time::Duration;

use agent_protocol::STOP_WAITING;
use agent_protocol::proto::UnassignedPod;
use apiserver::control_loop::{ControlLoop, RESYNC_INTERVAL, RunsOn, Schedule, Trigger};
use apiserver::server_write;
use async_trait::async_trait;
use eventstore::{Change, Command, Intent, Key, LEASES, PODS, View};
use recovery::new_cluster::handover::{ExclusivePod, Handover, NodeHandover};
use replica::membership::stored;
use replica::{Draft, Replica};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::Hub;

const INTERVAL: Duration = Duration::from_secs(2);
const WRITE_TIMEOUT: Duration = Duration::from_secs(10);
/// After this, a record that holds no pod without a limit is dropped. It is longer than any useful grace period.
const KEEP_MS: i64 = 86_400_000;
const MAX_REPORTED_PODS: usize = 1_000;

/// What a session has said of its node's unassigned pods.
#[derive(Clone)]
pub(super) enum Report {
    Awaited,
    /// The node makes no reports, as a simulated one.
    Unsupported,
    Pods(Vec<UnassignedPod>),
}

/// False if it failed. Nothing is read from the leader unless this server's own view calls for a change.
async fn write(replica: &Replica, plan: impl Fn(&View) -> Option<Change>) -> bool {
    let draft = |view: &View| {
        let change = plan(view)?;
        Some(Draft {
            intent: Intent::Reconcile {
                what: "take over the nodes after a recovery".into(),
            },
            expectations: vec![stored::unchanged(view, change.key.clone())],
            command: Command::Objects(vec![change]),
        })
    };
    if draft(&replica.view()).is_none() {
        return true;
    }
    let mut request = server_write::request(replica);
    // Boxed, because each session has this future.
    let written = Box::pin(server_write::hidden(
        replica,
        &mut request,
        Instant::now() + WRITE_TIMEOUT,
        |view| Ok(draft(view)),
    ))
    .await;
    written
        .inspect_err(|error| {
            tracing::warn!(
                error = error.message,
                "failed to record a node's handover; retrying"
            )
        })
        .is_ok()
}

/// `revise` takes and returns the node's record, if there is one.
fn revised(
    view: &View,
    node: &str,
    revise: impl FnOnce(Option<NodeHandover>) -> Option<NodeHandover>,
) -> Option<Change> {
    let before = NodeHandover::read(view, node);
    let after = revise(before.clone()).filter(|it| !(it.is_reported && it.pods.is_empty()));
    (before != after).then(|| {
        after.map_or_else(
            || stored::remove(NodeHandover::key(node)),
            |it| it.change(node),
        )
    })
}

impl Hub {
    /// Whether an agent has left a replaced cluster for this one.
    pub fn has_old_agent(&self) -> bool {
        self.0.has_old_agent.load(Ordering::Relaxed)
            || Handover::read(&self.replica().view()).is_some_and(|it| it.has_old_agent)
    }

    /// The first write sets the deadline.
    async fn record_handover(&self) -> bool {
        let deadline_ms = self.replica().now().ms() + self.grace().as_millis() as i64;
        let plan = |view: &View| {
            let before = Handover::read(view);
            let mut after = before.clone().unwrap_or(Handover {
                deadline_ms,
                has_old_agent: false,
            });
            after.has_old_agent |= self.0.has_old_agent.load(Ordering::Relaxed);
            let is_needed = after.has_old_agent || view.count(NodeHandover::RESOURCE) > 0;
            (is_needed && before.as_ref() != Some(&after)).then(|| after.change())
        };
        write(self.replica(), plan).await
    }

    /// Writes a session's reports until their sender is dropped. `has_moved`: the agent comes from a replaced cluster, and may be newer
    /// than the backup, so its first report needs no record.
    pub(super) async fn record_reports(
        self,
        node: String,
        mut has_moved: bool,
        mut reports: watch::Receiver<Report>,
    ) {
        if has_moved {
            self.0.has_old_agent.store(true, Ordering::Relaxed);
            self.record_handover().await;
        }
        loop {
            let report = reports.borrow_and_update().clone();
            let now_ms = self.replica().now().ms();
            let revise = |record: Option<NodeHandover>| match &report {
                Report::Awaited => record,
                Report::Unsupported => record.map(|it| NodeHandover {
                    heard_ms: it.heard_ms.or(Some(now_ms)),
                    ..it
                }),
                Report::Pods(pods) => (record.is_some() || has_moved).then(|| reported(pods)),
            };
            if !write(self.replica(), |view| revised(view, &node, revise)).await {
                sleep(INTERVAL).await;
                continue;
            }
            has_moved &= matches!(report, Report::Awaited);
            if reports.changed().await.is_err() {
                return;
            }
        }
    }
}

fn reported(pods: &[UnassignedPod]) -> NodeHandover {
    let pod = |it: UnassignedPod| ExclusivePod {
        namespace: it.namespace,
        name: it.name,
        claims: it.claims,
        grace_s: 0,
    };
    NodeHandover {
        pods: pods
            .iter()
            .take(MAX_REPORTED_PODS)
            .cloned()
            .map(pod)
            .collect(),
        is_reported: true,
        heard_ms: None,
        had_node: true,
    }
}

pub(super) struct Upkeep(pub Hub);

#[async_trait]
impl ControlLoop for Upkeep {
    fn schedule(&self) -> Schedule {
        Schedule {
            name: "handover",
            runs_on: RunsOn::EveryServer,
            triggers: vec![Trigger::Resource(NodeHandover::RESOURCE)],
            min_interval: INTERVAL,
        }
    }

    async fn pass(&mut self, view: View, leads: bool) -> Duration {
        let replica = self.0.replica();
        self.0.record_handover().await;
        if !leads || view.count(NodeHandover::RESOURCE) == 0 {
            return RESYNC_INTERVAL;
        }
        let now_ms = replica.now().ms();
        let released = released_pods(&view);
        for record in view.list(NodeHandover::RESOURCE, None) {
            let node = record.key.name.as_str();
            write(replica, |view| {
                revised(view, node, |record| {
                    upkeep(view, node, record?, &released, now_ms)
                })
            })
            .await;
        }
        INTERVAL
    }
}

/// The pods that an operator has told to stop waiting for a known predecessor.
fn released_pods(view: &View) -> Vec<ExclusivePod> {
    let namespaces = std::collections::BTreeSet::from_iter(
        NodeHandover::all(view)
            .flat_map(|(_, it)| it.pods)
            .map(|it| it.namespace),
    );
    let pods = namespaces
        .iter()
        .flat_map(|namespace| view.list(PODS, Some(namespace)));
    let annotated =
        pods.filter(|pod| str::from_utf8(&pod.bytes).is_ok_and(|json| json.contains(STOP_WAITING)));
    let values = annotated.map(|pod| (&pod.key, pod.to_value()));
    values
        .filter(|(_, pod)| holds::is_released(pod))
        .filter_map(|(key, pod)| ExclusivePod::of(key, &pod))
        .collect()
}

fn upkeep(
    view: &View,
    node: &str,
    mut record: NodeHandover,
    released: &[ExclusivePod],
    now_ms: i64,
) -> Option<NodeHandover> {
    let written = view.get(&NodeHandover::key(node))?.revision();
    let is_gone = record.had_node && view.get(&Key::node_object(node)).is_none();
    let lease = view.get(&Key::new(LEASES, "kube-node-lease", node));
    if view.session(node).is_none() && lease.is_some_and(|it| it.revision() > written) {
        record.heard_ms.get_or_insert(now_ms);
    }
    // Otherwise each later pod of that name would wait again.
    record
        .pods
        .retain(|other| !released.iter().any(|pod| holds::conflicts(pod, other)));
    let since_ms = record.heard_ms.or(Handover::read(view)
        .filter(|_| record.pods.is_empty())
        .map(|it| it.deadline_ms));
    (!is_gone && since_ms.is_none_or(|since| now_ms < since + KEEP_MS)).then_some(record)
}

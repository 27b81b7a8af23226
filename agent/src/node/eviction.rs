//! Evicts pods when the node runs low on memory, disk space, inodes or PIDs, and sets the pressure conditions.
//!
//! `monitor` says which thresholds are due. Under disk pressure `garbage` first frees what no pod uses, and released volumes go next.
//! Then `rank` chooses one pod, and the next is chosen only after that one's resources are free. `consumers` names what fills the disk.

mod consumers;
mod measure;
mod monitor;
mod rank;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::oneshot::{self, error::TryRecvError};
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use crate::node::garbage::Reclaimer;
use crate::pods::plan::Failure;
use crate::pods::worker::{NodeContext, View};
use crate::resources::admission::is_critical;
use crate::resources::config::EvictionConfig;
use crate::resources::pressure::{Pressure, Pressures};
use crate::resources::thresholds::Signal;
use crate::storage::volumes::DiskUsage;
pub use measure::Disks;
use monitor::{Breach, Levels, Monitor};

/// Reading the node's signals costs a few system calls, and a pod can allocate gigabytes in the kubelet's ten seconds.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The wait after finding no pod to evict.
const RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// The longest wait for a reclaim, or for an evicted pod after its grace period.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(30);
/// The runtime deletes a container's files a moment after the container.
const SETTLE_TIME: Duration = Duration::from_secs(2);
const HARD_GRACE_S: u32 = 1;

pub struct Manager {
    context: Arc<NodeContext>,
    node_name: String,
    disks: Disks,
    reclaimer: Reclaimer,
    monitor: Monitor,
    /// For a separate disk of the built-in volumes. It sets no condition, because evicting a pod frees nothing there.
    volume_monitor: Monitor,
    /// The disk signal whose threshold is met, for `consumers`.
    met_disk_signal: watch::Sender<Option<Signal>>,
    soft_grace_s: u32,
    pause: Option<Pause>,
    /// Pods that were evicted with the shortest grace period. If one does not stop, evicting it again would not help.
    killed: BTreeSet<String>,
}

/// The wait after an action. Only a more urgent breach ends it early.
struct Pause {
    urgency: (bool, Pressure),
    until: Instant,
    awaited: Option<Awaited>,
    /// The action was a reclaim, so the next is an eviction.
    reclaimed: bool,
}

enum Awaited {
    Reclaim(oneshot::Receiver<()>),
    /// By uid.
    Pod(String),
}

impl Manager {
    pub fn new(
        context: Arc<NodeContext>,
        node_name: &str,
        config: &EvictionConfig,
        disks: Disks,
        reclaimer: Reclaimer,
    ) -> Self {
        // A rate needs the sample before the first eviction.
        let signals = config.hard.keys().chain(config.soft.keys());
        context
            .instruments
            .lock()
            .evictions
            .extend(signals.map(|signal| (signal.to_string(), 0)));
        Manager {
            context,
            node_name: node_name.to_owned(),
            disks,
            reclaimer,
            monitor: Monitor::new(config),
            volume_monitor: Monitor::new(config),
            met_disk_signal: watch::Sender::default(),
            soft_grace_s: config.max_pod_grace_s.max(HARD_GRACE_S),
            pause: None,
            killed: BTreeSet::new(),
        }
    }

    /// Sets the conditions without evicting, so that the node's first status and admissions are right.
    pub fn set_conditions(&mut self) {
        self.observe(&measure::levels(&self.context, &self.disks));
    }

    /// Runs until the task is dropped.
    pub async fn run(self) {
        let consumers = self.report_consumers();
        tokio::join!(consumers, self.check_forever());
    }

    /// It runs beside the checks, because a walk through large volumes must not delay an eviction.
    fn report_consumers(&self) -> impl Future<Output = ()> + use<> {
        let met = self.met_disk_signal.subscribe();
        consumers::report(self.context.clone(), self.disks.clone(), met)
    }

    async fn check_forever(mut self) {
        loop {
            sleep(CHECK_INTERVAL).await;
            let levels = measure::levels(&self.context, &self.disks);
            self.check(&levels).await;
        }
    }

    fn observe(&mut self, levels: &Levels) -> Option<Breach> {
        let (pressures, breach) = self.monitor.update(levels, Instant::now());
        self.publish(pressures);
        self.met_disk_signal
            .send_replace(self.monitor.met_disk_signal());
        breach
    }

    fn publish(&self, pressures: Pressures) {
        let published = &self.context.facts.resources.pressures;
        let before = published.borrow().clone();
        for changed in pressures.symmetric_difference(&before) {
            let holds = pressures.contains(changed);
            tracing::info!(
                condition = changed.condition_type(),
                holds,
                "node pressure changed"
            );
            let reason = changed.event_reason(holds);
            let message = format!("Node {} status is now: {reason}", self.node_name);
            self.context.node_event("Normal", &reason, message);
        }
        if before.contains(&Pressure::Disk) && !pressures.contains(&Pressure::Disk) {
            let consumers = &self.context.facts.resources.disk_consumers;
            consumers.send_replace(String::new());
        }
        if pressures != before {
            published.send_replace(pressures);
        }
    }

    async fn check(&mut self, levels: &Levels) {
        let breach = self.observe(levels);
        let volume_disk = measure::volume_disk_levels(&self.context, &self.disks);
        if let (_, Some(breach)) = self.volume_monitor.update(&volume_disk, Instant::now()) {
            self.free_kept_volumes(&breach).await;
        }
        if self.is_paused(breach.as_ref()) {
            return;
        }
        let before = self.pause.take();
        let Some(breach) = breach else { return };
        let has_reclaimed = before.is_some_and(|pause| pause.reclaimed);
        let may_reclaim = self.disks.holds_images(breach.signal);
        let is_disk = breach.signal.pressure() == Pressure::Disk;
        if !(has_reclaimed && is_disk) {
            let message = format!("Attempting to reclaim {}", breach.signal.resource());
            self.context
                .node_event("Warning", "EvictionThresholdMet", message);
        }
        let reclaims = may_reclaim && !has_reclaimed;
        let holds_kept =
            is_disk && volume_disk.is_empty() && self.disks.holds_volumes(breach.signal);
        let frees_kept = !reclaims && holds_kept && self.free_kept_volumes(&breach).await;
        let (wait, awaited) = if reclaims {
            (
                CLEANUP_TIMEOUT,
                Some(Awaited::Reclaim(self.reclaimer.request())),
            )
        } else if frees_kept {
            (Duration::ZERO, None)
        } else if let Some((uid, grace_s)) = self.evict_one(&breach).await {
            let grace = Duration::from_secs(grace_s.into());
            (grace + CLEANUP_TIMEOUT, Some(Awaited::Pod(uid)))
        } else {
            (RETRY_INTERVAL, None)
        };
        self.pause = Some(Pause {
            urgency: breach.urgency(),
            until: Instant::now() + wait,
            awaited,
            reclaimed: reclaims || frees_kept,
        });
    }

    /// Returns whether space is about to be freed.
    async fn free_kept_volumes(&self, breach: &Breach) -> bool {
        let short = breach.threshold.saturating_sub(breach.available);
        let (bytes, inodes) = match breach.signal {
            Signal::NodeFsInodes | Signal::ImageFsInodes => (0, short),
            _ => (short, 0),
        };
        let (volumes, outbox) = (&self.context.local_volumes, &self.context.outbox);
        let needed = DiskUsage { bytes, inodes };
        volumes.kept.free(&volumes.root, needed, outbox).await
    }

    fn is_paused(&mut self, breach: Option<&Breach>) -> bool {
        let Some(pause) = &mut self.pause else {
            return false;
        };
        let finished = match &mut pause.awaited {
            Some(Awaited::Reclaim(done)) => done.try_recv() != Err(TryRecvError::Empty),
            Some(Awaited::Pod(uid)) => {
                let views = self.context.pod_views();
                let mut victim = views.iter().filter(|view| view.pod.metadata.uid == *uid);
                victim.all(|view| view.handle.is_terminated() && view.observed.sandboxes.is_empty())
            }
            None => false,
        };
        if finished {
            (pause.awaited, pause.until) = (None, Instant::now() + SETTLE_TIME);
        }
        let more_urgent = breach.is_some_and(|breach| breach.urgency() < pause.urgency);
        Instant::now() < pause.until && !more_urgent
    }

    /// Returns the pod's uid and its longest grace period.
    async fn evict_one(&mut self, breach: &Breach) -> Option<(String, u32)> {
        let mut views = self.context.pod_views();
        let uid_of = |view: &View| view.pod.metadata.uid.clone();
        views.retain(|view| !view.handle.is_resumed());
        views.retain(|view| !view.handle.is_terminated() && !is_critical(&view.pod));
        self.killed
            .retain(|uid| views.iter().any(|view| uid_of(view) == *uid));
        views.retain(|view| !self.killed.contains(&uid_of(view)));
        let pods = views.iter().map(|view| view.pod.clone()).collect();
        let candidates = measure::candidates(&self.context, &self.disks, breach.signal, pods).await;
        let victim = rank::first(&candidates, breach.signal)?;
        let uid = victim.pod.metadata.uid.clone();
        let view = views.iter().find(|view| uid_of(view) == uid)?;
        *self
            .context
            .instruments
            .lock()
            .evictions
            .entry(breach.signal.to_string())
            .or_default() += 1;
        let message = rank::message(victim, breach);

        tracing::warn!(pod = victim.pod.path(), signal = %breach.signal, cause = message, "evicting a pod");
        self.context
            .event(&victim.pod, "Warning", "Evicted", message.as_str(), "");
        let grace_s = if breach.hard {
            HARD_GRACE_S
        } else {
            self.soft_grace_s
        };
        view.handle.fail(Failure {
            max_grace_s: Some(grace_s),
            disruption: true,
            ..Failure::evicted(message)
        });
        if grace_s == HARD_GRACE_S {
            self.killed.insert(uid.clone());
        }
        Some((uid, grace_s))
    }
}

//! The task that publishes [`Status`] from openraft's metrics, and triggers snapshots and log purges by size.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use openraft::async_runtime::watch::WatchReceiver;
use openraft::metrics::RaftServerMetrics;
use tokio::sync::watch;
use tokio::time::{Instant, sleep_until};

use crate::log_store::{LogSize, LogStore};
use crate::membership::{Rejection, RejectionKind};
use crate::state_machine::Raft;
use crate::status::Status;
use crate::transport::TransportShared;
use crate::types::{Metrics, NodeId, Position, StoredMembership, Types};

/// A requested snapshot that has not appeared is requested again after this long.
const SNAPSHOT_RETRY: Duration = Duration::from_secs(60);

/// The log is purged in steps of this size. The next step starts when the previous one is done, or after `PURGE_STEP_TIMEOUT`.
const PURGE_STEP_BYTES: u64 = 16 << 20;
const PURGE_STEP_TIMEOUT: Duration = Duration::from_secs(1);

/// The shortest interval between updates of the fields that change with every entry. Few watchers need them, but each update wakes all.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Publishes the status, triggers a snapshot when the log has grown enough, and then purges the log.
pub(crate) struct Publisher {
    pub(crate) raft: Raft,
    pub(crate) metrics: Metrics,
    /// The errors that stop the node. The log's is watched directly, because openraft would notice it only at its next append.
    pub(crate) failed: watch::Receiver<Option<String>>,
    pub(crate) log_failed: watch::Receiver<Option<String>>,
    pub(crate) refused: watch::Receiver<Option<Rejection>>,
    pub(crate) log: LogStore,
    pub(crate) transport: Arc<TransportShared>,
    pub(crate) publish: watch::Sender<Status>,
    pub(crate) snapshot_log_bytes: u64,
    /// The newest snapshot at the time of the last request for another, and that time.
    pub(crate) snapshot_request: Option<(Option<Position>, Instant)>,
    pub(crate) keep: LogSize,
    /// The index and time of the last purge request. openraft postpones a purge while those entries are being replicated.
    pub(crate) purge_request: Option<(u64, Instant)>,
    /// The source of the published members. It avoids rebuilding them from the metrics of every heartbeat.
    pub(crate) membership: Option<Arc<StoredMembership>>,
}

impl Publisher {
    pub(crate) async fn run(mut self) {
        // Changes of the leader or the membership are published at once.
        let mut server_metrics = self.raft.server_metrics();
        loop {
            let published = server_metrics.borrow_and_update().clone();
            let has_changed = self.update();
            if self.wants_snapshot() && self.raft.trigger().snapshot().await.is_err() {
                break;
            }
            if let Some(upto) = self.wants_purge()
                && self.raft.trigger().purge_log(upto).await.is_err()
            {
                break;
            }
            let committed_due = self.log.write_committed();
            let next = Instant::now() + POLL_INTERVAL;
            let progress = async {
                // A heartbeat changes nothing, and needs no timer.
                if has_changed {
                    sleep_until(next).await;
                }
                self.metrics.changed().await
            };
            tokio::select! {
                biased;
                changed = server_metrics.wait_until(|now| role_changed(&published, now)) => if changed.is_err() { break },
                changed = self.failed.changed() => if changed.is_err() { break },
                changed = self.log_failed.changed() => if changed.is_err() { break },
                changed = self.refused.changed() => if changed.is_err() { break },
                changed = progress => if changed.is_err() { break },
                () = sleep_until(committed_due.unwrap_or(next)), if committed_due.is_some() => {}
            }
        }
        self.update();
    }

    /// Returns whether the status has changed.
    fn update(&mut self) -> bool {
        let metrics = self.metrics.borrow_and_update();
        super::peers::observe(&self.log, &metrics);
        let failed = self.failed.borrow_and_update().clone();
        let log_failed = self.log_failed.borrow_and_update().clone();
        let refused = self.refused.borrow_and_update().clone();
        let (failure, removed) = match (failed.or(log_failed), refused) {
            (None, Some(Rejection { kind, reason })) => {
                (Some(reason), kind == RejectionKind::Removed)
            }
            (local, _) => (local, false),
        };
        let membership = &metrics.membership_config;
        let membership_changed = self
            .membership
            .as_ref()
            .is_none_or(|before| !Arc::ptr_eq(before, membership));
        let has_changed = self.publish.send_if_modified(|status| {
            let mut changed = status.update(&metrics);
            if membership_changed {
                changed |= status.update_members(membership);
            }
            if let Some(reason) = failure
                && status.failed.as_ref() != Some(&reason)
            {
                status.failed = Some(reason);
                status.removed = removed;
                changed = true;
            }
            changed
        });
        if membership_changed {
            // An earlier redirection must not outlast the member's next move.
            for (id, before) in self.membership.iter().flat_map(|it| it.nodes()) {
                if let Some(now) = membership.get_node(id).filter(|now| *now != before) {
                    self.transport.network.redirect(now.peer(*id));
                }
            }
            self.membership = Some(membership.clone());
        }
        has_changed
    }

    fn wants_snapshot(&mut self) -> bool {
        let (applied, snapshot, failed) = {
            let status = self.publish.borrow();
            (status.applied, status.snapshot, status.failed.is_some())
        };
        if applied <= snapshot || failed {
            return false;
        }
        let index = snapshot.map(|position| position.index);
        if self.log.bytes_after(index) < self.snapshot_log_bytes {
            return false;
        }
        if let Some((before, at)) = self.snapshot_request
            && before == snapshot
            && at.elapsed() < SNAPSHOT_RETRY
        {
            return false;
        }
        if !self.transport.min_free_space.can_take_snapshot() {
            return false;
        }
        self.snapshot_request = Some((snapshot, Instant::now()));
        true
    }

    /// The next index to purge up to, if any. No index is requested twice, and entries that lagging followers need are retained.
    fn wants_purge(&mut self) -> Option<u64> {
        let (snapshot, last) = {
            let status = self.publish.borrow();
            (status.snapshot?, status.last_log)
        };
        let upto = self.log.purgeable(snapshot.index, self.keep)?;
        let purged = self.log.purged().map(|purged| purged.index);
        let requested = self.purge_request.map(|(upto, _)| upto);
        let in_progress = |(upto, since): (u64, Instant)| {
            purged < Some(upto) && since.elapsed() < PURGE_STEP_TIMEOUT
        };
        if Some(upto) <= requested || self.purge_request.is_some_and(in_progress) {
            return None;
        }
        let from = purged.max(requested).unwrap_or(0);
        let upto = self.purge_limit(self.purge_step(from, upto), last.unwrap_or(upto))?;
        self.purge_request = Some((upto, Instant::now()));
        Some(upto)
    }

    /// Limits a purge to one step. The log's next write waits until the purged segments are deleted, and a retained log can have hundreds.
    fn purge_step(&self, from: u64, upto: u64) -> Range<u64> {
        let after = |index| self.log.bytes_after(Some(index));
        let bytes = after(from).saturating_sub(after(upto)).max(1);
        let entries = upto.saturating_sub(from);
        let fit = (u128::from(entries) * u128::from(PURGE_STEP_BYTES) / u128::from(bytes)) as u64;
        from..upto.min(from + fit.max(1))
    }

    fn purge_limit(&self, wanted: Range<u64>, last: u64) -> Option<u64> {
        let TransportShared {
            retention,
            min_free_space,
            ..
        } = &*self.transport;
        let after = |index| LogSize {
            entries: last.saturating_sub(index),
            bytes: self.log.bytes_after(Some(index)),
        };
        retention.purge_limit(
            wanted,
            self.keep,
            || min_free_space.spare(),
            &self.matched(),
            after,
        )
    }

    /// Each follower's match index. Empty unless this server is the leader.
    fn matched(&self) -> BTreeMap<NodeId, Option<u64>> {
        let metrics = self.metrics.borrow_watched();
        let followers = metrics.replication.iter().flatten();
        followers
            .map(|(id, matched)| (*id, matched.map(|at| at.index)))
            .collect()
    }
}

/// Ignores the time of the last contact with the leader, which changes with every append.
fn role_changed(before: &RaftServerMetrics<Types>, now: &RaftServerMetrics<Types>) -> bool {
    before.vote != now.vote
        || before.state != now.state
        || before.current_leader != now.current_leader
        || before.membership_config.log_id() != now.membership_config.log_id()
        || before.committed_membership_config.log_id() != now.committed_membership_config.log_id()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::node::{Node, NodeConfig};
    use crate::state_machine::{Applied, Committed, Flusher, Machine, MachineError};
    use crate::types::{LogId, Types};
    use openraft::async_runtime::watch::WatchSender;
    use openraft::errors::Fatal;
    use openraft::type_config::TypeConfigExt;
    use raft_storage::FileDirectory;
    use seams::{MemoryHub, Peer, Seams, SystemClock, SystemEntropy, ThreadRuntime};
    use std::future::poll_fn;
    use std::pin::pin;
    use std::task::Poll;
    use tokio::task::consume_budget;

    /// A state machine that discards all entries.
    struct NullMachine;

    impl Machine for NullMachine {
        fn applied(&self) -> Result<Applied, MachineError> {
            Ok(Applied::default())
        }

        fn apply(&mut self, _: Vec<Committed>) -> Result<(), MachineError> {
            Ok(())
        }

        fn can_apply_without_blocking(&self) -> bool {
            true
        }

        fn database(&self) -> String {
            "state".to_owned()
        }

        fn clock_ms(&self) -> u64 {
            0
        }

        fn flush(&mut self) -> Result<(), MachineError> {
            Ok(())
        }

        fn flusher(&self) -> Flusher {
            Box::new(|| Ok(()))
        }

        fn flushed(&self) -> Option<u64> {
            None
        }

        fn checkpoint(&mut self, _: &str) -> Result<(), MachineError> {
            Err(MachineError("checkpoints are not supported".to_owned()))
        }

        fn install(&mut self, _: &str, _: Option<Position>) -> Result<(), MachineError> {
            Err(MachineError("snapshots are not supported".to_owned()))
        }
    }

    /// Starts a single-node cluster and waits until it has a leader.
    async fn single_node(folder: &tempfile::TempDir) -> Node {
        let peer = Peer {
            id: 1,
            name: "server-1".to_owned(),
            address: "server-1:6443".to_owned(),
        };
        let seams = Seams {
            directory: Arc::new(FileDirectory::open(folder.path()).unwrap()),
            network: MemoryHub::default().plug(&peer.name),
            clock: Arc::new(SystemClock),
            runtime: Arc::new(ThreadRuntime),
            entropy: Arc::new(SystemEntropy),
        };
        let mut config = NodeConfig::new(peer.id, "test");
        config.bootstrap = Some(vec![peer]);
        let node = Node::start(config, seams, Box::new(NullMachine))
            .await
            .unwrap();
        let applied = |status: &Status| status.leads() && status.applied.is_some();
        node.watch().wait_for(applied).await.unwrap();
        node
    }

    /// Raft stops while the publisher is sending it a request, so the status published before does not show the failure.
    async fn check_failure_is_published(
        request: &str,
        snapshot: fn(Option<LogId>) -> Option<LogId>,
    ) {
        let folder = tempfile::tempdir().unwrap();
        let node = single_node(&folder).await;
        let inner = node.inner();
        let mut metrics = inner.raft.metrics().borrow_watched().clone();
        metrics.snapshot = snapshot(metrics.last_applied);
        let (sender, receiver) = Types::watch_channel(metrics.clone());
        let (_never_sent, never) = watch::channel(None);
        let (_never_refused, refused) = watch::channel(None);
        let (publish, status) = watch::channel(Status::new(1));
        let publisher = Publisher {
            raft: inner.raft.clone(),
            metrics: receiver,
            failed: never.clone(),
            log_failed: never,
            refused,
            log: inner.log.clone(),
            transport: inner.transport.clone(),
            publish,
            snapshot_log_bytes: 0,
            snapshot_request: None,
            keep: LogSize {
                entries: 0,
                bytes: 0,
            },
            purge_request: None,
            membership: None,
        };
        let mut running = pin!(publisher.run());
        poll_fn(|context| {
            // Exhausts tokio's cooperative budget, so that the publisher yields in the middle of its request.
            while pin!(consume_budget()).poll(context).is_ready() {}
            assert!(running.as_mut().poll(context).is_pending(), "{request}");
            Poll::Ready(())
        })
        .await;
        assert!(status.borrow().leads() && status.borrow().failed.is_none());
        inner.raft.shutdown().await.unwrap();
        metrics.state = openraft::ServerState::Shutdown;
        metrics.running_state = Err(Fatal::Panicked);
        sender.send(metrics).unwrap();
        running.await;
        let failed = status.borrow().failed.clone();
        assert_eq!(
            failed,
            Some(Fatal::<Types>::Panicked.to_string()),
            "{request}"
        );
    }

    #[tokio::test]
    async fn raft_failure_during_a_request_is_published() {
        check_failure_is_published("a snapshot", |_| None).await;
        check_failure_is_published("a purge", |applied| applied).await;
    }
}

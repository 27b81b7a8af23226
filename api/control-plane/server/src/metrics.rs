//! The metrics of the replica, the archive and the controller loop, read on each scrape.

mod page;
mod resilience;

use crate::controller_loop::BrokenDecisions;
use apiserver::catalogs::Catalogs;
use archive::Recoverability;
use eventstore::Time;
use page::Page;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;
use replica::Replica;
use std::fmt;
use std::sync::Arc;

pub(crate) struct ServerCollector {
    replica: Replica,
    catalogs: Catalogs,
    archiving: archive::SharedStatus,
    recovery: Option<Arc<Recoverability>>,
    broken: BrokenDecisions,
}

impl ServerCollector {
    pub fn of(
        replica: Replica,
        catalogs: Catalogs,
        archiving: archive::SharedStatus,
        recovery: Option<Arc<Recoverability>>,
        broken: BrokenDecisions,
    ) -> Self {
        Self {
            replica,
            catalogs,
            archiving,
            recovery,
            broken,
        }
    }
}

impl fmt::Debug for ServerCollector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ServerCollector")
    }
}

impl Collector for ServerCollector {
    fn encode(&self, encoder: DescriptorEncoder) -> fmt::Result {
        let mut page = Page(encoder);
        let replica = &self.replica;
        build(&mut page)?;
        raft(&mut page, replica)?;
        resilience::write(&mut page, replica)?;
        log(&mut page, replica)?;
        queue(&mut page, replica)?;
        history(&mut page, replica)?;
        retention(&mut page, replica)?;
        objects(&mut page, replica, &self.catalogs)?;
        comparison(&mut page, replica)?;
        scrub(&mut page, replica)?;
        disk(&mut page, replica)?;
        archive(&mut page, replica, &self.archiving)?;
        if let Some(recoverability) = &self.recovery {
            recovery(&mut page, recoverability)?;
        }
        clock(&mut page, replica)?;
        decisions(&mut page, &self.broken, &self.replica)
    }
}

fn build(page: &mut Page) -> fmt::Result {
    let build = types::build::current();
    let help = "Always 1; the labels have the program's version and commit";
    page.of("reckon_build_info", help, MetricType::Gauge)?
        .encode_family(&[("version", build.version), ("commit", build.commit)])?
        .encode_gauge(&1_u64)
}

fn raft(page: &mut Page, replica: &Replica) -> fmt::Result {
    let status = replica.node().status();
    page.gauge("reckon_raft_term", "Current Raft term", status.term)?;
    let replication_status = replica.node().replication_status();
    // One that is cut off goes on as leader, while the others have the next.
    let leads = replication_status
        .as_ref()
        .is_some_and(|replication_status| replication_status.has_majority());
    page.gauge(
        "reckon_raft_leads",
        "1 if this server is the leader and a majority responds to it, else 0",
        u64::from(leads),
    )?;
    page.gauges(
        "leader_election_master_status",
        "1 if this server runs the scheduler and the controllers, else 0",
        "name",
        &["kube-controller-manager", "kube-scheduler"].map(|name| (name, u64::from(leads))),
    )?;
    page.counter(
        "reckon_raft_leader_changes",
        "Leader changes seen by this server",
        status.leader_changes,
    )?;
    page.gauge(
        "reckon_applied_index",
        "Index of the last applied log entry",
        replica.view().position.index,
    )?;
    let (lags, answers): (Vec<_>, Vec<_>) = replication_status
        .iter()
        .flat_map(|replication_status| {
            let others = replication_status
                .members
                .iter()
                .filter(|member| member.id != replication_status.leader);
            others.map(|member| {
                let name = member.name.as_str();
                let lag = member.lag(replication_status.last_log);
                ((name, lag), (name, u64::from(member.answers)))
            })
        })
        .unzip();
    page.gauges(
        "reckon_raft_replication_lag_entries",
        "On the leader: log entries that a peer has not acknowledged",
        "peer",
        &lags,
    )?;
    page.gauges(
        "reckon_raft_peer_answers",
        "On the leader: 1 if a peer has responded within the last two seconds, else 0",
        "peer",
        &answers,
    )
}

fn log(page: &mut Page, replica: &Replica) -> fmt::Result {
    let measured = replica.node().metrics();
    page.counter(
        "reckon_raft_log_syncs",
        "Syncs of the Raft log to disk",
        replica.log_syncs(),
    )?;
    page.histogram(
        "reckon_raft_log_sync_duration_seconds",
        "Duration of a synced write to the Raft log",
        measured.log_syncs,
    )?;
    page.histogram(
        "reckon_raft_apply_duration_seconds",
        "Duration of applying a batch of committed entries",
        measured.applies,
    )?;
    page.gauge(
        "reckon_raft_log_bytes",
        "Size of the Raft log since the last snapshot",
        measured.log_bytes,
    )?;
    let purged = replica.node().status().purged;
    page.gauge(
        "reckon_raft_log_purged_index",
        "Index of the last log entry purged after a snapshot",
        purged.map_or(0, |position| position.index),
    )?;
    page.counter(
        "reckon_raft_snapshots_taken",
        "Snapshots taken by this server",
        measured.snapshots_taken,
    )?;
    page.counter(
        "reckon_raft_snapshots_installed",
        "Snapshots received from the leader and installed",
        replica.snapshots_installed(),
    )
}

fn queue(page: &mut Page, replica: &Replica) -> fmt::Result {
    let depth = replica.queue().depth();
    page.gauge(
        "reckon_queue_proposals",
        "On the leader: proposals queued or in flight",
        depth.proposals,
    )?;
    page.gauge(
        "reckon_queue_bytes",
        "On the leader: size of the clients' proposals queued or in flight",
        depth.bytes,
    )?;
    page.histogram(
        "reckon_commit_duration_seconds",
        "On the leader: time from queueing a proposal until it is committed and applied",
        depth.commits,
    )?;
    page.counters(
        "reckon_proposals",
        "Proposals made by this server, by outcome; a request may retry with a new proposal after a rejection",
        "outcome",
        &replica.outcomes().read(),
    )
}

fn history(page: &mut Page, replica: &Replica) -> fmt::Result {
    let status = replica.store().status();
    page.gauge(
        "reckon_revision",
        "Latest revision applied by this server",
        status.revision,
    )?;
    // A disk that can't say how much it holds is better off without a number.
    if let Ok(bytes) = replica.store().disk_usage() {
        page.gauges(
            "apiserver_storage_size_bytes",
            "Approximate size of state and history on disk",
            "storage_cluster_id",
            &[("reckon", bytes)],
        )?;
        page.gauge(
            "reckon_history_size_bytes",
            "Approximate size of state and history on disk",
            bytes,
        )?;
    }
    page.gauge(
        "reckon_history_events",
        "Events since the cluster was created",
        status.events,
    )?;
    page.gauge(
        "reckon_history_horizon_revision",
        "Oldest readable revision; 0 if history was never compacted",
        status.horizon,
    )?;
    let horizons = status.horizons.iter();
    let horizons: Vec<_> = horizons.map(|(resource, at)| (&**resource, *at)).collect();
    page.gauges(
        "reckon_history_resource_horizon_revision",
        "Oldest readable revision of resources with a shorter retention",
        "resource",
        &horizons,
    )?;
    let pruning = replica.pruning().read();
    page.counter(
        "reckon_history_pruned_events",
        "Events scanned by history compaction",
        pruning.events,
    )?;
    page.counter(
        "reckon_history_prune_failures",
        "Failed history compaction steps, which are retried",
        pruning.failures,
    )?;
    page.gauge(
        "reckon_store_watches",
        "Open watches on the store, for clients and agents",
        status.watches,
    )?;
    page.gauge(
        "reckon_store_ring_bytes",
        "Size of the watch cache",
        status.watch_cache_bytes,
    )?;
    page.counter(
        "reckon_store_history_reads",
        "Disk reads by watches that fell behind the watch cache",
        status.history_reads,
    )?;
    page.counters(
        "reckon_store_proposals",
        "Proposals applied on this server, from any origin, by outcome",
        "outcome",
        &[("accepted", status.accepted), ("rejected", status.rejected)],
    )
}

fn retention(page: &mut Page, replica: &Replica) -> fmt::Result {
    let (view, state) = (replica.view(), replica.retention());
    page.counter(
        "reckon_history_throttled_writes",
        "Writes refused because their namespace was over its history budget",
        state.budgets.refused(),
    )?;
    let size = state.size();
    for (name, help, value) in [
        (
            "reckon_history_max_bytes",
            "Size bound of history; absent if there is none",
            view.settings.policy.as_ref().and_then(|it| it.max_bytes),
        ),
        (
            "reckon_history_retained_bytes",
            "Estimated size of history, without what is pruned and not yet freed",
            size.map(|size| size.bytes),
        ),
        (
            "reckon_history_growth_bytes_per_day",
            "Estimated history added in the last day",
            size.map(|size| size.growth_bytes_per_day),
        ),
        (
            "reckon_history_reach_seconds",
            "How far back history will reach at the present growth; absent if nothing limits it",
            size.and_then(|size| size.reach_s),
        ),
        (
            "reckon_history_unpacked_revisions",
            "Revisions that background packing has yet to visit",
            replica.store().unpacked_revisions().ok(),
        ),
    ] {
        value.map_or(Ok(()), |value| page.gauge(name, help, value))?;
    }
    Ok(())
}

/// The store remembers every resource that ever had an object, so those of deleted definitions are left out. Hidden ones have no kind.
fn objects(page: &mut Page, replica: &Replica, catalogs: &Catalogs) -> fmt::Result {
    let (view, catalog) = (replica.view(), catalogs.current());
    let exists = |name: &str| name.starts_with('~') || catalog.by_resource(name).is_some();
    let objects: Vec<_> = view
        .resources()
        .map(|resource| (&**resource, view.count(resource) as u64))
        .filter(|(resource, count)| *count > 0 || exists(resource))
        .collect();
    let dotted = |name: &str| {
        name.split_once('/')
            .map_or(name.to_owned(), |(group, plural)| {
                format!("{plural}.{group}")
            })
    };
    let served = Vec::from_iter(
        objects
            .iter()
            .filter(|(name, _)| !name.starts_with('~'))
            .map(|(name, count)| (dotted(name), *count)),
    );
    page.gauges(
        "apiserver_storage_objects",
        "Stored objects, by resource",
        "resource",
        &Vec::from_iter(served.iter().map(|(name, count)| (name.as_str(), *count))),
    )?;
    page.gauges(
        "reckon_objects",
        "Stored objects, by resource",
        "resource",
        &objects,
    )
}

fn comparison(page: &mut Page, replica: &Replica) -> fmt::Result {
    let compared = replica.comparisons().read();
    page.counters(
        "reckon_digest_checks",
        "Comparisons of this server's history digest with a peer's, by result",
        "result",
        &[
            ("equal", compared.equal),
            ("differing", compared.differing),
            ("unknown", compared.unknown),
        ],
    )?;
    page.gauge(
        "reckon_digest_unclear",
        "1 if a peer's history differs and no majority agrees on one, else 0",
        u64::from(replica.diverges().is_some()),
    )?;
    page.gauge(
        "reckon_fenced",
        "1 if this server is fenced because its history diverged from the majority's, else 0",
        u64::from(replica.fenced().is_some()),
    )
}

fn scrub(page: &mut Page, replica: &Replica) -> fmt::Result {
    let (progress, rebuild) = (replica.scrub_progress(), replica.rebuild_status());
    page.gauge(
        "reckon_scrub_checked_bytes",
        "Bytes that the current pass of the background check has read; 0 between passes",
        progress.checked_bytes,
    )?;
    page.gauge(
        "reckon_scrub_last_pass_bytes",
        "Bytes that the last complete pass of the background check read",
        progress.last_pass_bytes,
    )?;
    page.gauge(
        "reckon_scrub_last_pass_timestamp_seconds",
        "Unix time at which the last complete pass of the background check ended; 0 before the first",
        progress.last_pass_ms.unwrap_or_default() / 1_000,
    )?;
    page.gauge(
        "reckon_damaged",
        "1 if this server's state or snapshot is damaged and not rebuilt yet, else 0",
        u64::from(replica.damage().is_some()),
    )?;
    page.gauge(
        "reckon_rebuilding",
        "1 while this server copies or verifies another server's state to replace its own, else 0",
        u64::from(rebuild.phase.is_rebuilding()),
    )?;
    page.counters(
        "reckon_rebuilds",
        "Attempts to rebuild this server's damaged state, by result",
        "result",
        &[("succeeded", rebuild.succeeded), ("failed", rebuild.failed)],
    )
}

fn disk(page: &mut Page, replica: &Replica) -> fmt::Result {
    let damages = replica
        .damages()
        .map(|found| (found.component, found.count));
    page.counters(
        "reckon_damaged_reads",
        "Disk reads that found corrupt data",
        "of",
        &damages,
    )?;
    let (log, store) = (
        replica.node().log_statistics(),
        replica.store().disk_statistics(),
    );
    page.counters(
        "reckon_database_written_bytes",
        "Bytes written to the data directory by the Raft log and by RocksDB's flushes and compactions",
        "by",
        &[
            ("log", log.wal_bytes),
            ("history_flush", store.flush_bytes),
            ("history_compaction", store.compaction_bytes),
        ],
    )?;
    page.of(
        "reckon_database_write_stall_seconds",
        "Time in which RocksDB delayed or stopped writes, because flushes or compactions were behind",
        MetricType::Counter,
    )?
    .encode_counter::<NoLabelSet, _, u64>(&raft_storage::write_stall_time().as_secs_f64(), None)?;
    let Some(own) = replica.disk_monitor().own() else {
        return Ok(());
    };
    page.gauge(
        "reckon_disk_size_bytes",
        "Size of the data directory's file system",
        own.total,
    )?;
    page.gauge(
        "reckon_disk_free_bytes",
        "Free space on the data directory's file system",
        own.free,
    )?;
    page.gauge(
        "reckon_disk_reserve_bytes",
        "Free space below which this server, as leader, rejects user writes",
        own.reserve,
    )
}

/// Only where one is kept.
fn archive(page: &mut Page, replica: &Replica, shown: &archive::SharedStatus) -> fmt::Result {
    let Some(shown) = archive::status(replica, shown) else {
        return Ok(());
    };
    page.gauge(
        "reckon_archive_revision",
        "Latest revision known to be archived",
        shown.revision.unwrap_or(0),
    )?;
    page.gauge(
        "reckon_archive_lag_seconds",
        "On the leader, or if no server archives: age of the oldest event not known to be archived",
        shown.lag_s,
    )?;
    page.counter(
        "reckon_archive_files",
        "Files written to the archive by this server",
        shown.files,
    )?;
    page.counter(
        "reckon_archive_written_bytes",
        "Bytes written to the archive by this server",
        shown.bytes,
    )?;
    page.counter(
        "reckon_archive_failures",
        "Failed attempts to archive history",
        shown.failures,
    )
}

fn recovery(page: &mut Page, recoverability: &Recoverability) -> fmt::Result {
    let status = recoverability.status();
    page.gauge(
        "reckon_recoverable",
        "1 if a server has read the archive back, it has the bundles for the recovery key, and that key has been collected, else 0",
        u64::from(status.recoverable),
    )?;
    let proof = status.proof.clone().unwrap_or_default();
    for (name, help, time) in [
        (
            "reckon_archive_proof_timestamp_seconds",
            "Unix time at which the archive was last read back, or 0. Only 'reckon backup verify' tests the recovery key",
            Some(proof.read_at),
        ),
        (
            "reckon_archive_fold_timestamp_seconds",
            "Unix time at which the archive's objects last equalled a server's own, or 0",
            proof.folded_at,
        ),
    ] {
        page.gauge(
            name,
            help,
            time.as_deref().and_then(Time::parse).map_or(0, |it| it.s()),
        )?;
    }
    let up_to = status.up_to.as_deref().and_then(Time::parse);
    page.gauge(
        "reckon_recoverable_timestamp_seconds",
        "Unix time of the last event that can be recovered, or 0 if the cluster is not recoverable",
        up_to.map_or(0, |time| time.ms() / 1_000),
    )?;
    page.gauge(
        "reckon_lost_key_files",
        "Key files that this server would miss at its next start",
        recoverability.lost_keys().len() as u64,
    )
}

fn clock(page: &mut Page, replica: &Replica) -> fmt::Result {
    match replica.node().metrics().clock_offset_ms {
        Some(ms) => page.gauge(
            "reckon_clock_offset_seconds",
            "Offset of this server's wall clock from the cluster clock; positive if it is ahead",
            ms as f64 / 1_000.0,
        ),
        None => Ok(()),
    }
}

fn decisions(page: &mut Page, broken: &BrokenDecisions, replica: &Replica) -> fmt::Result {
    page.gauge(
        "reckon_controllers_healthy",
        "0 if this server's controllers hang, have panicked or are turned off, else 1",
        u64::from(replica.controllers().fault().is_none()),
    )?;
    page.gauge(
        "reckon_reconciler_set_aside_decisions",
        "Reconciler decisions that are set aside, because servers repeatedly died in them",
        reconcilers::set_aside::all(&replica.view(), replica.clock()).len() as u64,
    )?;
    page.gauge(
        "reckon_reconciler_broken_decisions",
        "On the leader: reconciler decisions that panicked and are skipped until their object changes",
        broken.count() as u64,
    )
}

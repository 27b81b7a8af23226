//! Frees the space of deleted and overwritten values with manual compactions, because size-triggered compactions seldom touch old data.
//!
//! A cycle first compacts the upper levels down, which drops old records and shows RocksDB which blobs are garbage. It then rewrites the
//! oldest blob files. Both go through the keys in pieces, so the free space that they need does not grow with the database.

mod files;
mod plan;
#[cfg(test)]
mod tests;

use std::io;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use rocksdb::{BottommostLevelCompaction, ColumnFamily, CompactOptions, DB, Error, FlushOptions};

use super::RocksDb;
use super::column_families::ColumnFamilies;
use crate::filesystem::capacity;
use crate::sizes::Sizes;
use files::Files;
use plan::{Budget, Effort, Piece};

const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// The checks that follow one request. They end, because the caller stops asking when a compaction would be harmful, as with damaged files.
const CHECKS_PER_REQUEST: u32 = 15;
/// After a cycle, only cheap work is done for this multiple of its duration, unless the disk is filling up.
const REST_FACTOR: u32 = 19;
/// How many checks a piece waits for free space. A snapshot holds the replaced files until the next one is taken.
const SPACE_CHECKS_MAX: u32 = 15;

/// The thread that reclaims space, from the first request until the database is closed.
#[derive(Default)]
pub(super) struct Reclaim {
    thread: Mutex<Option<(Sender<()>, JoinHandle<()>)>>,
    checks_left: Arc<AtomicU32>,
}

impl Reclaim {
    pub fn request(&self, disk: &RocksDb) -> io::Result<()> {
        self.checks_left
            .store(CHECKS_PER_REQUEST, Ordering::Relaxed);
        let mut running = self.running();
        if running.is_none() {
            let (stop, stopped) = mpsc::channel();
            let (reclaimer, span) = (Reclaimer::new(disk, stopped), tracing::Span::current());
            let checks_left = self.checks_left.clone();
            let thread = thread::Builder::new().name("reclaim".to_owned());
            let thread = thread.spawn(move || span.in_scope(|| reclaimer.run(&checks_left)))?;
            *running = Some((stop, thread));
        }
        Ok(())
    }

    /// Cancels any compaction and waits for the thread, before the database is closed.
    pub fn cancel(&self, db: &DB) {
        if let Some((stop, thread)) = self.running().take() {
            drop(stop);
            db.cancel_all_background_work(false);
            // A panic has already been reported.
            drop(thread.join());
        }
    }

    fn running(&self) -> MutexGuard<'_, Option<(Sender<()>, JoinHandle<()>)>> {
        self.thread.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

struct Reclaimer {
    db: Arc<DB>,
    families: ColumnFamilies,
    sizes: Sizes,
    reserve: Arc<AtomicU64>,
    /// Measures the disk's free bytes.
    free: Box<dyn Fn() -> u64 + Send>,
    stopped: Receiver<()>,
}

impl Reclaimer {
    fn new(disk: &RocksDb, stopped: Receiver<()>) -> Self {
        let folder = disk.path();
        Self {
            db: disk.db.clone(),
            families: disk.families.clone(),
            sizes: disk.sizes,
            reserve: disk.reserve.clone(),
            free: Box::new(move || capacity(&folder).map_or(0, |capacity| capacity.free)),
            stopped,
        }
    }

    fn run(&self, checks_left: &AtomicU32) {
        let (mut rest_until, mut is_failing) = (Instant::now(), false);
        loop {
            let began = Instant::now();
            let count = |left: u32| left.checked_sub(1);
            let result = match checks_left.try_update(Ordering::Relaxed, Ordering::Relaxed, count) {
                Ok(_) => self.cycle(began < rest_until),
                Err(_) => Ok(false),
            };
            if !self.pause(CHECK_INTERVAL) {
                return;
            }
            let took = began.elapsed().saturating_sub(CHECK_INTERVAL);
            match &result {
                Ok(true) => rest_until = rest_until.max(began + (REST_FACTOR + 1) * took),
                Err(error) if !is_failing => {
                    tracing::warn!(%error, "failed to reclaim disk space; retrying");
                }
                Ok(false) | Err(_) => {}
            }
            is_failing = result.is_err();
        }
    }

    /// False if the database is being closed.
    fn pause(&self, duration: Duration) -> bool {
        self.stopped.recv_timeout(duration) == Err(RecvTimeoutError::Timeout)
    }

    fn budget(&self) -> Budget {
        Budget {
            free: (self.free)(),
            reserve: self.reserve.load(Ordering::Relaxed),
            sizes: self.sizes,
        }
    }

    /// Frees the garbage that is worth its cost. Returns whether there was any.
    fn cycle(&self, is_resting: bool) -> Result<bool, Error> {
        let handles = self.families.handles(&self.db);
        let mut worked = false;
        for (name, family) in handles.named() {
            let (mut files, budget) = (Files::read(&self.db, name, family)?, self.budget());
            let effort = budget.effort(files.bytes(), is_resting);
            if plan::should_flush(&files, effort, budget) {
                self.db
                    .flush_cfs_opt(&handles.all(), &FlushOptions::default())?;
                files = Files::read(&self.db, name, family)?;
            }
            let pieces = plan::compact_down(&files, effort, budget);
            for piece in &pieces {
                if !self.wait_for_space(piece) {
                    return Ok(true);
                }
                self.compact(family, piece, BottommostLevelCompaction::Skip);
            }
            worked |= !pieces.is_empty();
            if !pieces.is_empty() {
                files = Files::read(&self.db, name, family)?;
            }
            worked |= self.rewrite_blobs(family, &files, effort)?;
        }
        Ok(worked)
    }

    fn rewrite_blobs(
        &self,
        family: &ColumnFamily,
        files: &Files,
        effort: Effort,
    ) -> Result<bool, Error> {
        let budget = self.budget();
        let Some((newest, pieces)) = plan::rewrite_blobs(files, effort, budget) else {
            return Ok(false);
        };
        for piece in &pieces {
            if !self.wait_for_space(piece) {
                break;
            }
            // RocksDB takes the cutoff as a fraction of the files. If old files vanished during the compaction, the fraction would cover
            // newer ones, for which there may be no space.
            if files.blob_bytes_from(0) > budget.blob_bytes() {
                self.compact(family, piece, BottommostLevelCompaction::Skip);
            }
            let cutoff = plan::age_cutoff(&files::blobs(&self.db)?, newest);
            self.db.set_options(&[
                ("enable_blob_garbage_collection", "true"),
                ("blob_garbage_collection_age_cutoff", &cutoff.to_string()),
            ])?;
            self.compact(family, piece, BottommostLevelCompaction::ForceOptimized);
            // Otherwise later compactions would rewrite blob files too, regardless of free space.
            self.db
                .set_options(&[("enable_blob_garbage_collection", "false")])?;
        }
        Ok(true)
    }

    /// False if the piece does not fit, or the database is being closed.
    fn wait_for_space(&self, piece: &Piece) -> bool {
        let mut checks = 0;
        while !self.budget().fits(piece) {
            checks += 1;
            if checks > SPACE_CHECKS_MAX || !self.pause(CHECK_INTERVAL) {
                tracing::debug!("postponing a compaction: not enough free disk space");
                return false;
            }
        }
        self.pause(Duration::ZERO)
    }

    fn compact(&self, family: &ColumnFamily, piece: &Piece, bottom: BottommostLevelCompaction) {
        let mut options = CompactOptions::default();
        options.set_exclusive_manual_compaction(self.budget().is_exclusive());
        options.set_bottommost_level_compaction(bottom);
        self.db
            .compact_range_cf_opt(family, Some(&piece.first), Some(&piece.last), &options);
    }
}

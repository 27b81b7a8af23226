//! Operators' mistakes: a disk that is rolled back, cloned machines, a slow or damaged archive, and old servers that return after a recovery.

mod kept;
pub(crate) mod proved;

use std::sync::Arc;
use std::time::Duration;

use archive::Archive;
use futures::TryStreamExt;
use object_store::memory::InMemory;
use object_store::throttle::{ThrottleConfig, ThrottledStore};
use object_store::{ObjectStore, ObjectStoreExt};
use raft::Offline;
use tokio::time::{Instant, sleep};

use crate::FaultCounts;
use crate::cluster::SimCluster;
use crate::fakes::{SimDisks, SimRng};
use crate::faults::Faults;
use crate::invariants::Violation;
use crate::invariants::retained::Retained;
use crate::{InjectedBug, Options};
use kept::Kept;

const URL: &str = "memory:///";
/// The chance of a mistake in each step, in parts per million.
const MISTAKE_PPM: u64 = 20_000;
const RECOVER_EVERY_STEPS: u64 = 100;
/// The rotation reads every file of a run within this many minutes.
const REPAIR_MINUTES: u64 = 30;
const SECOND: Duration = Duration::from_secs(1);

pub struct Mistakes {
    rng: SimRng,
    files: Arc<InMemory>,
    store: Arc<ThrottledStore<Arc<dyn ObjectStore>>>,
    /// No recovery has succeeded since a file was damaged.
    is_damaged: bool,
    may_damage: bool,
    kept: Kept,
    /// A server's index, and an old image of its disk.
    image: Option<(usize, SimDisks)>,
    clone: Option<(SimCluster, Instant)>,
    pub counts: FaultCounts,
}

impl Mistakes {
    /// Gives the cluster, which has not started, its archive.
    pub fn new(rng: SimRng, options: &Options, cluster: &mut SimCluster) -> Self {
        let files = Arc::new(InMemory::new());
        let store = Arc::new(ThrottledStore::new(
            files.clone() as Arc<dyn ObjectStore>,
            ThrottleConfig::default(),
        ));
        cluster.archive = Some(Archive::in_store(URL, store.clone()));
        cluster.archive_policy = options.archive_policy;
        if options.bug == Some(InjectedBug::EarlyExpiry) {
            cluster.archive_policy.retention_s =
                options.archive_policy.retention_s.map(|it| it / 4);
        }
        Self {
            may_damage: options.damages_archive,
            kept: Kept::new(options.archive_policy.retention_s),
            rng,
            files,
            store,
            is_damaged: false,
            image: None,
            clone: None,
            counts: FaultCounts::default(),
        }
    }

    pub async fn step(
        &mut self,
        step: u64,
        cluster: &mut SimCluster,
        faults: &mut Faults,
    ) -> Result<(), Violation> {
        if self
            .clone
            .as_ref()
            .is_some_and(|(_, until)| *until <= Instant::now())
        {
            self.stop_clone();
        }
        if step % RECOVER_EVERY_STEPS == RECOVER_EVERY_STEPS - 1 {
            self.recover(cluster, "spare").await?;
        }
        if !self.rng.happens(MISTAKE_PPM) {
            return Ok(());
        }
        match self.rng.below(8) {
            0 => self.start_clone(cluster).await,
            1 if !self.may_damage => {}
            1 => self
                .damage_archive()
                .await
                .map_err(|error| proved::violation(error.to_string()))?,
            2 | 3 => self.set_latency(self.rng.one_of(&[0, 0, 150, 1_500])),
            _ => self.roll_back(cluster, faults).await?,
        }
        Ok(())
    }

    pub async fn check_expiry(&mut self, retained: &Retained) -> Result<(), Violation> {
        self.kept
            .check_expiry(&self.files, retained, &mut self.counts)
            .await
    }

    /// Recovers what the leader calls recoverable now.
    pub async fn check_recovery_point(&mut self, cluster: &SimCluster) -> Result<(), Violation> {
        self.recover(cluster, "spare").await.map(drop)
    }

    pub fn heal(&mut self) {
        self.stop_clone();
        self.set_latency(0);
    }

    fn set_latency(&mut self, ms: u64) {
        tracing::info!(ms, "setting the archive's latency");
        self.counts.archives_slowed += u64::from(ms > 0);
        let wait = Duration::from_millis(ms);
        self.store.config_mut(|it| {
            (
                it.wait_put_per_call,
                it.wait_get_per_call,
                it.wait_list_per_call,
            ) = (wait, wait, wait)
        });
    }

    async fn damage_archive(&mut self) -> object_store::Result<()> {
        let files: Vec<_> = self.files.list(None).try_collect().await?;
        let Some(file) = self.rng.pick(&files).map(|it| &it.location) else {
            return Ok(());
        };
        tracing::info!(%file, "damaging the archive");
        self.is_damaged = true;
        self.counts.archives_damaged += 1;
        if self.rng.below(2) == 0 {
            return self.files.delete(file).await;
        }
        let mut bytes = self.files.get(file).await?.bytes().await?.to_vec();
        let at = self.rng.below(bytes.len() as u64) as usize;
        bytes[at] ^= 1;
        self.files.put(file, bytes.into()).await.map(drop)
    }

    async fn start_clone(&mut self, cluster: &SimCluster) {
        if self.clone.is_some() {
            return;
        }
        tracing::info!("cloning all machines");
        let mut clone = cluster.clone_machines(self.rng.below(u64::MAX));
        for index in 0..clone.servers.len() {
            clone.start_with_retries(index).await;
        }
        self.counts.clones += 1;
        self.clone = Some((
            clone,
            Instant::now() + SECOND * self.rng.between(10, 60) as u32,
        ));
    }

    fn stop_clone(&mut self) {
        if let Some((mut clone, _)) = self.clone.take() {
            (0..clone.servers.len()).for_each(|index| clone.crash(index));
        }
    }

    /// Takes an image of a disk, or goes back to it. No protocol survives a rollback that no peer sees, so the other faults pause.
    async fn roll_back(
        &mut self,
        cluster: &mut SimCluster,
        faults: &mut Faults,
    ) -> Result<(), Violation> {
        let Some((index, image)) = self.image.take() else {
            let (alive, image) = (
                Vec::from_iter(cluster.alive().map(|(index, ..)| index)),
                SimDisks::new(self.rng.clone()),
            );
            self.image = self
                .rng
                .pick(&alive)
                .filter(|index| !is_only_voter(cluster, **index))
                .map(|index| (*index, image))
                .inspect(|(index, image)| image.copy_from(&cluster.servers[*index].disks));
            return Ok(());
        };
        if cluster.members().count() < 3 || faults.has_lasting() {
            return Ok(());
        }
        faults.heal_all_but_lasting(cluster).await;
        let status = |cluster: &SimCluster| {
            Some(
                cluster.servers[index]
                    .parts
                    .as_ref()?
                    .replica
                    .node()
                    .status(),
            )
        };
        let Some(before) = status(cluster)
            .filter(|it| it.members.iter().filter(|member| member.voter).count() >= 3)
        else {
            return Ok(());
        };
        sleep(3 * SECOND).await;
        let name = cluster.servers[index].name.clone();
        tracing::info!(server = name, "rolling a disk back");
        cluster.crash(index);
        cluster.servers[index].disks.copy_from(&image);
        cluster.start_with_retries(index).await;
        self.counts.disks_rolled_back += 1;
        sleep(8 * SECOND).await;
        let has_lost_entries =
            Offline::open(image.directory()).is_ok_and(|log| log.last() < before.applied);
        let is_noticed = cluster.servers[index]
            .parts
            .as_ref()
            .is_some_and(|it| it.replica.node().rollback().is_some());
        // No peer exchanges anything with a removed server.
        let mut peers = cluster.alive().filter(|(peer, ..)| *peer != index);
        let is_member = peers.any(|(_, _, parts)| {
            let members = parts.replica.node().status().members;
            members.iter().any(|member| member.peer.id == before.id)
        });
        if is_member && has_lost_entries && !is_noticed {
            Err(Violation::new(
                "a rollback is noticed",
                format!("{name} had applied {:?}", before.applied),
            ))
        } else {
            Ok(())
        }
    }

    /// The proved revision, and a stopped server that is recovered to it.
    async fn recover(
        &mut self,
        cluster: &SimCluster,
        name: &str,
    ) -> Result<Option<(u64, SimCluster)>, Violation> {
        let spare = cluster.spare_machine(self.rng.below(u64::MAX), name);
        let archive = Archive::in_store(URL, Arc::new(self.files.fork()));
        match proved::recover(cluster, &archive, &spare.servers[0], &self.rng).await {
            None => Ok(None),
            Some(Err(violation)) if self.is_damaged => {
                tracing::info!(%violation, "the archive is still damaged");
                Ok(None)
            }
            Some(recovered) => {
                self.is_damaged = false;
                self.counts.proofs_recovered += 1;
                let proved = recovered?;
                if self.counts.archives_damaged == 0 {
                    proved::check_no_gap_is_named(cluster)?;
                    self.kept
                        .check_moments(cluster, &archive, proved, &self.rng)
                        .await?;
                    self.counts.moments_recovered += 1;
                }
                Ok(Some((proved, spare)))
            }
        }
    }

    /// The archive must heal. All servers then lose power, the cluster is recovered, and the old servers boot.
    pub async fn end(&mut self, cluster: &mut SimCluster, revision: u64) -> Result<(), Violation> {
        let name = if self.rng.below(2) == 0 {
            "spare".to_owned()
        } else {
            cluster.names().swap_remove(0)
        };
        for _ in 0..REPAIR_MINUTES {
            if let Some((_, successor)) = self
                .recover(cluster, &name)
                .await?
                .filter(|(proved, _)| *proved >= revision)
            {
                return self.return_old_servers(cluster, successor).await;
            }
            sleep(60 * SECOND).await;
        }
        let statuses = cluster
            .alive()
            .filter_map(|(.., it)| archive::status(&it.replica, &it.archiving));
        let reasons = Vec::from_iter(statuses.map(|it| (it.proof(), it.error)));
        Err(proved::violation(format!(
            "revision {revision} is not recoverable {REPAIR_MINUTES} minutes after the faults: {reasons:?}"
        )))
    }

    async fn return_old_servers(
        &mut self,
        cluster: &mut SimCluster,
        mut successor: SimCluster,
    ) -> Result<(), Violation> {
        let mut old = Vec::from_iter(cluster.members().map(|(index, _)| index));
        old.iter().for_each(|index| cluster.crash(*index));
        old.retain(|index| cluster.servers[*index].name != successor.servers[0].name);
        // A drill takes over neither an address nor the archive.
        let is_spare = successor.servers[0].name == "spare";
        let is_drill = is_spare && self.rng.below(2) == 0;
        if is_spare && !is_drill {
            successor.archive = Some(Archive::in_store(URL, Arc::new(self.files.fork())));
        }
        successor.start_with_retries(0).await;
        sleep(30 * SECOND).await;
        cluster.is_local = false;
        // The second time, the successor is down.
        for _ in 0..2 {
            for index in &old {
                cluster.crash(*index);
                cluster.start_with_retries(*index).await;
            }
            sleep(15 * SECOND).await;
            if is_drill && cluster.leader().is_none() {
                return Err(Violation::new(
                    "a drill stops nothing",
                    "the cluster has no leader".to_owned(),
                ));
            }
            if let Some(index) = cluster.leader().filter(|_| !is_drill) {
                return Err(Violation::new(
                    "old servers stay out",
                    format!(
                        "{} leads after its cluster was recovered",
                        cluster.servers[index].name
                    ),
                ));
            }
            successor.crash(0);
        }
        if !is_drill {
            self.counts.old_servers += old.len() as u64;
        }
        Ok(())
    }
}

/// Its disk would lead a history of its own and be fenced, which this judge forbids. The scenario of seed 291 covers that.
fn is_only_voter(cluster: &SimCluster, index: usize) -> bool {
    let parts = cluster.servers[index].parts.as_ref();
    parts.is_some_and(|parts| {
        let status = parts.replica.node().status();
        let voters = status.members.iter().filter(|member| member.voter);
        voters.map(|member| member.peer.id).eq([status.id])
    })
}

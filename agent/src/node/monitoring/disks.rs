//! Measures the file systems of the node, and each pod's volumes and logs.
//!
//! Walking directories is slow and a remote volume may hang, so results are reused, and one measurement runs at a time.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use agent_protocol::plugins::csi::{self, UsageUnit};
use nix::sys::statvfs::statvfs;
use tokio::time::{Instant, timeout};

use super::{Monitor, lock};
use crate::Timestamp;
use crate::pods::worker::{NodeContext, View};
use crate::runtime::logs;
use crate::storage::volumes::{DiskUsage, PodDirs, prepared_dir};

/// A measurement is reused for this long.
const MAX_AGE: Duration = Duration::from_secs(30);
/// A slow one is reused for this many times its duration.
const AGE_PER_DURATION: u32 = 20;
/// A request waits this long for a new measurement, and then takes the previous one.
const MAX_WAIT: Duration = Duration::from_secs(3);

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct FileSystem {
    pub capacity_bytes: u64,
    pub available_bytes: u64,
    pub used_bytes: u64,
    pub inodes: u64,
    pub inodes_free: u64,
    /// None if they are not counted.
    pub inodes_used: Option<u64>,
}

#[derive(Debug, Clone, Default)]
pub(super) struct Disks {
    pub time: Timestamp,
    /// Where the pods' directories are.
    pub node: Option<FileSystem>,
    /// With the images' share as its usage.
    pub images: Option<FileSystem>,
    /// By uid.
    pub pods: BTreeMap<String, PodDisks>,
}

#[derive(Debug, Clone, Default)]
pub(super) struct PodDisks {
    pub volumes: Vec<VolumeUsage>,
    /// By container name.
    pub logs: BTreeMap<String, FileSystem>,
}

#[derive(Debug, Clone)]
pub(super) struct VolumeUsage {
    pub name: String,
    pub claim: Option<String>,
    /// It counts as the pod's ephemeral storage.
    pub is_ephemeral: bool,
    pub usage: FileSystem,
}

#[derive(Default)]
pub(super) struct Cache {
    /// With the time until which it is reused.
    latest: Mutex<Option<(Instant, Arc<Disks>)>>,
    measuring: Arc<tokio::sync::Mutex<()>>,
}

impl FileSystem {
    fn of(path: &Path) -> Option<Self> {
        let stat = statvfs(path).ok()?;
        let bytes = |blocks: u64| blocks.saturating_mul(stat.fragment_size());
        Some(FileSystem {
            capacity_bytes: bytes(stat.blocks()),
            available_bytes: bytes(stat.blocks_available()),
            used_bytes: bytes(stat.blocks().saturating_sub(stat.blocks_free())),
            inodes: stat.files(),
            inodes_free: stat.files_free(),
            inodes_used: Some(stat.files().saturating_sub(stat.files_free())),
        })
    }

    /// A part of this file system.
    pub fn share(self, used_bytes: u64, inodes_used: Option<u64>) -> Self {
        FileSystem {
            used_bytes,
            inodes_used,
            ..self
        }
    }

    fn from_driver(usage: &[csi::VolumeUsage]) -> Self {
        let figures = |unit| {
            let found = usage
                .iter()
                .find(|it| it.unit() == unit)
                .copied()
                .unwrap_or_default();
            [found.total, found.available, found.used].map(|figure| figure.max(0) as u64)
        };
        let [capacity_bytes, available_bytes, used_bytes] = figures(UsageUnit::Bytes);
        let [inodes, inodes_free, inodes_used] = figures(UsageUnit::Inodes);
        FileSystem {
            capacity_bytes,
            available_bytes,
            used_bytes,
            inodes,
            inodes_free,
            inodes_used: Some(inodes_used),
        }
    }

    fn of_directory(path: &Path) -> Option<Self> {
        let whole = Self::of(path)?;
        let below = DiskUsage::of(path);
        Some(whole.share(
            below.bytes.min(whole.capacity_bytes),
            Some(below.inodes.saturating_add(1)),
        ))
    }
}

/// The latest measurement; an empty one if none has finished.
pub(super) async fn current(monitor: &Arc<Monitor>) -> Arc<Disks> {
    let cache = &monitor.disks;
    let refresh = async {
        let turn = cache.measuring.clone().lock_owned().await;
        if lock(&cache.latest)
            .as_ref()
            .is_some_and(|(until, _)| Instant::now() < *until)
        {
            return;
        }
        let context = &monitor.context;
        let (images, reported) = tokio::join!(
            context.runtime.image_filesystem(),
            context.plugins.csi.volume_stats()
        );
        let monitor = monitor.clone();
        let measuring = tokio::task::spawn_blocking(move || {
            let begin = Instant::now();
            let mut disks = measure(&monitor.context, &monitor.views(), &reported);
            disks.images = images.ok().flatten().and_then(|images| {
                let whole = FileSystem::of(&images.mountpoint)?;
                Some(whole.share(images.used_bytes, Some(images.inodes_used)))
            });
            let until = Instant::now() + MAX_AGE.max(begin.elapsed() * AGE_PER_DURATION);
            *lock(&monitor.disks.latest) = Some((until, Arc::new(disks)));
            drop(turn);
        });
        let _ = measuring.await;
    };
    if timeout(MAX_WAIT, refresh).await.is_err() {
        tracing::debug!("measuring disk usage is slow; serving the previous figures");
    }
    let latest = lock(&cache.latest).clone();
    latest.map_or_default(|(_, disks)| disks)
}

/// What CSI drivers report, by pod uid and volume name.
type Reported = BTreeMap<(String, String), Vec<csi::VolumeUsage>>;

fn measure(context: &NodeContext, views: &[Arc<View>], reported: &Reported) -> Disks {
    let pods = views.iter();
    let pods = pods.map(|view| {
        (
            view.pod.metadata.uid.clone(),
            measure_pod(context, view, reported),
        )
    });
    Disks {
        time: context.now(),
        node: FileSystem::of(&context.pods_dir),
        images: None,
        pods: pods.collect(),
    }
}

fn measure_pod(context: &NodeContext, view: &View, reported: &Reported) -> PodDisks {
    let (meta, spec) = (&view.pod.metadata, &view.pod.spec);
    let dirs = PodDirs::new(&context.pods_dir, &meta.uid);
    let volumes = spec.volumes.iter().filter_map(|volume| {
        let claim = volume.claim_name(&meta.name);
        let usage = match reported.get(&(meta.uid.clone(), volume.name.clone())) {
            Some(usage) => FileSystem::from_driver(usage),
            None if claim.is_some() => match prepared_dir(&dirs, &volume.name)? {
                built_in if built_in.starts_with(&context.local_volumes.root) => {
                    FileSystem::of_directory(&built_in)?
                }
                other => FileSystem::of(&other)?,
            },
            // A walk would read the whole of a remote file system or an image.
            None if volume.nfs.is_some() || volume.csi.is_some() || volume.image.is_some() => {
                return None;
            }
            None => FileSystem::of_directory(&dirs.volume(&volume.name))?,
        };
        let on_disk = volume.empty_dir.as_ref().map(|dir| dir.medium.is_empty());
        Some(VolumeUsage {
            name: volume.name.clone(),
            claim,
            is_ephemeral: on_disk.unwrap_or(volume.config_map.is_some()),
            usage,
        })
    });
    let log_dir = logs::pod_dir(&context.logs_dir, &meta.namespace, &meta.name, &meta.uid);
    let logs = spec.all_containers().filter_map(|container| {
        let usage = FileSystem::of_directory(&log_dir.join(&container.name))?;
        Some((container.name.clone(), usage))
    });
    PodDisks {
        volumes: volumes.collect(),
        logs: logs.collect(),
    }
}

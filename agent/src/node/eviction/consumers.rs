//! Names what takes the most of a disk under pressure, for the message of the condition `DiskPressure`.
//!
//! It measures only while a threshold is met, so the message still names a pod whose eviction has ended the shortage.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytesize::ByteSize;
use nix::sys::statvfs::statvfs;
use tokio::sync::watch;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};
use types::local_volume::{NAME_PREFIX, is_id};
use types::pod::Pod;

use super::measure::{self, Disks};
use crate::pods::worker::NodeContext;
use crate::resources::host;
use crate::resources::pressure::Pressure;
use crate::resources::thresholds::Signal;
use crate::storage::volumes::{DiskUsage, PodDirs, prepared_dir};

/// A new text is a write of the Node.
const INTERVAL: Duration = Duration::from_secs(60);
/// After a slow measurement, the next waits this many times its duration.
const PAUSE_PER_DURATION: u32 = 20;
const MAX_NAMED: usize = 5;

/// `NAMESPACE/NAME` of the claims, by the directories of their built-in volumes.
type Claims = BTreeMap<PathBuf, String>;

struct Consumer {
    name: String,
    /// Bytes or inodes, whichever is short.
    amount: u64,
}

/// Runs until the sender of `met` is dropped. That has the disk signal whose threshold is met, if there is one.
pub(super) async fn report(
    context: Arc<NodeContext>,
    disks: Disks,
    mut met: watch::Receiver<Option<Signal>>,
) {
    let mut claims = Claims::new();
    loop {
        let found = met.wait_for(Option::is_some).await.map(|it| *it);
        let Ok(Some(signal)) = found else {
            return;
        };

        let start = Instant::now();
        let consumers = measure_all(&context, &disks, signal, &mut claims).await;
        let resources = &context.facts.resources;
        if resources.pressures.borrow().contains(&Pressure::Disk) {
            let text = describe(signal, consumers);
            resources.disk_consumers.send_replace(text);
        }
        sleep(INTERVAL.max(start.elapsed() * PAUSE_PER_DURATION)).await;
    }
}

async fn measure_all(
    context: &Arc<NodeContext>,
    disks: &Disks,
    signal: Signal,
    claims: &mut Claims,
) -> Vec<Consumer> {
    let disk = disks.directory(signal);
    let used = used_on(disk).map_or(0, |it| amount(signal, it));
    let pods = Vec::from_iter(context.pod_views().iter().map(|view| view.pod.clone()));

    // An eviction removes a pod's files, so they are read before the slow walk through the volumes.
    let (own, listed, known) = (context.clone(), pods.clone(), claims.clone());
    let found = spawn_blocking(move || current_claims(&own.pods_dir, &listed, known)).await;
    *claims = found.unwrap_or_default();
    let measured = measure::candidates(context, disks, signal, pods).await;
    let mut consumers = Vec::from_iter(measured.into_iter().map(|it| Consumer {
        name: format!("pod {}", it.pod.path()),
        amount: it.used.unwrap_or(0),
    }));

    if disks.holds_images(signal) {
        consumers.extend(images(context, signal).await);
    }
    let (root, known) = (context.local_volumes.root.clone(), claims.clone());
    let device = |path: &Path| host::filesystem(path).map(|it| it.id);
    if device(&root) == device(disk) {
        let found = spawn_blocking(move || volumes(&root, &known, signal)).await;
        consumers.extend(found.unwrap_or_default());
    }

    let amounts = consumers.iter().map(|it| it.amount);
    let other = amounts.fold(used, u64::saturating_sub);
    consumers.push(Consumer {
        name: "other files".to_owned(),
        amount: other,
    });
    consumers
}

/// Without the blocks that the file system reserves for root.
fn used_on(disk: &Path) -> Option<DiskUsage> {
    let stat = statvfs(disk).ok()?;
    let blocks = stat.blocks().saturating_sub(stat.blocks_free());
    Some(DiskUsage {
        bytes: blocks.saturating_mul(stat.fragment_size()),
        inodes: stat.files().saturating_sub(stat.files_free()),
    })
}

/// The runtime's figure includes the containers' writable layers, which count for their pods.
async fn images(context: &NodeContext, signal: Signal) -> Option<Consumer> {
    let all = context.runtime.image_filesystem().await.ok()??;
    let containers = context.runtime.container_stats().await.ok()?;

    let mut usage = DiskUsage {
        bytes: all.used_bytes,
        inodes: all.inodes_used,
    };
    for container in containers {
        usage.bytes = usage.bytes.saturating_sub(container.rootfs_bytes);
        usage.inodes = usage.inodes.saturating_sub(container.rootfs_inodes);
    }
    Some(Consumer {
        name: "images".to_owned(),
        amount: amount(signal, usage),
    })
}

/// An agent learns a volume's claim only from a pod, so it keeps the `known` ones after their pods are evicted.
fn current_claims(pods_dir: &Path, pods: &[Arc<Pod>], mut known: Claims) -> Claims {
    for pod in pods {
        let meta = &pod.metadata;
        let dirs = PodDirs::new(pods_dir, &meta.uid);
        for volume in &pod.spec.volumes {
            if let Some(claim) = volume.claim_name(&meta.name)
                && let Some(path) = prepared_dir(&dirs, &volume.name)
                && volume_id(&path).is_some()
            {
                known.insert(path, format!("{}/{claim}", meta.namespace));
            }
        }
    }
    known.retain(|path, _| path.exists());
    known
}

fn volume_id(directory: &Path) -> Option<&str> {
    directory.file_name()?.to_str().filter(|name| is_id(name))
}

/// All built-in volumes, also those without a pod. It blocks on the disk.
fn volumes(root: &Path, claims: &Claims, signal: Signal) -> Vec<Consumer> {
    let consumer = |entry: fs::DirEntry| {
        let path = entry.path();
        let id = volume_id(&path)?;
        let claim = claims.get(&path).map(|it| format!(" (claim {it})"));
        Some(Consumer {
            name: format!("volume {NAME_PREFIX}{id}{}", claim.unwrap_or_default()),
            amount: amount(signal, DiskUsage::of(&path)),
        })
    };
    let entries = fs::read_dir(root).into_iter().flatten().flatten();
    entries.filter_map(consumer).collect()
}

fn counts_inodes(signal: Signal) -> bool {
    matches!(signal, Signal::NodeFsInodes | Signal::ImageFsInodes)
}

fn amount(signal: Signal, usage: DiskUsage) -> u64 {
    if counts_inodes(signal) {
        usage.inodes
    } else {
        usage.bytes
    }
}

/// Empty if nothing was measured.
fn describe(signal: Signal, mut consumers: Vec<Consumer>) -> String {
    consumers.retain(|it| it.amount > 0);
    if consumers.is_empty() {
        return String::new();
    }

    consumers.sort_by_key(|it| Reverse(it.amount));
    let named = consumers.iter().take(MAX_NAMED).map(|it| {
        if counts_inodes(signal) {
            format!("{} {} inodes", it.name, it.amount)
        } else {
            format!("{} {}", it.name, ByteSize(it.amount))
        }
    });
    format!("largest on the disk: {}", Vec::from_iter(named).join(", "))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::storage::volumes::{Prepared, record_prepared};

    const ID: &str = "0f8fad5b-d9cb-469f-a165-70867728950e";

    #[test]
    fn the_five_largest_are_named_in_the_unit_that_is_short() {
        for (signal, amounts, expected) in [
            (Signal::NodeFs, vec![0], ""),
            (
                Signal::NodeFs,
                vec![1 << 20, 0, 3 << 30],
                "largest on the disk: c 3.0 GiB, a 1.0 MiB",
            ),
            (
                Signal::ImageFsInodes,
                vec![2, 3, 4, 5, 6, 7],
                "largest on the disk: f 7 inodes, e 6 inodes, d 5 inodes, c 4 inodes, b 3 inodes",
            ),
        ] {
            let consumers = ('a'..='z').zip(amounts).map(|(name, amount)| Consumer {
                name: name.to_string(),
                amount,
            });
            assert_eq!(describe(signal, consumers.collect()), expected);
        }
    }

    #[test]
    fn a_volume_keeps_the_name_of_its_claim_after_its_pod_is_gone() {
        let dir = tempfile::tempdir().unwrap();
        let (root, pods_dir) = (dir.path().join("volumes"), dir.path().join("pods"));
        fs::create_dir_all(root.join(ID).join("one/two")).unwrap();
        fs::create_dir_all(root.join("lost+found/one")).unwrap();
        let pod = json!({
            "metadata": {"name": "db-0", "namespace": "shop", "uid": "u"},
            "spec": {"containers": [{"name": "c"}], "volumes": [{"name": "v", "persistentVolumeClaim": {"claimName": "data"}}]},
        });
        let prepared = Prepared {
            path: root.join(ID),
            ..Prepared::default()
        };
        record_prepared(&PodDirs::new(&pods_dir, "u"), "v", &prepared).unwrap();
        let signal = Signal::NodeFsInodes;
        let text = |claims: &Claims| describe(signal, volumes(&root, claims, signal));

        let unnamed = format!("largest on the disk: volume pvc-{ID} 2 inodes");
        assert_eq!(text(&Claims::new()), unnamed);

        let pods = [Arc::new(Pod::parse(&pod).unwrap())];
        let with_pod = current_claims(&pods_dir, &pods, Claims::new());
        let without_pod = current_claims(&pods_dir, &[], with_pod);
        let named = format!("largest on the disk: volume pvc-{ID} (claim shop/data) 2 inodes");
        assert_eq!(text(&without_pod), named);

        fs::remove_dir_all(root.join(ID)).unwrap();
        assert!(current_claims(&pods_dir, &[], without_pod).is_empty());
    }
}

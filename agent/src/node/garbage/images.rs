//! Remembers when each image was last used, and decides which may be removed and how much must be freed. Pure.

use std::collections::{BTreeMap, BTreeSet};

use tokio::time::Instant;

use crate::resources::config::ImageGcConfig;
use crate::resources::host::Level;
use crate::runtime::StoredImage;

/// In memory only: after a restart of the agent, ages count from the start.
#[derive(Default)]
pub(super) struct Ledger {
    /// By image id.
    records: BTreeMap<String, Record>,
    started: Option<Instant>,
}

struct Record {
    first_seen: Instant,
    last_used: Option<Instant>,
    size_bytes: u64,
    /// It is in use, pinned, or could not be pulled again.
    keep: bool,
}

pub(super) struct Removable {
    pub id: String,
    pub size_bytes: u64,
    /// Unused for longer than the maximum age.
    pub expired: bool,
}

impl Ledger {
    /// `in_use` has ids and names.
    pub fn update(&mut self, stored: &[StoredImage], in_use: &BTreeSet<String>, now: Instant) {
        self.started.get_or_insert(now);
        let before = std::mem::take(&mut self.records);
        for image in stored {
            let known = before.get(&image.id);
            let used = image
                .names
                .iter()
                .chain([&image.id])
                .any(|name| in_use.contains(name));
            let record = Record {
                first_seen: known.map_or(now, |known| known.first_seen),
                last_used: used
                    .then_some(now)
                    .or(known.and_then(|known| known.last_used)),
                size_bytes: image.size_bytes,
                keep: used || image.pinned || is_imported(image),
            };
            self.records.insert(image.id.clone(), record);
        }
    }

    /// The least recently used first. The minimum age protects an image between its pull and its container.
    pub fn removable(&self, config: &ImageGcConfig, now: Instant) -> Vec<Removable> {
        let old_enough = |record: &Record| {
            Some(record.first_seen) == self.started
                || now.duration_since(record.first_seen) >= config.minimum_age
        };
        let mut found = Vec::from_iter(self.records.iter());
        found.retain(|(_, record)| !record.keep && old_enough(record));
        found.sort_by_key(|(_, record)| (record.last_used, record.first_seen));
        let describe = |(id, record): (&String, &Record)| {
            let unused = now.duration_since(record.last_used.unwrap_or(record.first_seen));
            Removable {
                id: id.clone(),
                size_bytes: record.size_bytes,
                expired: config.maximum_age.is_some_and(|age| unused > age),
            }
        };
        found.into_iter().map(describe).collect()
    }
}

/// A pull also records the image under its digest. An image with only tags came from an archive, as the pause image does.
fn is_imported(image: &StoredImage) -> bool {
    !image.names.is_empty() && !image.names.iter().any(|name| name.contains('@'))
}

fn used_percent(disk: Level) -> u64 {
    let free = (u128::from(disk.available) * 100).checked_div(disk.capacity.into());
    100 - free.unwrap_or(100).min(100) as u64
}

pub(super) fn bytes_to_free(disk: Level, config: &ImageGcConfig) -> u64 {
    if config.high_percent >= 100 || used_percent(disk) < config.high_percent.into() {
        return 0;
    }
    let goal =
        u128::from(disk.capacity) * u128::from(100u8.saturating_sub(config.low_percent)) / 100;
    (goal as u64).saturating_sub(disk.available)
}

pub(super) fn shortfall_message(disk: Level, freed: u64) -> String {
    let size = bytesize::ByteSize(disk.capacity);
    format!(
        "Insufficient free disk space on the node's image filesystem ({}% of {size} used). \
         Failed to free sufficient space by deleting unused images (freed {freed} bytes). \
         Investigate disk usage, as it could be used by active images, logs, volumes, or other data.",
        used_percent(disk)
    )
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::resources::config::ResourcesConfig;

    fn image(id: &str, names: &[&str]) -> StoredImage {
        StoredImage {
            id: id.to_owned(),
            names: names.iter().map(|name| (*name).to_owned()).collect(),
            ..StoredImage::default()
        }
    }

    #[test]
    fn unused_pulled_images_go_in_the_order_of_their_last_use() {
        let config = ImageGcConfig {
            maximum_age: Some(Duration::from_secs(500)),
            ..ResourcesConfig::default().image_gc
        };
        let start = Instant::now();
        let at = |second| start + Duration::from_secs(second);
        let mut stored = vec![
            image("a-used-once", &["a:1", "a@sha256:1"]),
            image("in-use", &["b@sha256:2"]),
            image("imported", &["c:1"]),
            image("nameless", &[]),
            StoredImage {
                pinned: true,
                ..image("pinned", &["d@sha256:3"])
            },
        ];
        let mut ledger = Ledger::default();
        let removable = |ledger: &Ledger, second| {
            let found = ledger.removable(&config, at(second)).into_iter();
            Vec::from_iter(found.map(|one| format!("{} {}", one.id, one.expired)))
        };
        let in_use =
            |names: &[&str]| BTreeSet::from_iter(names.iter().map(|name| (*name).to_owned()));
        ledger.update(&stored, &in_use(&["b@sha256:2"]), at(0));
        assert_eq!(
            removable(&ledger, 0),
            ["a-used-once false", "nameless false"]
        );
        stored.push(image("new", &["e@sha256:4"]));
        ledger.update(&stored, &in_use(&["in-use", "a-used-once"]), at(300));
        assert_eq!(removable(&ledger, 300), ["nameless false"]);
        ledger.update(&stored, &in_use(&["in-use"]), at(600));
        assert_eq!(
            removable(&ledger, 600),
            ["nameless true", "new false", "a-used-once false"]
        );
    }

    #[test]
    fn collection_starts_at_the_high_threshold_and_aims_at_the_low_one() {
        let disk = |available| Level {
            available,
            capacity: 2000,
        };
        let mut config = ResourcesConfig::default().image_gc;
        assert_eq!(
            [320, 300, 0].map(|free| bytes_to_free(disk(free), &config)),
            [0, 100, 400]
        );
        assert_eq!(bytes_to_free(Level::default(), &config), 0);
        assert!(shortfall_message(disk(300), 7).contains("(85% of 2.0 KiB used)"));
        config.high_percent = 100;
        assert_eq!(bytes_to_free(disk(0), &config), 0);
    }
}

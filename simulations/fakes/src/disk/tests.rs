//! Tests of the fake disk: the seam's contract, crashes and injected faults.

use super::*;
use std::assert_matches;

#[test]
fn satisfies_the_disk_and_directory_contracts() {
    let disks = SimDisks::new(SimRng::new(1, 1));
    seams::contract::disk(&*disks.directory());
    seams::contract::directory(&*disks.directory());
}

#[test]
fn crash_keeps_synced_batches_and_a_prefix_of_the_rest() {
    let mut seen = std::collections::BTreeSet::new();
    for seed in 0..50 {
        let disks = SimDisks::new(SimRng::new(seed, 1));
        let disk = disks
            .directory()
            .open("d", &DiskOptions::with_wal())
            .unwrap();
        for number in 0..6_u8 {
            let mut batch = Batch::new();
            batch.put(vec![number], vec![number]);
            disk.write(batch, if number == 2 { Synced::Yes } else { Synced::No })
                .unwrap();
        }
        disks.crash();
        assert_matches!(disk.get(&[0]), Err(DiskError::Closed { .. }));
        let disk = disks
            .directory()
            .open("d", &DiskOptions::with_wal())
            .unwrap();
        let kept: Vec<_> = disk
            .scan(&Range::all(), Order::Ascending, 9)
            .unwrap()
            .into_iter()
            .map(|(key, _)| key[0])
            .collect();
        assert_eq!(kept, (0..kept.len() as u8).collect::<Vec<_>>(), "a prefix");
        assert!(kept.len() >= 3, "the sync covers the first three");
        seen.insert(kept.len());
    }
    assert_eq!(seen.into_iter().collect::<Vec<_>>(), [3, 4, 5, 6]);
}

#[test]
fn a_full_disk_rejects_writes_and_keeps_its_data() {
    let disks = SimDisks::new(SimRng::new(1, 1));
    let directory = disks.directory();
    let open = || directory.open("d", &DiskOptions::with_wal()).unwrap();
    let write = |key: u8| {
        let mut batch = Batch::new();
        batch.put(vec![key], vec![key]);
        open().write(batch, Synced::Yes)
    };
    let full = |result: Result<(), DiskError>| matches!(result, Err(DiskError::Full { .. }));
    write(1).unwrap();
    directory.write_file("f", b"before").unwrap();
    disks.set_faults(DiskFaults {
        full: true,
        ..DiskFaults::default()
    });
    assert!(full(write(2)));
    assert!(full(open().flush()));
    assert!(full(open().checkpoint("c")));
    assert!(full(directory.write_file("f", b"after")));
    assert!(full(directory.append_at("p", FILE, 0, b"piece")));
    assert_eq!(disks.counts().full_writes, 5);
    disks.crash();
    disks.set_faults(DiskFaults::default());
    let directory = disks.directory();
    let disk = directory.open("d", &DiskOptions::with_wal()).unwrap();
    assert_eq!(
        disk.scan(&Range::all(), Order::Ascending, 9).unwrap().len(),
        1
    );
    assert_eq!(directory.read_file("f").unwrap().unwrap(), b"before");
    assert!(!directory.exists("p").unwrap());
}

#[test]
fn flipped_bit_in_a_copied_file_is_detected() {
    let disks = SimDisks::new(SimRng::new(1, 1));
    let directory = disks.directory();
    let disk = directory.open("d", &DiskOptions::with_wal()).unwrap();
    let mut batch = Batch::new();
    batch.put(&b"key"[..], &b"value"[..]);
    disk.write(batch, Synced::Yes).unwrap();
    for (corrupt_chunk_rate, opens) in [(0, true), (1_000_000, false)] {
        disks.set_faults(DiskFaults {
            corrupt_chunk_rate,
            ..DiskFaults::default()
        });
        let chunk = directory.read_at("d", FILE, 0, usize::MAX).unwrap();
        directory.append_at("copy", FILE, 0, &chunk).unwrap();
        directory.sync("copy").unwrap();
        let opened = directory.open("copy", &DiskOptions::with_wal());
        assert_eq!(opened.is_ok(), opens);
        directory.remove("copy").unwrap();
    }
    assert_eq!(disks.counts().corrupt_chunks, 1);
}

#[test]
fn crash_rolls_back_every_kind_of_operation() {
    let contents = |disk: &dyn Disk| disk.scan(&Range::all(), Order::Ascending, 99).unwrap();
    for seed in 0..50 {
        let rng = SimRng::new(seed, 7);
        let disks = SimDisks::new(SimRng::new(seed, 1));
        let open = || disks.directory().open("d", &DiskOptions::with_wal());
        let disk = open().unwrap();
        // The valid states after a crash: the contents at the last sync, and after each later batch.
        let mut versions = vec![contents(&*disk)];
        for _ in 0..20 {
            let mut batch = Batch::new();
            for _ in 0..=rng.below(3) {
                let key = vec![rng.below(6) as u8];
                match rng.below(4) {
                    0 => batch.delete(key),
                    1 => batch.delete_range(key, vec![5]),
                    _ => batch.put(key, vec![rng.below(200) as u8]),
                }
            }
            let synced = rng.happens(200_000);
            let mode = if synced { Synced::Yes } else { Synced::No };
            disk.write(batch, mode).unwrap();
            if synced {
                versions.clear();
            }
            versions.push(contents(&*disk));
        }
        disks.crash();
        let recovered = contents(&*open().unwrap());
        assert!(
            versions.contains(&recovered),
            "seed {seed}: {recovered:?} of {versions:?}"
        );
    }
}

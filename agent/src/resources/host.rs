//! Reads how much memory, disk space, inodes, PIDs and huge pages this machine has, and how much is free.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use procfs::{Current, LoadAverage, Meminfo};

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Level {
    pub available: u64,
    pub capacity: u64,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Filesystem {
    pub id: u64,
    pub bytes: Level,
    /// `None` if the file system has no fixed number, as btrfs.
    pub inodes: Option<Level>,
}

/// What the machine has in all.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Capacity {
    pub cpu_milli: i64,
    pub memory_bytes: i64,
    /// Of the data directory's file system.
    pub storage_bytes: i64,
    pub pids: i64,
    /// The preallocated bytes by page size.
    pub huge_pages: BTreeMap<i64, i64>,
}

impl Capacity {
    pub fn read(data_dir: &Path) -> Self {
        let cpus = std::thread::available_parallelism().map_or(1, |count| count.get());
        let capacity = |level: Option<Level>| {
            level.map_or(0, |level| i64::try_from(level.capacity).unwrap_or(i64::MAX))
        };
        Capacity {
            cpu_milli: cpus as i64 * 1000,
            memory_bytes: capacity(memory()),
            storage_bytes: capacity(filesystem(data_dir).map(|found| found.bytes)),
            pids: capacity(pids()),
            huge_pages: huge_pages(Path::new("/sys/kernel/mm/hugepages")),
        }
    }
}

/// The kernel's estimate of what can be allocated without swapping, which counts the page cache that it can drop.
pub fn memory() -> Option<Level> {
    let memory = Meminfo::current().ok()?;
    Some(Level {
        available: memory.mem_available?,
        capacity: memory.mem_total,
    })
}

pub fn filesystem(path: &Path) -> Option<Filesystem> {
    use std::os::unix::fs::MetadataExt;
    let stat = nix::sys::statvfs::statvfs(path).ok()?;
    Some(Filesystem {
        id: fs::metadata(path).ok()?.dev(),
        bytes: Level {
            available: stat.blocks_available().saturating_mul(stat.fragment_size()),
            capacity: stat.blocks().saturating_mul(stat.fragment_size()),
        },
        inodes: (stat.files() > 0).then(|| Level {
            available: stat.files_free(),
            capacity: stat.files(),
        }),
    })
}

/// Threads count too.
pub fn pids() -> Option<Level> {
    let limits = ["/proc/sys/kernel/pid_max", "/proc/sys/kernel/threads-max"];
    let capacity = limits
        .iter()
        .filter_map(|file| number(Path::new(file)))
        .min()?;
    let tasks = LoadAverage::current().ok()?.max;
    Some(Level {
        available: capacity.saturating_sub(tasks.into()),
        capacity,
    })
}

fn huge_pages(dir: &Path) -> BTreeMap<i64, i64> {
    let pool = |entry: fs::DirEntry| {
        let name = entry.file_name().into_string().ok()?;
        let kib: i64 = name
            .strip_prefix("hugepages-")?
            .strip_suffix("kB")?
            .parse()
            .ok()?;
        let pages = number(&entry.path().join("nr_hugepages"))?;
        Some((kib * 1024, kib * 1024 * i64::try_from(pages).ok()?))
    };
    let entries = fs::read_dir(dir).into_iter().flatten().flatten();
    entries.filter_map(pool).collect()
}

/// The content of a file that holds one number.
pub(super) fn number(file: &Path) -> Option<u64> {
    fs::read_to_string(file).ok()?.trim().parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn this_machine_has_some_of_everything() {
        let dir = tempfile::tempdir().unwrap();
        let disk = filesystem(dir.path()).unwrap().bytes;
        for level in [memory().unwrap(), pids().unwrap(), disk] {
            assert!((1..=level.capacity).contains(&level.available), "{level:?}");
        }
    }

    #[test]
    fn huge_page_pools_are_read_in_bytes() {
        let dir = tempfile::tempdir().unwrap();
        for (pool, pages) in [("hugepages-2048kB", "3\n"), ("hugepages-1048576kB", "0\n")] {
            fs::create_dir(dir.path().join(pool)).unwrap();
            fs::write(dir.path().join(pool).join("nr_hugepages"), pages).unwrap();
        }
        let expected = BTreeMap::from([(2 << 20, 6 << 20), (1 << 30, 0)]);
        assert_eq!(huge_pages(dir.path()), expected);
    }
}

//! Raises the process's limit on open files, and bounds how many RocksDB keeps open.
//!
//! A long history has thousands of files that are never merged. By default RocksDB keeps all open, and fails at the usual limit of 1,024.

use std::sync::OnceLock;

use nix::sys::resource::{Resource, getrlimit, setrlimit};

/// One database may use a quarter of the process's limit. The rest is for a snapshot that is being verified, and for connections.
const LIMIT_DIVISOR: u64 = 4;
/// The upper bound for one database. Each open file takes memory, and reopening one is cheap.
const OPEN_FILES_MAX: u64 = 4_096;

/// Raises the soft limit to the hard limit, once, and returns the resulting limit.
pub(crate) fn raise_limit() -> u64 {
    static ALLOWED: OnceLock<u64> = OnceLock::new();
    *ALLOWED.get_or_init(|| match getrlimit(Resource::RLIMIT_NOFILE) {
        Ok((soft, hard)) if soft < hard => match setrlimit(Resource::RLIMIT_NOFILE, hard, hard) {
            Ok(()) => hard,
            Err(_) => soft,
        },
        Ok((soft, _)) => soft,
        Err(_) => 1_024,
    })
}

pub(super) fn per_database_limit() -> i32 {
    i32::try_from((raise_limit() / LIMIT_DIVISOR).min(OPEN_FILES_MAX)).unwrap_or(i32::MAX)
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use crate::rocksdb::RocksDb;
    use crate::rocksdb::tests::{hashed_key, wait_for_background_work};
    use seams::{Batch, Disk, DiskOptions, Reader, Synced};

    /// The child process's limit on open files.
    const FILE_LIMIT: &str = "100";
    const FLUSHES: u32 = 150;

    fn key(number: u32) -> Vec<u8> {
        [&b"e"[..], &number.to_be_bytes()].concat()
    }

    fn value(number: u32) -> Vec<u8> {
        hashed_key(number).repeat(250)
    }

    fn open(folder: &std::path::Path) -> RocksDb {
        let options = DiskOptions::without_wal().in_order(b"e");
        RocksDb::open(folder, "state", &options).unwrap()
    }

    fn write_and_read_many_files() {
        let folder = tempfile::tempdir().unwrap();
        let disk = open(folder.path());
        for number in 0..FLUSHES {
            let mut batch = Batch::new();
            batch.put(key(number), value(number));
            batch.put(hashed_key(number), value(number));
            disk.write(batch, Synced::No).unwrap();
            disk.flush().unwrap();
        }
        wait_for_background_work(&disk);
        let files = std::fs::read_dir(folder.path().join("state"));
        let files = files.unwrap().count();
        assert!(files > FLUSHES as usize, "only {files} files were created");
        drop(disk);
        let disk = open(folder.path());
        for number in 0..FLUSHES {
            for key in [key(number), hashed_key(number)] {
                assert_eq!(disk.get(&key).unwrap().unwrap(), value(number));
            }
        }
        drop(disk);
        crate::rocksdb::verify::verify(&folder.path().join("state")).unwrap();
    }

    #[test]
    fn database_works_with_a_low_file_limit() {
        // The limit belongs to a process, so the test runs itself in a child.
        if std::env::var_os("IS_CHILD").is_some() {
            return write_and_read_many_files();
        }
        let name = module_path!().split_once("::").unwrap().1;
        let output = Command::new("sh")
            .args([
                "-c",
                r#"ulimit -n "$1" && IS_CHILD=1 exec "$2" --exact "$3""#,
            ])
            .args(["sh", FILE_LIMIT])
            .arg(std::env::current_exe().unwrap())
            .arg(format!("{name}::database_works_with_a_low_file_limit"))
            .output()
            .unwrap();
        let stdout = String::from_utf8_lossy(&output.stdout);
        assert!(
            output.status.success() && stdout.contains("1 passed"),
            "{stdout}{}",
            String::from_utf8_lossy(&output.stderr)
        );
    }
}

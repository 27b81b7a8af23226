//! The real implementations of [`seams::Directory`] and [`seams::Disk`].
//!
//! [`FileDirectory`] is a server's data directory. A database opened with a write-ahead log, which is the Raft log, is kept in segment
//! files (`wal`). Every other database, which is the state and its checkpoints, is a RocksDB (`rocksdb`).

mod data_dir;
mod filesystem;
mod rocksdb;
mod sizes;
mod wal;

pub use self::rocksdb::write_stall::write_stall_time;
pub use data_dir::ballast::release_ballast_if_full;
pub use data_dir::{FileDirectory, small_file};

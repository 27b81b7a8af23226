//! The data directory, the write-ahead log and RocksDB.

mod data_dir;
mod rocksdb;
mod wal;

pub use data_dir::FileDirectory;

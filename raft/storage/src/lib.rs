//! The data directory, the write-ahead log and RocksDB.

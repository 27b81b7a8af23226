//! The history database: its keys and records, and the reads that need nothing else.

pub(crate) mod current;
pub(crate) mod database;
pub(crate) mod key_sets;
pub(crate) mod layout;
pub(crate) mod read_batch_size;
pub(crate) mod record;
pub(crate) mod shutdown_snapshot;

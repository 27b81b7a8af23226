//! The history database: its keys and records, the published view, reads of the past, and the work in the background.

pub(crate) mod current;
pub(crate) mod database;
pub(crate) mod delta;
pub(crate) mod index;
pub(crate) mod key_sets;
pub(crate) mod layout;
pub(crate) mod pack;
pub(crate) mod past;
pub(crate) mod prune;
pub(crate) mod published;
pub(crate) mod read_batch_size;
pub(crate) mod record;
pub(crate) mod renewals;
pub(crate) mod shutdown_snapshot;
pub(crate) mod times;
pub(crate) mod unpack;

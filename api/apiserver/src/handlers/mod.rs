//! One file for each verb or subresource.

pub(crate) mod apply;
pub(crate) mod connect;
pub(crate) mod create;
pub mod delete;
pub(crate) mod delete_collection;
pub(crate) mod discovery;
pub(crate) mod log;
pub(crate) mod patch;
pub(crate) mod read;
pub(crate) mod subresources;
pub(crate) mod update;
pub(crate) mod virtual_kinds;
pub(crate) mod watch;

//! Watches: cursors over a shared cache of recent events, and over history where the cache ends.

pub(crate) mod cache;
pub(crate) mod cursor;
pub(crate) mod dispatch;

//! Backups: history as files. A segment holds consecutive events with their bodies. A base holds the objects that existed where the
//! segments begin, unless they begin at the first event. [`Loader`] rebuilds a database from them and checks every event.
//!
//! This module only makes and reads the bytes. Each file has a checksum, and its header gives its revisions and the digests before and
//! after them, so files can be ordered and checked for gaps without reading them whole.

mod append;
mod base;
mod deltas;
mod file;
mod load;
mod merge;
mod omissions;
mod segment;
mod write_segment;

pub use base::{Base, BaseHead, Continue};
pub use file::FileError;
pub use load::{LoadError, Loader};
pub use merge::Merge;
pub use omissions::Omissions;
pub use segment::{Segment, SegmentHead};

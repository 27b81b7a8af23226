//! Reads of the past, restore, and the archive.

//! Tests of api/control-plane/replica.

mod compaction;
mod disk_space;
mod forward;
mod propose;
mod retention;

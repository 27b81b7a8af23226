//! Tests of api/engine/replica.

mod compaction;
mod disk_space;
mod forward;
mod level_floor;
mod propose;
mod retention;
mod size_bound;
mod wakeups;

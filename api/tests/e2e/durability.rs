//! Operators' mistakes and common faults, on real servers that each have a machine.

mod addresses;
mod archive;
mod bucket;
mod clock_jump;
mod controllers;
mod full_follower;
mod lab;
mod object_stores;
mod oracle;
mod partial_links;
mod read_memory;
mod replaced_server;
mod rollback;
mod second_cluster;
mod size_bound;
mod slow_link;
mod third_returns;

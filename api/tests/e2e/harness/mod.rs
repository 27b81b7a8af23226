//! The launcher of the Rust tests' clusters. [`process::Process`] starts, logs and stops every server and agent, in one of three layouts:
//!
//! - [`cluster::Cluster`]: a `reckon up` on free ports. Most tests use this.
//! - [`site::Site`]: a directory and a loopback address for each machine, for tests of installation.
//! - [`hosts::Hosts`]: a network namespace for each machine, for tests of what crosses a network.

pub mod answers;
pub mod api;
pub mod cluster;
pub mod disks;
pub mod faketime;
pub mod hosts;
pub mod image;
pub mod kubectl;
pub mod members;
pub mod networked;
pub mod process;
pub mod site;
pub mod terminal;
pub mod unwell;
pub mod wait;
pub mod writes;

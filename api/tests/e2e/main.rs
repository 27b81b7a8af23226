//! What a user does: real processes, real kubectl, real containerd, and SIGKILL. `cluster` starts and stops a `reckon up`.
//!
//! Clusters run one at a time, for several tests measure how long something took. They take sudo where the caller is not root.

#![allow(clippy::unwrap_used, reason = "all of this crate is a test")]

mod agent_alone;
mod agent_memory;
mod api;
mod api_endpoints;
mod atomic_apply;
mod audit;
mod backup;
mod bad_input;
mod clients;
mod cloud_provider;
mod cluster;
mod controllers;
mod custom_resources;
mod damaged;
mod disaster;
mod disk_full;
mod disk_stalled;
mod disks;
mod fenced;
mod five_hosts;
mod fork;
mod from_backup;
mod hosts;
mod image;
mod install;
mod kill_loop;
mod kubeconfigs;
mod kubectl_input;
mod kubectl_verbs;
mod lagging;
mod limits;
mod logs;
mod machine;
mod members;
mod networked;
mod no_majority;
mod node_lease;
mod node_lost;
mod past;
mod pod_network;
mod pods;
mod process;
mod recovery;
mod released_upgrade;
mod replay;
mod restore;
mod retention;
mod rollout;
mod servers_killed;
mod simulate;
mod streams;
mod synced;
mod tour;
mod typed_input;
mod unwell;
mod up_command;
mod upgrade;
mod volumes;
mod wait;
mod why;
mod workloads;
mod writes;

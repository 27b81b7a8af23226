//! Installation: servers and agents that are started one command each, on loopback addresses that stand for machines.

mod agents;
mod certificates;
mod keys;
mod packages;
mod servers;

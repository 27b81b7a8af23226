//! The object ClusterSettings on real servers: joins, edits, recoveries and an upgrade keep the cluster's settings in force.

mod address;
mod effects;
mod every_setting;
mod join;
mod missing_file;
mod recovery;
mod released;
mod restart;
mod servers;
mod services;
mod values;

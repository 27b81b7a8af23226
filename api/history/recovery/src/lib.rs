//! Makes a cluster from a backup (`new_cluster`), and works on the data directory of a stopped server (`offline`).

mod local_proposal;
pub mod new_cluster;
pub mod offline;
#[cfg(test)]
mod test_entry;

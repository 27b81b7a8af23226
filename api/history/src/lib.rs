//! Reads of the past and restore (`timetravel`), backups (`archive`), and work on the directory of a stopped server (`offline`).

pub mod archive;
pub mod offline;
#[cfg(test)]
mod test_entry;
pub mod timetravel;

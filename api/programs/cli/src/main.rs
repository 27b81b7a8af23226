//! The `reckon` binary: parses the command line and runs the command's module under `cli/`.
//!
//! `reckon up` starts this same binary again, as `reckon server` and `reckon agent`.

mod address;
mod backup_keys;
mod cli;
mod files;
mod installation;
mod logging;
mod malloc;
mod owner;
mod pki;
mod recovery_key;
mod secret_keys;
mod up;

use std::process::ExitCode;

use types::build::{self, Build};

fn main() -> ExitCode {
    malloc::limit_arenas();
    let unknown = Build::WITHOUT_COMMIT;
    build::set(Build {
        commit: option_env!("RECKON_COMMIT").unwrap_or(unknown.commit),
        date: option_env!("RECKON_COMMIT_DATE").unwrap_or(unknown.date),
        is_modified: option_env!("RECKON_MODIFIED").is_some(),
        ..unknown
    });
    // One crypto provider for all of TLS; a second call would fail, and there is none.
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    match cli::parse().and_then(cli::run) {
        Ok(code) => code,
        Err(error) => {
            logging::print_fatal(&error);
            drop(std::io::Write::flush(&mut std::io::stdout()));
            // After a failure, a thread may still be closing RocksDB. A normal exit would destroy RocksDB's globals under it, which aborts.
            signal_hook::low_level::exit(1)
        }
    }
}

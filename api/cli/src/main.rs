//! The `reckon` binary: parses the command line and runs the command's module under `cli/`.
//!
//! `reckon up` starts this same binary again, as `reckon server` and `reckon agent`.

mod address;
mod cli;
mod files;
mod owner;
mod pki;
mod secret_keys;
mod up;

use std::process::ExitCode;

fn main() -> ExitCode {
    // One crypto provider for all of TLS; a second call would fail, and there is none.
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
    match cli::parse().and_then(cli::run) {
        Ok(code) => code,
        Err(error) => {
            client::output::eprint_line(&client::output::escape_lines(&format!(
                "error: {error:#}"
            )));
            ExitCode::FAILURE
        }
    }
}

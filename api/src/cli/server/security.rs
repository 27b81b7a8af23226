//! The flags for authentication, authorization, encryption and audit.

use server::config::SecurityConfig;

#[derive(clap::Args)]
pub struct SecurityArgs {}

impl SecurityArgs {
    pub fn config(&self) -> SecurityConfig {
        SecurityConfig::default()
    }

    /// As flags again, for the servers of `reckon up`.
    pub fn flags(&self) -> Vec<(&'static str, Option<String>)> {
        Vec::new()
    }
}

//! The flags for authentication, authorization, encryption and audit.

mod authorization;

use server::config::SecurityConfig;

#[derive(clap::Args)]
pub struct SecurityArgs {
    #[command(flatten)]
    authorization: authorization::AuthorizationArgs,
}

impl SecurityArgs {
    pub fn config(&self) -> SecurityConfig {
        SecurityConfig {
            authorization: self.authorization.config(),
            ..SecurityConfig::default()
        }
    }

    /// As flags again, for the servers of `reckon up`.
    pub fn flags(&self) -> Vec<(&'static str, Option<String>)> {
        self.authorization.flags()
    }
}

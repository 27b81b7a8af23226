//! The settings with which the web console signs users in.

use apiserver::console::Pages;
use settings::Settings;
use settings::table::{CONSOLE_CLIENT_ID, CONSOLE_ISSUER, CONSOLE_SCOPES, CONSOLE_SECRET_FILE};
use std::path::PathBuf;
use std::sync::Arc;
use url::Url;

/// Makes the console's pages. The binary provides it.
pub type Console = fn(Option<&SignInConfig>) -> Arc<dyn Pages>;

/// The console's registration at one of the issuers of the AuthenticationConfiguration.
#[derive(Clone, Debug)]
pub struct SignInConfig {
    pub issuer: Url,
    pub client_id: String,
    /// None for a public client.
    pub client_secret_file: Option<PathBuf>,
    pub scopes: Option<String>,
}

impl SignInConfig {
    pub(crate) fn of(settings: &Settings) -> Option<Self> {
        Some(Self {
            issuer: settings.text(&CONSOLE_ISSUER)?.parse().ok()?,
            client_id: settings.text(&CONSOLE_CLIENT_ID)?,
            client_secret_file: settings.path(&CONSOLE_SECRET_FILE),
            scopes: settings.text(&CONSOLE_SCOPES),
        })
    }
}

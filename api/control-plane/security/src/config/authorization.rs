//! Which authorizers a server asks.

use std::path::PathBuf;
use std::time::Duration;

/// The default is the Node authorizer, then RBAC.
#[derive(Clone, Debug, Default)]
pub struct AuthorizationConfig {
    /// An AuthorizationConfiguration. It excludes the other fields.
    pub file: Option<PathBuf>,
    /// Types of authorizers, in order. If empty: `Node`, `RBAC`, and `Webhook` if there is one.
    pub modes: Vec<String>,
    /// The kubeconfig of the webhook.
    pub webhook_file: Option<PathBuf>,
    pub webhook_version: Option<String>,
    pub authorized_ttl: Option<Duration>,
    pub unauthorized_ttl: Option<Duration>,
}

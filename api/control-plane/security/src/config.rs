//! A server's settings for authentication, authorization, encryption and audit.

pub mod audit;
mod authentication;
mod authorization;
mod encryption;
mod signing;

pub use apiserver::service_accounts::TokenSettings;
pub use authentication::{
    AuthenticationConfig, FrontProxyConfig, SignInConfig, TokenWebhookConfig,
};
pub use authorization::AuthorizationConfig;
pub use encryption::EncryptionConfig;
pub use signing::SigningConfig;

#[derive(Clone, Debug, Default)]
pub struct SecurityConfig {
    /// An AdmissionConfiguration.
    pub admission_control_file: Option<std::path::PathBuf>,
    pub audit: audit::AuditConfig,
    pub signing: SigningConfig,
    /// Verifies kubelets. None: the cluster's CA.
    pub kubelet_ca: Option<std::path::PathBuf>,
    /// The certificate and the key that kubelets are shown. None: the server's own.
    pub kubelet_client: Option<(std::path::PathBuf, std::path::PathBuf)>,
    pub authentication: AuthenticationConfig,
    pub authorization: AuthorizationConfig,
    /// The web console, with the way in which it signs users in. None serves no console.
    pub console: Option<std::sync::Arc<dyn apiserver::console::Pages>>,
    pub sign_in: Option<SignInConfig>,
    pub service_accounts: TokenSettings,
    pub encryption: EncryptionConfig,
}

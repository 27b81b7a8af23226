//! A server's settings for authentication, authorization, encryption and audit.

#[derive(Clone, Debug, Default)]
pub struct SecurityConfig {
    /// An AdmissionConfiguration.
    pub admission_control_file: Option<std::path::PathBuf>,
    pub audit: super::audit::AuditConfig,
    pub signing: super::SigningConfig,
    pub authentication: super::AuthenticationConfig,
    pub authorization: super::AuthorizationConfig,
    /// The web console, with the way in which it signs users in. None serves no console.
    pub console: Option<std::sync::Arc<dyn crate::console::Pages>>,
    pub service_accounts: super::TokenSettings,
    pub encryption: super::EncryptionConfig,
}

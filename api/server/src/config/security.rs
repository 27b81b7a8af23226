//! A server's settings for authentication, authorization, encryption and audit.

#[derive(Clone, Debug, Default)]
pub struct SecurityConfig {
    /// An AdmissionConfiguration.
    pub admission_control_file: Option<std::path::PathBuf>,
    pub audit: super::audit::AuditConfig,
    pub signing: super::SigningConfig,
    pub authentication: super::AuthenticationConfig,
    pub authorization: super::AuthorizationConfig,
    pub service_accounts: super::TokenSettings,
    pub encryption: super::EncryptionConfig,
}

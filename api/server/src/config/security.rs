//! A server's settings for authentication, authorization, encryption and audit.

#[derive(Clone, Debug, Default)]
pub struct SecurityConfig {
    pub signing: super::SigningConfig,
    pub authentication: super::AuthenticationConfig,
    pub authorization: super::AuthorizationConfig,
}

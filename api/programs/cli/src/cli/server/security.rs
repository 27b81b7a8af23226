//! The flags for authentication, authorization, encryption and audit.

mod admission;
mod audit;
mod authentication;
mod authorization;
pub mod console;
mod kubelets;
mod service_accounts;
mod signing;

use security::config::SecurityConfig;

#[derive(clap::Args)]
pub struct SecurityArgs {
    #[command(flatten)]
    admission: admission::AdmissionArgs,
    #[command(flatten)]
    audit: audit::AuditArgs,
    #[command(flatten)]
    authentication: authentication::AuthenticationArgs,
    #[command(flatten)]
    authorization: authorization::AuthorizationArgs,
    #[command(flatten)]
    console: console::ConsoleArgs,
    #[command(flatten)]
    service_accounts: service_accounts::ServiceAccountArgs,
    #[command(flatten)]
    signing: signing::SigningArgs,
    #[command(flatten)]
    kubelets: kubelets::KubeletArgs,
    #[command(flatten)]
    pub encryption: crate::secret_keys::KeyArgs,
}

impl SecurityArgs {
    pub fn config(&self) -> SecurityConfig {
        SecurityConfig {
            admission_control_file: self.admission.admission_control_config_file.clone(),
            // It depends on where the certificates are, which `setup` finds out.
            encryption: Default::default(),
            audit: self.audit.config(),
            authentication: self.authentication.config(),
            authorization: self.authorization.config(),
            console: Some(self.console.pages()),
            sign_in: self.console.sign_in(),
            signing: self.signing.config(),
            kubelet_ca: self.kubelets.kubelet_certificate_authority.clone(),
            kubelet_client: self.kubelets.client(),
            service_accounts: self.service_accounts.config(),
        }
    }

    /// As flags again, for the servers of `reckon up`.
    pub fn flags(&self) -> Vec<(&'static str, Option<String>)> {
        [
            self.authentication.flags(),
            self.admission.flags(),
            self.authorization.flags(),
            self.console.flags(),
            self.service_accounts.flags(),
            self.signing.flags(),
            self.kubelets.flags(),
            self.audit.flags(),
            self.encryption.flags(),
        ]
        .concat()
    }
}

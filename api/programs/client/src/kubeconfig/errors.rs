//! Rewords kube-rs' errors. Its own quote their input, which may be a private key, a token or a password, so none is kept as a source.

use anyhow::{Error, anyhow};
use kube::client::{AuthError, RustlsTlsError};
use kube::config::{KubeconfigError, LoadDataError};

pub fn of_kubeconfig(error: KubeconfigError) -> Error {
    match error {
        KubeconfigError::LoadClusterOfContext(name) => {
            anyhow!("the kubeconfig has no cluster '{name}'")
        }
        KubeconfigError::MissingClusterUrl => {
            anyhow!("the cluster in the kubeconfig has no server")
        }
        KubeconfigError::ParseClusterUrl(error) => {
            anyhow!("invalid server URL in the kubeconfig: {error}")
        }
        KubeconfigError::ParseProxyUrl(error) => {
            anyhow!("invalid proxy-url in the kubeconfig, or invalid $HTTPS_PROXY: {error}")
        }
        KubeconfigError::LoadCertificateAuthority(error) => of_data("certificate-authority", error),
        KubeconfigError::LoadClientCertificate(error) => of_data("client-certificate", error),
        KubeconfigError::LoadClientKey(error) => of_data("client-key", error),
        KubeconfigError::ParseCertificates(_) => {
            anyhow!("the certificate-authority in the kubeconfig is not valid PEM")
        }
        other => anyhow!("{other}"),
    }
}

fn of_data(field: &str, error: LoadDataError) -> Error {
    match error {
        LoadDataError::DecodeBase64(_) => {
            anyhow!("{field}-data in the kubeconfig is not valid base64")
        }
        // The path is not shown, because a common mistake is to put the key itself there.
        LoadDataError::ReadFile(error, _) if field == "client-key" => {
            anyhow!("failed to read the file that client-key in the kubeconfig names: {error}")
        }
        LoadDataError::ReadFile(error, path) => anyhow!(
            "failed to read {}, which the kubeconfig refers to: {error}",
            path.display()
        ),
        LoadDataError::NoBase64DataOrFile => anyhow!(
            "the user in the kubeconfig must have both a client certificate and a client key, or neither"
        ),
    }
}

/// An error in setting up TLS or the credentials.
pub fn of_client(error: kube::Error) -> Error {
    match error {
        kube::Error::InferKubeconfig(error) => of_kubeconfig(error),
        kube::Error::Auth(error) => of_credentials(&error),
        kube::Error::RustlsTls(RustlsTlsError::InvalidIdentityPem(_)) => {
            anyhow!("the client certificate or key is not valid PEM")
        }
        kube::Error::RustlsTls(RustlsTlsError::AddRootCertificate(error)) => {
            anyhow!("failed to load the certificate authority: {error}")
        }
        kube::Error::RustlsTls(error) => anyhow!("invalid client certificate or key: {error}"),
        kube::Error::HttpError(_) => anyhow!(
            "'as', 'as-uid', 'as-groups' or 'as-user-extra' in the kubeconfig contains characters that are invalid in an HTTP header"
        ),
        other => anyhow!("{other}"),
    }
}

pub fn of_credentials(error: &AuthError) -> Error {
    match error {
        AuthError::AuthExecStart(error) => {
            anyhow!("failed to start the kubeconfig's credential plugin: {error}")
        }
        AuthError::AuthExecRun { cmd, out } => {
            let stderr = String::from_utf8_lossy(&out.stderr);
            let message = format!(
                "the credential plugin {cmd} failed ({})\n{stderr}",
                out.status
            );
            anyhow!("{}", message.trim_end())
        }
        AuthError::AuthExecParse(_) | AuthError::ExecPluginFailed => {
            anyhow!("the credential plugin did not print an ExecCredential with a status")
        }
        other => anyhow!("failed to get the kubeconfig user's credentials: {other}"),
    }
}

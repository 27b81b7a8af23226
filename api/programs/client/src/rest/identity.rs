//! Who is asking: a kubeconfig user's client certificate, its bearer token, and the identity that it impersonates.
//!
//! kube-rs runs credential plugins, and runs them again before their token expires.

use std::future::ready;

use anyhow::{Context, Result, anyhow, bail};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::{HeaderMap, HeaderValue, Request, Response};
use http_body_util::Empty;
use kube::Config;
use kube::client::{AuthError, ConfigExt};
use tower::util::BoxCloneSyncService;
use tower::{BoxError, Layer, ServiceExt, service_fn};

use crate::kubeconfig::{User, errors};

type Blank = Request<Empty<bytes::Bytes>>;
/// kube-rs' layers around a service that answers with the headers that they added.
type HeaderSource = BoxCloneSyncService<Blank, Response<HeaderMap>, BoxError>;

/// Shared by all servers of a client, so that a plugin is not run for each.
#[derive(Clone)]
pub struct Identity {
    pub tls: rustls::ClientConfig,
    headers: HeaderSource,
}

impl Identity {
    pub fn new(config: &Config) -> Result<Self> {
        let mut config = config.clone();
        match (&config.root_cert, config.accept_invalid_certs) {
            (Some(_), true) => bail!(
                "the cluster in the kubeconfig sets both certificate-authority and insecure-skip-tls-verify; remove one"
            ),
            (Some(roots), false) if roots.is_empty() => {
                bail!("the certificate-authority in the kubeconfig contains no PEM certificate")
            }
            // The machine may have no certificate authorities of its own, and none is needed.
            (None, true) => config.root_cert = Some(Vec::new()),
            (_, false) => {}
        }
        prepare(&mut config.auth_info)?;
        let echo = service_fn(|request: Blank| {
            let headers = request.into_parts().0.headers;
            ready(Ok::<_, BoxError>(Response::new(headers)))
        });
        let impersonation = config.extra_headers_layer().map_err(errors::of_client)?;
        let mut headers = HeaderSource::new(impersonation.layer(echo));
        if let Some(authorization) = config.auth_layer().map_err(errors::of_client)? {
            headers = HeaderSource::new(authorization.layer(headers));
            // It gave a token, so it need not run again to be asked for a certificate.
            (config.auth_info.exec, config.auth_info.auth_provider) = (None, None);
        }
        let tls = config.rustls_client_config().map_err(errors::of_client)?;
        if config.auth_info.exec.is_some() && !tls.client_auth_cert_resolver.has_certs() {
            bail!("the credential plugin gave neither a token nor a client certificate and key");
        }
        Ok(Self { tls, headers })
    }

    /// The headers for the next request.
    pub async fn headers(&self) -> Result<HeaderMap> {
        match self.headers.clone().oneshot(Blank::default()).await {
            Ok(response) => Ok(response.into_body()),
            Err(error) => Err(match error.downcast_ref::<AuthError>() {
                Some(error) => errors::of_credentials(error),
                None => anyhow!("failed to renew the credentials: {error}"),
            }),
        }
    }
}

/// Applies kubectl's rules where kube-rs has others.
fn prepare(user: &mut User) -> Result<()> {
    if user.client_certificate.is_some() || user.client_certificate_data.is_some() {
        user.exec = None;
    }
    // kube-rs reads the file again when a pod's token rotates, but would send its last newline.
    if let Some(path) = user.token_file.take().filter(|_| user.token.is_none()) {
        let content = read(&path)?;
        let token = String::from_utf8_lossy(&content).trim().to_owned();
        if is_stored_as(&path, token.as_bytes()) && HeaderValue::from_str(&token).is_ok() {
            user.token_file = Some(path);
        } else {
            user.token = Some(token.into());
        }
    }
    if user.client_key_data.is_none() {
        user.client_key_data = converted(user.client_key.as_deref()).map(Into::into);
    }
    if user.client_certificate_data.is_none() {
        user.client_certificate_data = converted(user.client_certificate.as_deref());
    }

    // kube-rs would panic.
    let fields = serde_json::to_value(&*user)?;
    if HeaderValue::from_str(fields["token"].as_str().unwrap_or_default()).is_err() {
        bail!("the token in the kubeconfig contains characters that are invalid in an HTTP header");
    }
    Ok(())
}

fn read(path: &str) -> Result<Vec<u8>> {
    text_file::read(path)
        .with_context(|| format!("failed to read {path}, which the kubeconfig refers to"))
}

fn is_stored_as(path: &str, content: &[u8]) -> bool {
    std::fs::read(path).is_ok_and(|stored| stored == content)
}

/// In base64, the content of a file that kube-rs would misread because of its encoding. kube-rs reports one that is unreadable.
fn converted(path: Option<&str>) -> Option<String> {
    let content = text_file::read(path?).ok()?;
    (!is_stored_as(path?, &content)).then(|| STANDARD.encode(content))
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn lines(user: &str) -> Result<Vec<String>> {
        let mut config = Config::new("https://server:6443".parse()?);
        config.accept_invalid_certs = true;
        config.auth_info = encoding::yaml::file::read(user.as_bytes())?;
        let headers = Identity::new(&config)?.headers().await?;
        let lines = headers.iter();
        let lines = lines.map(|(name, value)| format!("{name}: {}", value.to_str().unwrap()));
        Ok(lines.collect())
    }

    #[tokio::test]
    async fn a_kubeconfig_user_becomes_headers() {
        assert_eq!(lines("{as-groups: null}").await.unwrap(), [""; 0]);
        let user =
            "{token: abc, as: bob, as-uid: u1, as-groups: [a, b], as-user-extra: {x.io/s: [v]}}";
        assert_eq!(
            lines(user).await.unwrap(),
            [
                "authorization: Bearer abc",
                "impersonate-user: bob",
                "impersonate-uid: u1",
                "impersonate-group: a",
                "impersonate-group: b",
                "impersonate-extra-x.io%2fs: v",
            ]
        );
        for (user, message) in [
            (r#"{as: "a\nb"}"#, "'as', 'as-uid'"),
            (r#"{token: "a\nb"}"#, "the token in the kubeconfig"),
        ] {
            let error = lines(user).await.unwrap_err().to_string();
            assert!(error.starts_with(message), "{error}");
        }
    }

    #[tokio::test]
    async fn a_token_file_is_trimmed() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "abc\n").unwrap();
        let user = format!("tokenFile: {}", file.path().display());
        assert_eq!(lines(&user).await.unwrap(), ["authorization: Bearer abc"]);
    }

    #[tokio::test]
    async fn a_plugin_runs_again_only_when_its_token_has_expired() {
        for (expires, expected) in [("2100", "Bearer run1"), ("2000", "Bearer run2")] {
            let runs = tempfile::NamedTempFile::new().unwrap();
            let script = format!(
                r#"echo >>$0; echo "{{status: {{token: run$(wc -l <$0), expirationTimestamp: '{expires}-01-01T00:00:00Z'}}}}""#
            );
            let user =
                serde_json::json!({"exec": {"command": "sh", "args": ["-c", script, runs.path()]}});
            let lines = lines(&user.to_string()).await.unwrap();
            assert_eq!(lines, [format!("authorization: {expected}")]);
        }
    }
}

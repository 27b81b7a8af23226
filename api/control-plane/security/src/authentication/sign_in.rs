//! The server's half of the console's sign-in: it redeems an authorization code (RFC 6749, section 4.1.3, with RFC 7636).
//!
//! The page therefore never calls the identity provider, and never has the client secret.

use super::id_token::IdToken;
use super::oidc::Oidc;
use crate::config::SignInConfig;
use crate::remote::{Remote, RemoteError};
use apiserver::filters::bearer::TokenAuthenticator;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use http::{HeaderMap, HeaderValue, StatusCode, header};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Semaphore;
use types::json::{items, text};
use url::Url;
use url::form_urlencoded::{Serializer, byte_serialize};

/// Calls of the token endpoint at a time. Anyone can cause one.
const MAX_CALLS: usize = 8;
const TIMEOUT: Duration = Duration::from_secs(10);
const MAX_ANSWER_BYTES: usize = 256 << 10;
/// The client secret is lent only to the console's own sign-in. The host may be any of the servers' names.
const CALLBACK_PATH: &str = "/console/callback";
/// Those of RFC 6749, section 5.2. The rest of an error may quote the client's credential.
const ERROR_CODES: [&str; 6] = [
    "invalid_request",
    "invalid_client",
    "invalid_grant",
    "unauthorized_client",
    "unsupported_grant_type",
    "invalid_scope",
];

#[derive(Debug, thiserror::Error)]
pub enum SignInError {
    #[error("--console-oidc-issuer {0} is not among the issuers of --authentication-config")]
    UnknownIssuer(String),
    #[error("failed to read --console-oidc-client-secret-file {}: {source}", path.display())]
    SecretFile {
        path: PathBuf,
        source: std::io::Error,
    },
    #[error("--console-oidc-client-secret-file {} is empty", .0.display())]
    EmptySecret(PathBuf),
    #[error("redirectUri must be this console's URL with the path {CALLBACK_PATH}")]
    ForeignCallback,
    #[error("nonce must not be empty")]
    EmptyNonce,
    #[error("too many sign-ins are under way; try again")]
    Busy,
    #[error("the identity provider cannot be used: {0}")]
    Provider(String),
    #[error("the identity provider refused the code: {0}")]
    CodeRefused(String),
    #[error("the identity provider's token is not accepted: {0}")]
    TokenRefused(String),
}

impl SignInError {
    pub fn status(&self) -> StatusCode {
        match self {
            Self::UnknownIssuer(_) | Self::SecretFile { .. } | Self::EmptySecret(_) => {
                StatusCode::INTERNAL_SERVER_ERROR
            }
            Self::Busy => StatusCode::TOO_MANY_REQUESTS,
            Self::Provider(_) => StatusCode::BAD_GATEWAY,
            Self::ForeignCallback
            | Self::EmptyNonce
            | Self::CodeRefused(_)
            | Self::TokenRefused(_) => StatusCode::BAD_REQUEST,
        }
    }
}

/// The part of the discovery document that the page needs.
#[derive(Serialize)]
pub struct Endpoints {
    issuer: Value,
    authorization_endpoint: Value,
    authorization_response_iss_parameter_supported: bool,
    scopes_supported: Vec<Value>,
}

/// What the page has once the provider has sent the user back.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Grant {
    code: String,
    verifier: String,
    nonce: String,
    redirect_uri: String,
}

impl Grant {
    fn check(&self) -> Result<(), SignInError> {
        let is_callback = |url: Url| {
            matches!(url.scheme(), "https" | "http")
                && url.path() == CALLBACK_PATH
                && url.query().or(url.fragment()).is_none()
        };
        if !Url::parse(&self.redirect_uri).is_ok_and(is_callback) {
            return Err(SignInError::ForeignCallback);
        }
        if self.nonce.is_empty() {
            return Err(SignInError::EmptyNonce);
        }
        Ok(())
    }
}

pub struct SignIn {
    config: SignInConfig,
    issuers: Arc<Oidc>,
    calls: Semaphore,
}

impl SignIn {
    pub(super) fn new(config: SignInConfig, issuers: Arc<Oidc>) -> Result<Self, SignInError> {
        if let Some(path) = &config.client_secret_file {
            read_secret(path)?;
        }
        Ok(Self {
            config,
            issuers,
            calls: Semaphore::new(MAX_CALLS),
        })
    }

    pub async fn endpoints(&self) -> Result<Endpoints, SignInError> {
        let discovery = self.keys()?.discovery().await;
        let discovery = discovery.map_err(SignInError::Provider)?;
        let names_itself = discovery["authorization_response_iss_parameter_supported"] == true;
        Ok(Endpoints {
            issuer: discovery["issuer"].clone(),
            authorization_endpoint: discovery["authorization_endpoint"].clone(),
            authorization_response_iss_parameter_supported: names_itself,
            scopes_supported: items(&discovery["scopes_supported"]).to_vec(),
        })
    }

    /// The ID token, if the API accepts it. The provider's other tokens are discarded.
    pub async fn redeem(&self, grant: &Grant) -> Result<String, SignInError> {
        grant.check()?;
        let _call = self.calls.try_acquire().map_err(|_| SignInError::Busy)?;
        let keys = self.keys()?;
        let discovery = keys.discovery().await.map_err(SignInError::Provider)?;
        let url = text(&discovery["token_endpoint"]);
        let endpoint = Remote::from_url(url, keys.certificate_authority());
        let endpoint = endpoint.map_err(SignInError::Provider)?;
        // It is read each time, so that it can be replaced without a restart.
        let secret = self.config.client_secret_file.as_deref().map(read_secret);
        let secret = secret.transpose()?;
        let request =
            TokenRequest::new(&self.config.client_id, secret.as_deref(), &discovery, grant);
        let body = request.form.into();
        let answer = endpoint.post_with_headers(request.headers, body, TIMEOUT, MAX_ANSWER_BYTES);
        let answer = answer.await.map_err(|error| refusal(&error))?;
        let answer: Value = serde_json::from_slice(&answer).unwrap_or_default();
        let token = text(&answer["id_token"]);
        self.check(token, &grant.nonce).await?;
        Ok(token.to_owned())
    }

    /// The API would answer a bare 401, which does not tell the user what is wrong with the mapping.
    async fn check(&self, token: &str, nonce: &str) -> Result<(), SignInError> {
        let refused = |why: &str| Err(SignInError::TokenRefused(why.to_owned()));
        match IdToken::parse(token) {
            None => return refused("the answer has no ID token"),
            Some(parsed) if parsed.nonce() != nonce => return refused("it has another nonce"),
            Some(parsed) if !parsed.is_for(std::slice::from_ref(&self.config.client_id)) => {
                return refused("it was issued for another client than the console");
            }
            Some(_) => {}
        }
        match self.issuers.authenticate(token, &[]).await {
            Ok(Some(_)) => Ok(()),
            Ok(None) => refused("it names another issuer"),
            Err(error) => refused(&error.message),
        }
    }

    fn keys(&self) -> Result<Arc<super::key_set::KeySet>, SignInError> {
        let issuer = self.config.issuer.as_str();
        let keys = self.issuers.keys_of(issuer);
        keys.ok_or_else(|| SignInError::UnknownIssuer(issuer.to_owned()))
    }
}

/// Of the provider's answer, only its status and its error's code are passed on.
fn refusal(error: &RemoteError) -> SignInError {
    let Some(status) = error.status else {
        return SignInError::Provider(error.message.clone());
    };

    let answer: Value = serde_json::from_slice(&error.body).unwrap_or_default();
    let message = match ERROR_CODES.iter().find(|code| answer["error"] == **code) {
        Some(code) => format!("it answered {status} with {code}"),
        None => format!("it answered {status}"),
    };
    if error.is_transient() {
        return SignInError::Provider(message);
    }
    SignInError::CodeRefused(message)
}

fn read_secret(path: &Path) -> Result<String, SignInError> {
    let content = text_file::read_to_string(path).map_err(|source| SignInError::SecretFile {
        path: path.to_owned(),
        source,
    })?;
    match content.trim() {
        "" => Err(SignInError::EmptySecret(path.to_owned())),
        secret => Ok(secret.to_owned()),
    }
}

struct TokenRequest {
    headers: HeaderMap,
    form: String,
}

impl TokenRequest {
    fn new(client_id: &str, secret: Option<&str>, discovery: &Value, grant: &Grant) -> Self {
        let mut form = Serializer::new(String::new());
        form.append_pair("grant_type", "authorization_code");
        form.append_pair("code", &grant.code);
        form.append_pair("code_verifier", &grant.verifier);
        form.append_pair("redirect_uri", &grant.redirect_uri);
        let methods = items(&discovery["token_endpoint_auth_methods_supported"]);
        let takes_basic = methods.is_empty() || methods.contains(&"client_secret_basic".into());
        let credential = match secret {
            Some(secret) if takes_basic => {
                let encoded =
                    [client_id, secret].map(|it| String::from_iter(byte_serialize(it.as_bytes())));
                let value = format!("Basic {}", STANDARD.encode(encoded.join(":")));
                Some((header::AUTHORIZATION, value))
            }
            Some(secret) => {
                form.append_pair("client_id", client_id);
                form.append_pair("client_secret", secret);
                None
            }
            // Entra redeems the code of a single-page application only with this header, and any other only without it.
            None => {
                form.append_pair("client_id", client_id);
                let page = Url::parse(&grant.redirect_uri).ok();
                page.map(|page| (header::ORIGIN, page.origin().ascii_serialization()))
            }
        };
        let mut headers = HeaderMap::new();
        let form_type = HeaderValue::from_static("application/x-www-form-urlencoded");
        headers.insert(header::CONTENT_TYPE, form_type);
        if let Some((name, value)) = credential
            && let Ok(value) = HeaderValue::try_from(value)
        {
            headers.insert(name, value);
        }
        Self {
            headers,
            form: form.finish(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn a_grant_needs_the_callback_of_the_console_and_a_nonce() {
        for (redirect_uri, nonce, is_accepted) in [
            ("https://s:6443/console/callback", "n", true),
            ("https://s:6443/console/callback", "", false),
            ("https://s:6443/other/callback", "n", false),
            ("https://s:6443/console/callback?to=x", "n", false),
            ("app:/console/callback", "n", false),
            ("", "n", false),
        ] {
            let grant = Grant {
                code: "c".into(),
                verifier: "v".into(),
                nonce: nonce.into(),
                redirect_uri: redirect_uri.into(),
            };
            assert_eq!(grant.check().is_ok(), is_accepted, "{redirect_uri} {nonce}");
        }
    }

    #[test]
    fn only_the_code_of_an_error_is_passed_on() {
        for (status, body, expected) in [
            (
                400,
                r#"{"error": "invalid_client", "error_description": "Basic aWQ6c2VjcmV0"}"#,
                "refused the code: it answered 400 with invalid_client",
            ),
            (400, r#"{"error": "secret"}"#, "it answered 400"),
            (503, "secret", "cannot be used: it answered 503"),
        ] {
            let error = RemoteError {
                status: Some(status),
                location: None,
                message: body.to_owned(),
                body: body.into(),
            };
            let message = refusal(&error).to_string();
            assert!(message.ends_with(expected), "{message}");
        }
    }

    #[test]
    #[rustfmt::skip]
    fn each_kind_of_client_authenticates_in_its_own_way() {
        let grant = Grant {
            code: "4/a".into(),
            verifier: "v".into(),
            nonce: "n".into(),
            redirect_uri: "https://s:6443/cb".into(),
        };
        let start = "grant_type=authorization_code&code=4%2Fa&code_verifier=v&redirect_uri=https%3A%2F%2Fs%3A6443%2Fcb";
        let basic = format!("Basic {}", STANDARD.encode("id:a%3Ab"));
        for (secret, methods, form_end, authorization, origin) in [
            (None, json!(["client_secret_basic"]), "&client_id=id", None, Some("https://s:6443")),
            (Some("a:b"), json!(null), "", Some(&*basic), None),
            (Some("a:b"), json!(["client_secret_post", "client_secret_basic"]), "", Some(&*basic), None),
            (Some("a:b"), json!(["client_secret_post"]), "&client_id=id&client_secret=a%3Ab", None, None),
        ] {
            let discovery = json!({"token_endpoint_auth_methods_supported": methods});
            let request = TokenRequest::new("id", secret, &discovery, &grant);
            let header = |name| request.headers.get(name).map(|it: &HeaderValue| it.to_str().unwrap());
            assert_eq!(request.form, format!("{start}{form_end}"));
            assert_eq!(header(header::AUTHORIZATION), authorization);
            assert_eq!(header(header::ORIGIN), origin);
        }
    }
}

//! The flags for service account tokens.

use clap::builder::NonEmptyStringValueParser;
use security::config::TokenSettings;

use client::input::duration;

#[derive(clap::Args)]
pub struct ServiceAccountArgs {
    /// The issuer of service account tokens. If repeated, the first signs and all are accepted. OpenID discovery needs an https URL
    #[arg(long, value_name = "ISSUER", default_value = TokenSettings::ISSUER, value_parser = issuer)]
    service_account_issuer: Vec<String>,
    /// The audiences of the tokens that the API accepts, separated by commas [default: the issuers]
    #[arg(long, value_name = "AUDIENCES", value_delimiter = ',', value_parser = NonEmptyStringValueParser::new())]
    api_audiences: Vec<String>,
    /// The URL of the public keys in the OpenID discovery document [default: /openid/v1/jwks below the issuer]
    #[arg(long, value_name = "URL", value_parser = https_url)]
    service_account_jwks_uri: Option<String>,
    /// Shorten the lifetime of requested tokens to this; at least 1h [default: no limit]
    #[arg(long, value_name = "DURATION", value_parser = max_expiration)]
    service_account_max_token_expiration: Option<u64>,
}

impl ServiceAccountArgs {
    pub fn config(&self) -> TokenSettings {
        TokenSettings {
            issuers: self.service_account_issuer.clone(),
            api_audiences: self.api_audiences.clone(),
            jwks_uri: self.service_account_jwks_uri.clone(),
            max_expiration_s: self.service_account_max_token_expiration,
        }
    }

    pub fn flags(&self) -> Vec<(&'static str, Option<String>)> {
        let flags = self.config().flags().into_iter();
        flags.map(|(flag, value)| (flag, Some(value))).collect()
    }
}

fn issuer(text: &str) -> Result<String, String> {
    if text.is_empty() || text == "kubernetes/serviceaccount" {
        return Err("the issuer must be neither empty nor that of legacy tokens".to_owned());
    }
    if text.contains(':') {
        url::Url::parse(text)
            .map_err(|error| format!("an issuer with ':' must be a URL: {error}"))?;
    }
    Ok(text.to_owned())
}

fn https_url(text: &str) -> Result<String, String> {
    match url::Url::parse(text) {
        Ok(url) if url.scheme() == "https" => Ok(text.to_owned()),
        _ => Err("expected an https URL".to_owned()),
    }
}

fn max_expiration(text: &str) -> Result<u64, String> {
    Some(duration::seconds(text)?)
        .filter(|seconds| TokenSettings::MAX_EXPIRATIONS_S.contains(seconds))
        .ok_or_else(|| "the lifetime must be between 1 hour and 2^32 seconds".to_owned())
}

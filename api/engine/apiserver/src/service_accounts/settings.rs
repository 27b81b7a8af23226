//! The issuer, audiences and longest lifetime of tokens. All servers of a cluster need the same.

use std::ops::RangeInclusive;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenSettings {
    /// New tokens name the first, and all are accepted.
    pub issuers: Vec<String>,
    /// Empty: the issuers.
    pub api_audiences: Vec<String>,
    /// Where the discovery document says that the keys are. None: below the issuer.
    pub jwks_uri: Option<String>,
    /// One of [`Self::MAX_EXPIRATIONS_S`].
    pub max_expiration_s: Option<u64>,
}

impl Default for TokenSettings {
    fn default() -> Self {
        Self {
            issuers: vec![Self::ISSUER.to_owned()],
            api_audiences: Vec::new(),
            jwks_uri: None,
            max_expiration_s: None,
        }
    }
}

impl TokenSettings {
    pub const ISSUER: &'static str = "https://kubernetes.default.svc.cluster.local";
    pub const MAX_EXPIRATIONS_S: RangeInclusive<u64> = 3_600..=1 << 32;

    pub fn issuer(&self) -> &str {
        self.issuers.first().map_or(Self::ISSUER, String::as_str)
    }

    /// The audiences that the API server accepts.
    pub fn audiences(&self) -> Vec<String> {
        self.own_audiences().to_vec()
    }

    pub(super) fn own_audiences(&self) -> &[String] {
        if self.api_audiences.is_empty() {
            &self.issuers
        } else {
            &self.api_audiences
        }
    }

    /// The flags that differ from the defaults, with their values.
    pub fn flags(&self) -> Vec<(&'static str, String)> {
        let issuers = self.issuers.iter();
        let issuers = issuers.filter(|_| self.issuers != [Self::ISSUER]);
        let mut flags =
            Vec::from_iter(issuers.map(|issuer| ("--service-account-issuer", issuer.clone())));
        if !self.api_audiences.is_empty() {
            flags.push(("--api-audiences", self.api_audiences.join(",")));
        }
        if let Some(uri) = &self.jwks_uri {
            flags.push(("--service-account-jwks-uri", uri.clone()));
        }
        if let Some(seconds) = self.max_expiration_s {
            let value = format!("{seconds}s");
            flags.push(("--service-account-max-token-expiration", value));
        }
        flags
    }
}

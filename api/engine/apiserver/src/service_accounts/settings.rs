//! The issuer, audiences and longest lifetime of tokens.

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TokenSettings {
    /// New tokens name the first, and all are accepted.
    pub issuers: Vec<String>,
    /// Empty: the issuers.
    pub api_audiences: Vec<String>,
    /// Where the discovery document says that the keys are. None: below the issuer.
    pub jwks_uri: Option<String>,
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
}

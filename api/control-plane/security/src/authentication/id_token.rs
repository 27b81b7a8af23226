//! Verifies an OIDC token's signature, times and audience, in all the forms that Kubernetes accepts.
//!
//! jsonwebtoken's own validation knows neither ES512 nor times that are strings, so only its signature check is used.

use aws_lc_rs::signature::{ECDSA_P521_SHA512_FIXED, UnparsedPublicKey};
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use jsonwebtoken::jwk::Jwk;
use jsonwebtoken::{Algorithm, DecodingKey};
use serde_json::Value;
use types::json::{items, text};

const ALGORITHMS: [&str; 9] = [
    "RS256", "RS384", "RS512", "PS256", "PS384", "PS512", "ES256", "ES384", "ES512",
];
/// How far an issuer's clock may be ahead, as in Kubernetes. Expiry has no such allowance.
const NOT_BEFORE_LEEWAY_S: f64 = 60.0;
/// The first byte of an uncompressed point in SEC 1.
const UNCOMPRESSED: u8 = 4;

pub(super) struct Key {
    id: String,
    public: Public,
}

enum Public {
    P521(UnparsedPublicKey<Vec<u8>>),
    Other(DecodingKey),
}

impl Key {
    /// None for a key of another type or use.
    pub fn from_jwk(jwk: &Value) -> Option<Self> {
        let public = match (text(&jwk["kty"]), text(&jwk["crv"])) {
            _ if !matches!(text(&jwk["use"]), "" | "sig") => return None,
            ("EC", "P-521") => {
                let point = [
                    vec![UNCOMPRESSED],
                    decode(text(&jwk["x"]))?,
                    decode(text(&jwk["y"]))?,
                ]
                .concat();
                Public::P521(UnparsedPublicKey::new(&ECDSA_P521_SHA512_FIXED, point))
            }
            ("EC" | "RSA", _) => {
                let parsed: Jwk = serde_json::from_value(jwk.clone()).ok()?;
                Public::Other(DecodingKey::from_jwk(&parsed).ok()?)
            }
            _ => return None,
        };
        Some(Self {
            id: text(&jwk["kid"]).to_owned(),
            public,
        })
    }
}

/// A token that is not verified yet.
pub(super) struct IdToken<'a> {
    header: Value,
    claims: Value,
    signed: &'a [u8],
    signature: &'a str,
}

impl<'a> IdToken<'a> {
    pub fn parse(token: &'a str) -> Option<Self> {
        let (signed, signature) = token.rsplit_once('.')?;
        let (header, claims) = signed.split_once('.')?;
        let json = |part| serde_json::from_slice(&decode(part)?).ok();
        Some(Self {
            header: json(header)?,
            claims: json(claims)?,
            signed: signed.as_bytes(),
            signature,
        })
    }

    pub fn issuer(&self) -> &str {
        text(&self.claims["iss"])
    }

    pub fn nonce(&self) -> &str {
        text(&self.claims["nonce"])
    }

    /// The claims, or None if no key fits the signature.
    pub fn signed_claims(&self, keys: &[Key]) -> Result<Option<&Value>, String> {
        let (algorithm, id) = (text(&self.header["alg"]), text(&self.header["kid"]));
        if !ALGORITHMS.contains(&algorithm) {
            return Err(format!(
                "the algorithm must be one of {}",
                ALGORITHMS.join(", ")
            ));
        }
        if !items(&self.header["crit"]).is_empty() {
            return Err("critical header parameters are not supported".to_owned());
        }
        let mut named = keys.iter().filter(|key| id.is_empty() || key.id == id);
        let is_signed = named.any(|key| self.is_signed_by(key, algorithm));
        Ok(is_signed.then_some(&self.claims))
    }

    pub fn check_times(&self) -> Result<(), String> {
        let now = jsonwebtoken::get_current_timestamp() as f64;
        if self.time("exp")? < now {
            return Err("the token has expired".to_owned());
        }
        if !self.claims["nbf"].is_null() && self.time("nbf")? > now + NOT_BEFORE_LEEWAY_S {
            return Err("the token is not valid yet".to_owned());
        }
        Ok(())
    }

    /// Whether it names one of these audiences.
    pub fn is_for(&self, audiences: &[String]) -> bool {
        let mut given = items(&self.claims["aud"])
            .iter()
            .chain([&self.claims["aud"]]);
        given.any(|given| audiences.iter().any(|audience| given == audience))
    }

    fn is_signed_by(&self, key: &Key, algorithm: &str) -> bool {
        match (&key.public, algorithm.parse::<Algorithm>()) {
            (Public::P521(key), _) if algorithm == "ES512" => decode(self.signature)
                .is_some_and(|signature| key.verify(self.signed, &signature).is_ok()),
            (Public::Other(key), Ok(algorithm)) if key.family() == algorithm.family() => {
                matches!(
                    jsonwebtoken::crypto::verify(self.signature, self.signed, key, algorithm),
                    Ok(true)
                )
            }
            _ => false,
        }
    }

    fn time(&self, claim: &str) -> Result<f64, String> {
        let value = &self.claims[claim];
        let seconds = value.as_f64().or_else(|| text(value).parse().ok());
        seconds
            .filter(|seconds| seconds.is_finite())
            .ok_or_else(|| format!("the claim {claim} is not a time"))
    }
}

fn decode(part: &str) -> Option<Vec<u8>> {
    URL_SAFE_NO_PAD.decode(part).ok()
}

//! Users' certificates, revocations, and the keys that sign service account tokens.

use crate::Voter;
use crate::open_enum::open_enum;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use std::ops::Not;

/// A user's key to sign.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct CertificateRequest {
    /// The user's name.
    pub user: String,
    /// The user's groups.
    #[serde(default)]
    pub groups: Vec<String>,
    /// The certificate's lifetime, limited by the CA's.
    pub ttl_seconds: u64,
    /// In PEM.
    pub certificate_request: String,
}

/// A user's certificate, with all that a kubeconfig needs.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct NewCertificate {
    /// In PEM.
    pub certificate: String,
    /// In RFC 3339.
    pub expires: String,
    /// Its serial number, in hexadecimal.
    #[serde(default)]
    pub serial: String,
    /// The CA bundle, in PEM.
    pub authority: String,
    /// The servers to connect to.
    pub servers: Vec<Voter>,
}

/// Certificates to revoke.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct RevocationRequest {
    /// `user/NAME`, `node/NAME`, `server/NAME` or `serial/HEX`.
    pub target: String,
    /// A note for the list of revocations.
    #[serde(default)]
    pub reason: String,
    /// Allows revoking the caller's or the administrator's certificate.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub force: bool,
}

/// A revocation.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct Revocation {
    /// The revoked name or serial number.
    pub target: String,
    /// When it was revoked, in RFC 3339.
    pub revoked: String,
    /// The user who revoked it.
    pub by: String,
    /// That user's note.
    pub reason: String,
}

/// A revocation that was made.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct NewRevocation {
    /// The revocation.
    #[serde(flatten)]
    pub revocation: Revocation,
    /// The members that do not enforce it yet, and further steps.
    pub warnings: Vec<String>,
}

/// All revocations.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct RevocationList {
    /// Oldest first.
    pub revocations: Vec<Revocation>,
}

open_enum! {
    /// Whether a key still signs tokens.
    TokenKeyState {
        Signing = "Signing",
        Superseded = "Superseded",
        ServerRemoved = "ServerRemoved",
    }
}

/// A key that verifies service account tokens.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct TokenKey {
    /// Its id.
    pub id: String,
    /// The server that signs with it.
    pub server: String,
    /// Whether it still signs.
    pub state: TokenKeyState,
    /// In RFC 3339.
    pub created: String,
    /// When it was superseded, in RFC 3339.
    pub superseded: Option<String>,
}

/// The keys that verify service account tokens.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct TokenKeyList {
    /// By server.
    pub keys: Vec<TokenKey>,
}

/// The result of a rotation.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct RotatedTokenKeys {
    /// The ids of the keys that no longer sign.
    pub superseded: Vec<String>,
}

//! The certificates that a server reports in its status.

use crate::open_enum::open_enum;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

open_enum! {
    /// What a certificate is for.
    CertificateRole {
        Ca = "ca",
        Intermediate = "intermediate",
        Server = "server",
        Node = "node",
    }
}

/// A certificate, and when it expires.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase", default)]
pub struct CertificateStatus {
    /// What it is for.
    pub role: CertificateRole,
    /// Its common name, or its whole subject if it has none.
    pub name: String,
    /// The same of its issuer.
    pub issuer: String,
    /// Its serial number, in hexadecimal.
    pub serial: String,
    /// The start of its validity, in RFC 3339.
    pub valid_from: String,
    /// The end of its validity, in RFC 3339.
    pub expires: String,
}

//! The cluster's certificate authority, on a server that has its key: signs certificates for joining servers and nodes, and for users.
//!
//! Only the public key is taken from a request; the server decides the subject and the names. The certificates of a join last as long as
//! the authority, because servers and agents of an earlier release do not renew theirs while they run.

pub mod check;
pub mod issued;
pub mod renewal;
pub mod request;
mod subject;
#[cfg(test)]
pub(crate) mod testing;
#[cfg(test)]
mod tests;
mod trust;

pub use issued::Issued;
pub use trust::{CurrentTrust, Trust};

use base64::{Engine, engine::general_purpose::STANDARD};
use eventstore::Digest;
use rcgen::{
    CertificateParams, CertificateSigningRequestParams, ExtendedKeyUsagePurpose, Issuer, KeyPair,
    KeyUsagePurpose, PublicKeyData,
};
use std::fmt;
use std::ops::Range;
use std::time::Duration;

/// Certificates of servers carry this organisation.
pub const SERVERS_GROUP: &str = checkpoint::SERVERS_GROUP;
/// Certificates of nodes carry this organisation, and the node's name behind this prefix as their common name.
pub const NODES_GROUP: &str = "system:nodes";
pub const NODE_USER_PREFIX: &str = "system:node:";
pub const SIMULATED_NODES_GROUP: &str = "system:simulated-nodes";
/// Under these a server is reached besides its own name and address: on its machine, and as the Service `kubernetes`.
pub const SERVED_NAMES: [&str; 8] = [
    "localhost",
    "kubernetes",
    "kubernetes.default",
    "kubernetes.default.svc",
    "kubernetes.default.svc.cluster.local",
    "127.0.0.1",
    "::1",
    "10.96.0.1",
];
/// In its last year an authority is signed anew, with its own key, by whoever starts the cluster, and then all that it has signed. Where that is
/// done once a year nobody ever sees an end.
pub const RENEW_S: i64 = 365 * 86_400;
/// From yesterday, for the clocks of several machines never agree.
const VALID_BEFORE_S: i64 = 86_400;

/// What a new cluster with this authority (PEM) is called by raft, which keeps to it when the authority is signed anew; and what a token for
/// joining knows the authority by.
pub fn digest(ca_pem: &str) -> String {
    Digest::of(&[ca_pem.as_bytes()]).to_string()
}

/// The digest of the public key of the first certificate in `ca_pem`, and that certificate alone, as PEM. Join tokens carry the digest,
/// which survives a renewal of the authority. Only the returned certificate may be trusted on the strength of it.
pub fn pinned(ca_pem: &str) -> Result<(String, String), String> {
    let (_, pem) =
        x509_parser::pem::parse_x509_pem(ca_pem.as_bytes()).map_err(|error| error.to_string())?;
    let certificate = pem.parse_x509().map_err(|error| error.to_string())?;
    let digest = Digest::of(&[certificate.public_key().raw]);
    Ok((digest.to_string(), certificate_pem(&pem.contents)))
}

fn certificate_pem(der: &[u8]) -> String {
    // 48 bytes are one line of 64 characters (RFC 7468).
    let lines: Vec<String> = der.chunks(48).map(|line| STANDARD.encode(line)).collect();
    format!(
        "-----BEGIN CERTIFICATE-----\n{}\n-----END CERTIFICATE-----\n",
        lines.join("\n")
    )
}

/// When a certificate (PEM) ends, in Unix time.
pub fn ends_s(pem: &[u8]) -> Result<i64, String> {
    let (_, pem) = x509_parser::pem::parse_x509_pem(pem).map_err(|error| error.to_string())?;
    let certificate = pem.parse_x509().map_err(|error| error.to_string())?;
    Ok(certificate.validity().not_after.timestamp())
}

/// What the key of a request (PEM) is known by. The request is signed with it.
pub fn key_of(request_pem: &str) -> Result<Digest, String> {
    let request = CertificateSigningRequestParams::from_pem(request_pem)
        .map_err(|error| error.to_string())?;
    Ok(Digest::of(&[request.public_key.der_bytes()]))
}

/// The time at which a certificate is signed.
#[derive(Clone, Copy, Debug)]
pub struct Now {
    /// For its validity.
    pub unix_s: i64,
    /// For its serial number, which revocations are compared with.
    pub issued_ms: i64,
}

/// `unix_s`: Unix times.
fn set_validity(params: &mut CertificateParams, unix_s: Range<i64>) {
    let at = |s: i64| rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(s.max(0) as u64);
    params.not_before = at(unix_s.start);
    params.not_after = at(unix_s.end);
}

pub struct Authority {
    issuer: Issuer<'static, KeyPair>,
    /// Its subject, as DER.
    name: Vec<u8>,
    ends_s: i64,
}

impl fmt::Debug for Authority {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("Authority")
    }
}

/// What was signed, and for which key.
pub struct Signed {
    pub certificate_pem: String,
    pub key: Digest,
}

impl Authority {
    /// An error when the key is not the certificate's.
    pub fn new(ca_pem: &str, key_pem: &str) -> Result<Self, String> {
        let key = KeyPair::from_pem(key_pem).map_err(|error| error.to_string())?;
        let public = key.public_key_raw().to_vec();
        let issuer = Issuer::from_ca_cert_pem(ca_pem, key).map_err(|error| error.to_string())?;
        let (_, pem) = x509_parser::pem::parse_x509_pem(ca_pem.as_bytes())
            .map_err(|error| error.to_string())?;
        let certificate = pem.parse_x509().map_err(|error| error.to_string())?;
        if certificate.public_key().subject_public_key.data != public {
            return Err("the key does not match the CA certificate".to_owned());
        }
        let ends_s = certificate.validity().not_after.timestamp();
        let name = certificate.subject().as_raw().to_vec();
        Ok(Self {
            issuer,
            name,
            ends_s,
        })
    }

    /// The authority's private key, for a server that joins with a server token.
    pub fn key_pem(&self) -> String {
        self.issuer.key().serialize_pem()
    }

    /// A certificate for serving as `name` at `host`, and for being a client of the other servers.
    pub fn sign_server(
        &self,
        request_pem: &str,
        name: &str,
        hosts: &[&str],
        now: Now,
    ) -> Result<Signed, String> {
        let mut names = vec![name.to_owned()];
        names.extend(hosts.iter().map(|host| (*host).to_owned()));
        names.extend(SERVED_NAMES.map(str::to_owned));
        names.sort();
        names.dedup();
        let mut params = CertificateParams::new(names).map_err(|error| error.to_string())?;
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ServerAuth];
        let groups = [SERVERS_GROUP.to_owned()];
        self.sign(request_pem, params, name, &groups, now, self.ends_s)
    }

    /// A client certificate that lasts `ttl_s` seconds, but no longer than the authority.
    pub fn sign_client(
        &self,
        request_pem: &str,
        user: &str,
        groups: &[String],
        now: Now,
        ttl_s: u64,
    ) -> Result<Signed, String> {
        let ends_s = now.unix_s.saturating_add_unsigned(ttl_s).min(self.ends_s);
        let params = CertificateParams::default();
        self.sign(request_pem, params, user, groups, now, ends_s)
    }

    fn sign(
        &self,
        request_pem: &str,
        mut params: CertificateParams,
        common_name: &str,
        groups: &[String],
        now: Now,
        ends_s: i64,
    ) -> Result<Signed, String> {
        let request = CertificateSigningRequestParams::from_pem(request_pem)
            .map_err(|error| error.to_string())?;
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params
            .extended_key_usages
            .insert(0, ExtendedKeyUsagePurpose::ClientAuth);
        params.use_authority_key_identifier_extension = true;
        params.serial_number = Some(issued::serial_number(now.issued_ms)?);
        set_validity(&mut params, now.unix_s - VALID_BEFORE_S..ends_s);
        let unnamed = params
            .signed_by(&request.public_key, &self.issuer)
            .map_err(|error| error.to_string())?;
        let subject = subject::of(common_name, groups);
        Ok(Signed {
            certificate_pem: self.with_names(unnamed.der(), &subject)?,
            key: Digest::of(&[request.public_key.der_bytes()]),
        })
    }

    /// A certificate (PEM) with exactly these parameters.
    pub fn sign_params(&self, params: &CertificateParams, key: &KeyPair) -> Result<String, String> {
        let signed = params.signed_by(key, &self.issuer);
        let signed = signed.map_err(|error| error.to_string())?;
        let parsed = x509_parser::parse_x509_certificate(signed.der());
        let (_, certificate) = parsed.map_err(|error| error.to_string())?;
        self.with_names(signed.der(), certificate.subject().as_raw())
    }

    /// `certificate` (DER) as PEM, with this subject and with the CA's exact name as its issuer.
    fn with_names(&self, certificate: &[u8], subject: &[u8]) -> Result<String, String> {
        let der = subject::replace(certificate, &self.name, subject, self.issuer.key())?;
        Ok(certificate_pem(&der))
    }
}

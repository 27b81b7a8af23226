//! The cluster's certificates: one certificate authority (CA) signs those of servers, agents and the administrator.
//!
//! Each start reuses them, and reissues with the same key any certificate whose issuer or expiry differs from the CA's or whose names
//! changed. A reissued certificate keeps its start, so that one from a clock that was far ahead is valid once that is corrected.
//! Only an operator changes the CA key, because copied kubeconfigs must keep working. An unusable key or CA is reported and never replaced.

pub mod saved;

use std::io::ErrorKind;
use std::net::IpAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use chrono::{DateTime, Utc};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair, KeyUsagePurpose,
};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use security::authority::issued::{Issued, serial_number};
use security::authority::renewal::is_issued_by;
use security::authority::{Authority, RENEW_S, SERVED_NAMES, SERVERS_GROUP};
use x509_parser::extensions::GeneralName;

use crate::files;
use crate::owner::Owner;
use client::kubeconfig::{self, Kubeconfig, NamedUser};

const DAY_S: i64 = 86_400;
/// As kubeadm's. What it signs lasts as long: see `security::authority`.
const AUTHORITY_S: i64 = 3_650 * DAY_S;

/// The common name of the authorities that Reckon creates. It renews no others.
const AUTHORITY_NAME: &str = "reckon-ca";

const PEM_END: &str = "-----END CERTIFICATE-----";

/// The directory that holds `pki/`, and the owner of new files.
struct Directory {
    root: PathBuf,
    owner: Option<Owner>,
}

impl Directory {
    fn path(&self, name: &str) -> PathBuf {
        self.root.join(name)
    }

    fn write(&self, name: &str, bytes: &[u8], mode: u32) -> Result<()> {
        files::replace(&self.path(name), bytes, mode, |beside| {
            self.owner.map_or(Ok(()), |owner| owner.chown(beside))
        })
    }
}

pub struct Pki {
    directory: Directory,
    now_s: i64,
    now_ms: i64,
    authority: Authority,
    authority_pem: String,
    /// The authority's end, and that of all that it signs.
    ends_s: i64,
}

/// Where a certificate and its key lie, and what they are.
pub struct Pair {
    pub certificate: PathBuf,
    pub key: PathBuf,
    pub certificate_pem: String,
    pub key_pem: String,
}

impl Pki {
    /// The authority in `root/pki`; made if there is none.
    pub fn open(root: &Path, owner: Option<Owner>, now: DateTime<Utc>) -> Result<Self> {
        let folder = files::pki_directory(root)?;
        owner.map_or(Ok(()), |owner| owner.chown_recursive(&folder))?;
        let root = root.to_owned();
        let directory = Directory { root, owner };
        let known = read(&directory, "ca.crt")?;
        if known.is_some() && read(&directory, "ca.key")?.is_none() {
            bail!(
                "the CA key {} is missing: copy it from another server, or run 'reckon backup restore-keys'. If it is lost, \
                 remove its directory to create a new CA; copied kubeconfigs and servers on other machines will not trust the new one",
                directory.path("pki/ca.key").display()
            );
        }
        let (key, now_s) = (key(&directory, "ca")?, now.timestamp());
        let lasting = match &known {
            Some(pem) => lasts(pem, &key, now).with_context(|| {
                let path = directory.path("pki/ca.crt");
                format!("invalid CA certificate {}", path.display())
            })?,
            None => None,
        };
        let (authority_pem, ends_s) = match (known, lasting) {
            (Some(pem), Some(ends_s)) => (pem, ends_s),
            (known, _) => {
                let ends_s = now_s + AUTHORITY_S;
                let before = known.as_deref().and_then(CertificateInfo::parse);
                let mut params = params(
                    AUTHORITY_NAME,
                    None,
                    start_s(before.as_ref(), now_s),
                    ends_s,
                );
                params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
                params.key_usages = vec![
                    KeyUsagePurpose::KeyCertSign,
                    KeyUsagePurpose::CrlSign,
                    KeyUsagePurpose::DigitalSignature,
                ];
                let mut pem = params
                    .self_signed(&key)
                    .context("failed to sign the CA certificate")?
                    .pem();
                // The other CAs of a bundle stay.
                let others = known.as_deref().and_then(|it| it.split_once(PEM_END));
                pem.push_str(others.map_or("", |(_, others)| others.trim_start()));
                directory.write("pki/ca.crt", pem.as_bytes(), 0o644)?;
                (pem, ends_s)
            }
        };
        let authority = Authority::new(&authority_pem, &key.serialize_pem())
            .map_err(anyhow::Error::msg)
            .context("failed to load pki/ca.crt")?;
        Ok(Self {
            directory,
            now_s,
            now_ms: now.timestamp_millis(),
            authority,
            authority_pem,
            ends_s,
        })
    }

    /// For a new cluster, whose CA may be the operator's. Fails if clients would reject all that it signs.
    pub fn check_authority(&self) -> Result<()> {
        let path = self.authority();
        let path = path.display();
        if CertificateInfo::parse(&self.authority_pem).is_some_and(|info| !info.may_sign) {
            bail!(
                "{path} is not a CA certificate: it needs the basic constraint CA:TRUE, and keyCertSign if it has a key usage"
            );
        }
        if self.ends_s <= self.now_s {
            let end = eventstore::Time::from_s(self.ends_s);
            bail!("the CA certificate {path} expired at {end}: renew it, or correct the clock");
        }
        Ok(())
    }

    pub fn authority(&self) -> PathBuf {
        self.directory.path("pki/ca.crt")
    }

    /// With it servers sign the certificates of servers that join.
    pub fn authority_key(&self) -> PathBuf {
        self.directory.path("pki/ca.key")
    }

    pub fn authority_pem(&self) -> &str {
        &self.authority_pem
    }

    /// `pki/FILE.crt`, for serving under `name` and `hosts`, and for being a client of the other servers.
    pub fn server(&self, file: &str, name: &str, hosts: &[String]) -> Result<Pair> {
        let mut names = vec![name.to_string()];
        names.extend(SERVED_NAMES.map(str::to_string));
        names.extend_from_slice(hosts);
        names.sort();
        names.dedup();
        self.pair(file, name, SERVERS_GROUP, Some(names))
    }

    pub fn agent(&self, node: &str) -> Result<Pair> {
        self.pair(node, &format!("system:node:{node}"), "system:nodes", None)
    }

    pub fn agent_serving(&self, node: &str, address: IpAddr) -> Result<Pair> {
        self.pair(
            &format!("{node}-serving"),
            &format!("system:node:{node}"),
            "system:nodes",
            Some(vec![address.to_string()]),
        )
    }

    pub fn simulated_nodes(&self) -> Result<Pair> {
        self.pair(
            "simulated-nodes",
            "system:simulated-nodes",
            "system:simulated-nodes",
            None,
        )
    }

    /// The administrator's kubeconfig to replace the one at `path`. `servers`: name and `https://host:port` of each.
    pub fn admin_kubeconfig(
        &self,
        path: &Path,
        servers: &[(String, String)],
    ) -> Result<Kubeconfig> {
        let pair = self.administrator()?;
        let user = NamedUser {
            name: "admin".to_owned(),
            user: kubeconfig::certificate_user(&pair.certificate_pem, &pair.key_pem),
        };
        let config = kubeconfig::for_user(user, self.authority_pem(), servers);
        Ok(kubeconfig::renewed(path, config))
    }

    /// For the API servers of a mirror's source.
    pub fn audit_sender(&self) -> Result<Pair> {
        self.pair(
            "audit-webhook",
            "audit-webhook",
            security::delegated::SENDERS_GROUP,
            None,
        )
    }

    pub fn administrator(&self) -> Result<Pair> {
        self.pair("admin", "admin", "system:masters", None)
    }

    /// `names`: those it serves under, in order; without, it is a client's alone.
    fn pair(
        &self,
        file: &str,
        common_name: &str,
        organization: &str,
        names: Option<Vec<String>>,
    ) -> Result<Pair> {
        let key = key(&self.directory, file)?;
        let certificate = format!("pki/{file}.crt");
        let known = read(&self.directory, &format!("{file}.crt"))?;
        let before = known.as_deref().and_then(CertificateInfo::parse);
        let unchanged = known.filter(|pem| {
            before.as_ref().is_some_and(|info| {
                info.key == key.public_key_raw()
                    && is_issued_by(pem.as_bytes(), self.authority_pem.as_bytes())
                    && names.as_ref().is_none_or(|names| info.names == *names)
            })
        });
        let has_right_dates = before
            .as_ref()
            .is_some_and(|info| info.begins_s <= self.now_s && info.ends_s == self.ends_s);

        let certificate_pem = match unchanged {
            Some(pem) if has_right_dates => pem,
            unchanged => {
                // A revocation by name covers what was issued before it, so a time of issue in the future would escape it.
                let renewed = unchanged.and_then(|pem| Issued::from_pem(pem.as_bytes()));
                let issued_ms = renewed.map_or(self.now_ms, |it| it.issued_ms.min(self.now_ms));
                let begins_s = start_s(before.as_ref(), self.now_s);
                let mut params = params(common_name, Some(organization), begins_s, self.ends_s);
                params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
                params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
                params.use_authority_key_identifier_extension = true;
                let serial = serial_number(issued_ms).map_err(anyhow::Error::msg)?;
                params.serial_number = Some(serial);
                if let Some(names) = names {
                    params
                        .extended_key_usages
                        .push(ExtendedKeyUsagePurpose::ServerAuth);
                    params.subject_alt_names = CertificateParams::new(names)
                        .context("invalid server name for a certificate")?
                        .subject_alt_names;
                }
                let pem = self
                    .authority
                    .sign_params(&params, &key)
                    .map_err(anyhow::Error::msg)
                    .with_context(|| format!("failed to sign {certificate}"))?;
                self.directory.write(&certificate, pem.as_bytes(), 0o644)?;
                pem
            }
        };
        let key_file = self.directory.path(&format!("pki/{file}.key"));
        Ok(Pair {
            certificate: self.directory.path(&certificate),
            key: key_file,
            certificate_pem,
            key_pem: key.serialize_pem(),
        })
    }
}

/// The key in `pki/NAME.key`, made if there is none. Nobody but the owner may read it.
fn key(directory: &Directory, name: &str) -> Result<KeyPair> {
    let file = format!("pki/{name}.key");
    if let Some(pem) = read(directory, &format!("{name}.key"))? {
        let path = directory.path(&file);
        std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600))
            .with_context(|| format!("failed to restrict the permissions of {file}"))?;
        return KeyPair::from_pem(&pem)
            .with_context(|| format!("{} is not a PEM private key", path.display()));
    }
    let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
        .context("failed to generate a private key")?;
    directory.write(&file, key.serialize_pem().as_bytes(), 0o600)?;
    Ok(key)
}

/// None: it is not there. What can't be read is no such thing.
fn read(directory: &Directory, name: &str) -> Result<Option<String>> {
    let path = directory.path("pki").join(name);
    match text_file::read(&path) {
        // A damaged one is found out by whoever takes it apart.
        Ok(bytes) => Ok(Some(String::from_utf8_lossy(&bytes).into_owned())),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error).with_context(|| format!("failed to read {}", path.display())),
    }
}

/// The start of a certificate that replaces `before`. It is yesterday at the latest, because the clocks of several machines never agree.
fn start_s(before: Option<&CertificateInfo>, now_s: i64) -> i64 {
    let yesterday_s = now_s - DAY_S;
    before.map_or(yesterday_s, |it| it.begins_s.min(yesterday_s))
}

fn params(
    common_name: &str,
    organization: Option<&str>,
    begins_s: i64,
    ends_s: i64,
) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params
        .distinguished_name
        .push(DnType::CommonName, common_name);
    if let Some(organization) = organization {
        params
            .distinguished_name
            .push(DnType::OrganizationName, organization);
    }
    let at =
        |unix_s: i64| rcgen::date_time_ymd(1970, 1, 1) + Duration::from_secs(unix_s.max(0) as u64);
    params.not_before = at(begins_s);
    params.not_after = at(ends_s);
    params
}

/// When this key's authority ends; None when that is soon, and it is to be signed anew. An error where it is not what it should be.
fn lasts(pem: &str, key: &KeyPair, now: DateTime<Utc>) -> Result<Option<i64>> {
    let anew = "remove the file to have it reissued with the same key, which existing clients will still trust";
    let Some(info) = CertificateInfo::parse(pem) else {
        bail!("the file is corrupt: {anew}");
    };
    if info.key != key.public_key_raw() {
        bail!("it does not match ca.key in the same directory: restore the matching key");
    }
    if info.begins_s > now.timestamp() {
        let begins = DateTime::from_timestamp(info.begins_s, 0).unwrap_or_default();
        bail!(
            "it is not valid before {}, but the system date is {}: correct the clock. If the clock is correct, {anew}",
            begins.date_naive(),
            now.date_naive()
        );
    }
    let ends_s = info.ends_s;
    let is_due = info.common_name == AUTHORITY_NAME && ends_s - now.timestamp() < RENEW_S;
    Ok((!is_due).then_some(ends_s))
}

/// The DNS names and addresses in a certificate's file. Empty if it cannot be read.
pub fn served_names(certificate: &Path) -> Vec<String> {
    let pem = std::fs::read_to_string(certificate).unwrap_or_default();
    CertificateInfo::parse(&pem).map_or_else(Vec::new, |info| info.names)
}

/// The fields of a parsed certificate.
struct CertificateInfo {
    common_name: String,
    begins_s: i64,
    ends_s: i64,
    key: Vec<u8>,
    /// Whether it may sign certificates.
    may_sign: bool,
    /// In order.
    names: Vec<String>,
}

impl CertificateInfo {
    /// Returns `None` if the certificate is corrupt.
    fn parse(pem: &str) -> Option<Self> {
        let der = CertificateDer::from_pem_slice(pem.as_bytes()).ok()?;
        let (_, certificate) = x509_parser::parse_x509_certificate(&der).ok()?;
        let mut names: Vec<String> = match certificate.subject_alternative_name() {
            Ok(Some(extension)) => extension
                .value
                .general_names
                .iter()
                .filter_map(name)
                .collect(),
            _ => Vec::new(),
        };
        names.sort();
        let validity = certificate.validity();
        let common_name = certificate.subject().iter_common_name().next();
        let common_name = common_name.and_then(|name| name.as_str().ok());
        let usage = certificate.key_usage().ok().flatten();
        Some(Self {
            may_sign: certificate.is_ca() && usage.is_none_or(|it| it.value.key_cert_sign()),
            common_name: common_name.unwrap_or_default().to_owned(),
            begins_s: validity.not_before.timestamp(),
            ends_s: validity.not_after.timestamp(),
            key: certificate.public_key().subject_public_key.data.to_vec(),
            names,
        })
    }
}

fn name(name: &GeneralName) -> Option<String> {
    match name {
        GeneralName::DNSName(name) => Some(name.to_string()),
        GeneralName::IPAddress(bytes) => match bytes.len() {
            4 => Some(IpAddr::from(<[u8; 4]>::try_from(*bytes).ok()?).to_string()),
            16 => Some(IpAddr::from(<[u8; 16]>::try_from(*bytes).ok()?).to_string()),
            _ => None,
        },
        _ => None,
    }
}

#[cfg(test)]
mod tests;

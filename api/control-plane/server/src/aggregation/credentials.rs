//! The client certificate that extension API servers are shown.
//!
//! Without `--proxy-client-cert-file`, each server makes a CA, signs one certificate with it, and forgets the CA's key. Servers so share no
//! key, and a server's certificate stops working when its CA leaves the ConfigMap.

use crate::config::Config;
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, ExtendedKeyUsagePurpose, IsCa,
    KeyPair, KeyUsagePurpose,
};
use security::https::{self, ClientIdentity};
use serde::{Deserialize, Serialize};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

/// In the data directory, so that a restart changes nothing for extension servers.
const FILE: &str = "front-proxy.json";
const COMMON_NAME: &str = "front-proxy-client";

pub(super) enum Credentials {
    /// The certificate's file and the key's. They are read for each connection, and so rotate without a restart.
    Files(PathBuf, PathBuf),
    Own(Own),
}

/// All in PEM.
#[derive(Serialize, Deserialize)]
pub(super) struct Own {
    pub ca: String,
    certificate: String,
    key: String,
}

impl Credentials {
    pub fn load(config: &Config) -> Result<Self, String> {
        if let Some((certificate, key)) = &config.security.authentication.proxy_client {
            let files = Self::Files(certificate.clone(), key.clone());
            let checked = files.check();
            checked.map_err(|why| format!("{}: {why}", certificate.display()))?;
            return Ok(files);
        }
        let path = config.data_dir.join(FILE);
        let saved = std::fs::read(&path).unwrap_or_default();
        let saved = serde_json::from_slice(&saved).ok().map(Self::Own);
        if let Some(saved) = saved.filter(|saved| saved.check().is_ok()) {
            return Ok(saved);
        }
        let own = Own::generate(&config.name)
            .map_err(|error| format!("failed to make a front-proxy certificate: {error}"))?;
        if let Err(error) = own.save(&path) {
            tracing::warn!(%error, "failed to save the front-proxy certificate; the next start makes another");
        }
        Ok(Self::Own(own))
    }

    pub fn identity(&self) -> Result<ClientIdentity, String> {
        let read = |path: &Path| {
            text_file::read(path)
                .map_err(|error| format!("failed to read {}: {error}", path.display()))
        };
        let (cert_pem, key_pem) = match self {
            Self::Files(certificate, key) => (read(certificate)?, read(key)?),
            Self::Own(own) => (own.certificate.clone().into(), own.key.clone().into()),
        };
        Ok(ClientIdentity { cert_pem, key_pem })
    }

    fn check(&self) -> Result<(), String> {
        https::unverified_connector(Some(&self.identity()?)).map(drop)
    }
}

impl Own {
    fn generate(server: &str) -> Result<Self, rcgen::Error> {
        let named = |name: String| {
            let mut params = CertificateParams::default();
            params.distinguished_name.push(DnType::CommonName, name);
            params
        };
        let mut ca = named(format!("front-proxy-ca:{server}"));
        ca.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        ca.key_usages = vec![KeyUsagePurpose::KeyCertSign];
        let ca = CertifiedIssuer::self_signed(
            ca,
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?,
        )?;
        let (mut client, key) = (
            named(COMMON_NAME.to_owned()),
            KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)?,
        );
        client.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        client.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        client.use_authority_key_identifier_extension = true;
        Ok(Self {
            ca: ca.pem(),
            certificate: client.signed_by(&key, &ca)?.pem(),
            key: key.serialize_pem(),
        })
    }

    /// A torn file does not parse, and is made again.
    fn save(&self, path: &Path) -> std::io::Result<()> {
        let mut options = std::fs::OpenOptions::new();
        options.write(true).create(true).truncate(true).mode(0o600);
        options.open(path)?.write_all(&serde_json::to_vec(self)?)
    }
}

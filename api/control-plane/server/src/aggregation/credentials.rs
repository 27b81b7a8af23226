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
use settings::{Settings, table};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use tokio::sync::watch;

/// In the data directory, so that a restart changes nothing for extension servers.
const FILE: &str = "front-proxy.json";
const COMMON_NAME: &str = "front-proxy-client";

pub(super) struct Credentials {
    /// For when the settings name no files.
    own: Own,
    settings: watch::Receiver<Arc<Settings>>,
}

/// All in PEM.
#[derive(Serialize, Deserialize)]
struct Own {
    ca: String,
    certificate: String,
    key: String,
}

/// The certificate's file and the key's. They are read for each connection, and so rotate without a restart.
fn files(settings: &Settings) -> Option<(PathBuf, PathBuf)> {
    settings
        .path(&table::PROXY_CLIENT_CERT)
        .zip(settings.path(&table::PROXY_CLIENT_KEY))
}

fn read(certificate: &Path, key: &Path) -> Result<ClientIdentity, String> {
    let read = |path: &Path| {
        text_file::read(path).map_err(|error| format!("failed to read {}: {error}", path.display()))
    };
    Ok(ClientIdentity {
        cert_pem: read(certificate)?,
        key_pem: read(key)?,
    })
}

fn check(identity: &ClientIdentity) -> Result<(), String> {
    https::unverified_connector(Some(identity)).map(drop)
}

/// Fails if the settings name files that cannot be used.
pub(crate) fn check_files(settings: &Settings) -> Result<(), String> {
    let Some((certificate, key)) = files(settings) else {
        return Ok(());
    };
    let checked = read(&certificate, &key).and_then(|identity| check(&identity));
    checked.map_err(|why| format!("{}: {why}", certificate.display()))
}

impl Credentials {
    pub fn load(config: &Config, settings: watch::Receiver<Arc<Settings>>) -> Result<Self, String> {
        let path = config.data_dir.join(FILE);
        let saved = serde_json::from_slice::<Own>(&std::fs::read(&path).unwrap_or_default()).ok();
        if let Some(own) = saved.filter(|saved| check(&saved.identity()).is_ok()) {
            return Ok(Self { own, settings });
        }

        let own = Own::generate(&config.name)
            .map_err(|error| format!("failed to make a front-proxy certificate: {error}"))?;
        if let Err(error) = own.save(&path) {
            tracing::warn!(%error, "failed to save the front-proxy certificate; the next start makes another");
        }
        Ok(Self { own, settings })
    }

    pub fn settings(&self) -> Arc<Settings> {
        self.settings.borrow().clone()
    }

    pub fn identity(&self) -> Result<ClientIdentity, String> {
        match files(&self.settings()) {
            Some((certificate, key)) => read(&certificate, &key),
            None => Ok(self.own.identity()),
        }
    }

    /// The CA of this server's own certificate, in PEM, while that is the one in use.
    pub fn own_ca(&self) -> Option<&str> {
        files(&self.settings()).is_none().then_some(&self.own.ca)
    }
}

impl Own {
    fn identity(&self) -> ClientIdentity {
        ClientIdentity {
            cert_pem: self.certificate.clone().into(),
            key_pem: self.key.clone().into(),
        }
    }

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

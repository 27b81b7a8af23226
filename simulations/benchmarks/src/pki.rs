//! Certificates, issued the same way for both systems so that TLS costs them the same: a CA, one certificate per server for client and peer
//! connections, and an administrator's.

use anyhow::{Context, Result};
use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose,
};
use std::path::{Path, PathBuf};

/// Reckon's groups for servers and administrators. etcd ignores them.
const SERVERS: &str = "system:reckon:servers";
const MASTERS: &str = "system:masters";

/// A directory of certificates. The public fields are PEM: the CA's certificate, and the administrator's certificate and key.
#[derive(Clone)]
pub struct Pki {
    directory: PathBuf,
    pub authority: String,
    pub certificate: String,
    pub key: String,
}

impl Pki {
    /// Generates a new CA in `directory`, with certificates for the administrator and these local servers.
    pub fn make(directory: &Path, servers: &[String]) -> Result<Self> {
        std::fs::create_dir_all(directory)
            .with_context(|| format!("cannot create {}", directory.display()))?;
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
            .context("cannot generate a key")?;
        let mut params = params_for("reckon-bench-ca", None);
        params.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        params.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let authority = params
            .self_signed(&key)
            .context("cannot sign the CA certificate")?
            .pem();
        let issuer =
            Issuer::from_ca_cert_pem(&authority, key).context("cannot parse the CA certificate")?;
        let mut pki = Self {
            directory: directory.to_path_buf(),
            authority,
            certificate: String::new(),
            key: String::new(),
        };
        pki.write("ca.crt", &pki.authority)?;
        for name in servers {
            pki.issue(&issuer, name, SERVERS, true)?;
        }
        (pki.certificate, pki.key) = pki.issue(&issuer, "admin", MASTERS, false)?;
        Ok(pki)
    }

    pub fn ca_file(&self) -> PathBuf {
        self.directory.join("ca.crt")
    }

    pub fn certificate_file(&self, name: &str) -> PathBuf {
        self.directory.join(format!("{name}.crt"))
    }

    pub fn key_file(&self, name: &str) -> PathBuf {
        self.directory.join(format!("{name}.key"))
    }

    /// Writes the administrator's kubeconfig for the server at `host:port`.
    pub fn kubeconfig(&self, address: &str) -> Result<PathBuf> {
        let config = serde_json::json!({
            "apiVersion": "v1", "kind": "Config", "current-context": "bench",
            "clusters": [{"name": "bench", "cluster": {"server": format!("https://{address}"), "certificate-authority": self.ca_file()}}],
            "users": [{"name": "admin", "user": {"client-certificate": self.certificate_file("admin"), "client-key": self.key_file("admin")}}],
            "contexts": [{"name": "bench", "context": {"cluster": "bench", "user": "admin"}}],
        });
        self.write("admin.kubeconfig", &config.to_string())?;
        Ok(self.directory.join("admin.kubeconfig"))
    }

    fn issue(
        &self,
        issuer: &Issuer<'_, KeyPair>,
        name: &str,
        group: &str,
        is_server: bool,
    ) -> Result<(String, String)> {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256)
            .context("cannot generate a key")?;
        let mut params = params_for(name, Some(group));
        params.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        if is_server {
            params
                .extended_key_usages
                .push(ExtendedKeyUsagePurpose::ServerAuth);
            let names = [name, "localhost", "127.0.0.1"].map(str::to_owned);
            params.subject_alt_names = CertificateParams::new(names)
                .context("a server's name cannot be put into a certificate")?
                .subject_alt_names;
        }
        let certificate = params
            .signed_by(&key, issuer)
            .with_context(|| format!("cannot sign {name}'s certificate"))?
            .pem();
        self.write(&format!("{name}.crt"), &certificate)?;
        self.write(&format!("{name}.key"), &key.serialize_pem())?;
        Ok((certificate, key.serialize_pem()))
    }

    fn write(&self, file: &str, text: &str) -> Result<()> {
        let path = self.directory.join(file);
        std::fs::write(&path, text).with_context(|| format!("cannot write {}", path.display()))
    }
}

fn params_for(common_name: &str, group: Option<&str>) -> CertificateParams {
    let mut params = CertificateParams::default();
    params.distinguished_name = DistinguishedName::new();
    params
        .distinguished_name
        .push(DnType::CommonName, common_name);
    if let Some(group) = group {
        params
            .distinguished_name
            .push(DnType::OrganizationName, group);
    }
    params
}

//! The default of `--cluster`, from which the names of an agent's bridge, cgroups and containers are derived.
//!
//! It is a digest of the CA's public key. While a CA is replaced, a file carries the name over from each bundle to the next.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::files;

#[derive(Serialize, Deserialize)]
struct Remembered {
    name: String,
    /// The name holds for any bundle with one of these CAs.
    authorities: Vec<String>,
}

fn file(data_dir: &Path) -> PathBuf {
    data_dir.join("cluster-name.json")
}

/// The name at a start with this bundle.
pub fn of(data_dir: &Path, ca_pem: &[u8]) -> Result<String> {
    follow(data_dir, ca_pem, ca_pem)?;
    name(data_dir, ca_pem).context("the CA file holds no PEM certificate")
}

/// Makes the bundle `after` keep the name of the bundle `before`.
pub fn follow(data_dir: &Path, before: &[u8], after: &[u8]) -> Result<()> {
    let authorities = digests(after);
    let name = name(data_dir, before).or_else(|| name(data_dir, after));
    let Some(name) = name.filter(|name| authorities != [name.as_str()]) else {
        return Ok(());
    };
    std::fs::create_dir_all(data_dir)
        .with_context(|| format!("failed to create the directory {}", data_dir.display()))?;
    let text = serde_json::to_vec(&Remembered { name, authorities })?;
    files::replace(&file(data_dir), &text, 0o644, |_| Ok(()))
}

fn name(data_dir: &Path, ca_pem: &[u8]) -> Option<String> {
    let digests = digests(ca_pem);
    let text = std::fs::read(file(data_dir)).unwrap_or_default();
    match serde_json::from_slice::<Remembered>(&text) {
        Ok(known) if digests.iter().any(|it| known.authorities.contains(it)) => Some(known.name),
        _ => digests.into_iter().next(),
    }
}

fn digests(ca_pem: &[u8]) -> Vec<String> {
    let digest = |der: CertificateDer| {
        let (_, certificate) = x509_parser::parse_x509_certificate(&der).ok()?;
        let digest = Sha256::digest(certificate.public_key().raw);
        Some(hex::encode(&digest[..6]))
    };
    let bundle = CertificateDer::pem_slice_iter(ca_pem).flatten();
    bundle.filter_map(digest).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_outlives_its_ca_but_is_not_given_to_another_cluster() {
        let folder = tempfile::tempdir().unwrap();
        let [old, new, other] =
            [(); 3].map(|()| rcgen::generate_simple_self_signed([]).unwrap().cert.pem());
        let name = |bundle: &str| of(folder.path(), bundle.as_bytes()).unwrap();
        let first = name(&old);
        assert!(!file(folder.path()).exists());
        for bundle in [old.clone() + &new, new.clone() + &old, new] {
            assert_eq!(name(&bundle), first);
        }
        assert_ne!(name(&other), first);
    }
}

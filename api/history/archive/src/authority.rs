//! The cluster's certificate authority in a backup, encrypted with a passphrase.
//!
//! Copies are `<cluster id>/authority/<number>`, where no reader of history looks. A file is the type line, a salt, a nonce, and the CA as
//! JSON under AES-256-GCM, with a key from PBKDF2-HMAC-SHA256. Files are immutable: another CA or passphrase adds a copy.

use super::{Archive, ArchiveError, StoredFile};
use aws_lc_rs::aead::{AES_256_GCM, Aad, LessSafeKey, NONCE_LEN, Nonce, UnboundKey};
use aws_lc_rs::{pbkdf2, rand};
use futures::TryStreamExt;
use object_store::path::Path;
use rcgen::KeyPair;
use rustls_pki_types::CertificateDer;
use rustls_pki_types::pem::PemObject;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::num::NonZeroU32;
use uuid::Uuid;

/// It also fixes the algorithms and the number of iterations.
const TYPE_LINE: &[u8] = b"reckon authority 1\n";
const ITERATIONS: NonZeroU32 = NonZeroU32::new(600_000).expect("the constant is not zero");
const SALT_LEN: usize = 16;
/// A passphrase is tried on this many of the newest copies.
const MAX_COPIES: usize = 16;
/// A longer file is no copy, and is not read.
const MAX_FILE_BYTES: u64 = 1 << 20;

/// The contents of `pki/ca.crt` and `pki/ca.key`. It has no `Debug`, so that the key is never logged.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Authority {
    pub certificate: String,
    pub key: String,
}

impl Authority {
    /// Whether one of these PEM certificates has this key. A renewed CA certificate keeps its key.
    pub fn is_in(&self, certificates: &[u8]) -> bool {
        let Ok(key) = KeyPair::from_pem(&self.key) else {
            return false;
        };
        let mut certificates = CertificateDer::pem_slice_iter(certificates).flatten();
        certificates.any(|der| {
            x509_parser::parse_x509_certificate(&der).is_ok_and(|(_, certificate)| {
                *certificate.public_key().subject_public_key.data == *key.public_key_raw()
            })
        })
    }
}

/// Adds a copy, unless the newest one has this CA under this passphrase.
pub async fn save(
    archive: &Archive,
    cluster: Uuid,
    authority: &Authority,
    passphrase: &[u8],
) -> Result<(), ArchiveError> {
    let newest = copies(archive, cluster).await?.pop_last();
    if let Some((_, file)) = &newest
        && read(archive, file, passphrase).await?.as_ref() == Some(authority)
    {
        return Ok(());
    }
    let number = newest.map_or(1, |(number, _)| number.saturating_add(1));
    let name = folder(archive, cluster).join(format!("{number:06}"));
    let sealed = seal(authority, passphrase)
        .ok_or_else(|| ArchiveError::Refused("failed to encrypt the CA".to_owned()))?;
    if archive.put_new(&name, sealed.into()).await? {
        Ok(())
    } else {
        Err(ArchiveError::Refused(format!(
            "another backup wrote {name} at the same time; run the command again"
        )))
    }
}

pub async fn is_saved(archive: &Archive, cluster: Uuid) -> Result<bool, ArchiveError> {
    Ok(!copies(archive, cluster).await?.is_empty())
}

/// The copies that are visibly damaged. The format has no checksum, so only the passphrase reveals other damage.
pub(super) async fn damaged(archive: &Archive, cluster: Uuid) -> Result<Vec<String>, ArchiveError> {
    let shortest = (TYPE_LINE.len() + SALT_LEN + NONCE_LEN + AES_256_GCM.tag_len()) as u64;
    let mut damaged = Vec::new();
    for file in copies(archive, cluster).await?.values() {
        if !(shortest..=MAX_FILE_BYTES).contains(&file.bytes)
            || !archive.read(file).await?.starts_with(TYPE_LINE)
        {
            damaged.push(format!("{}: the copy of the CA is damaged", file.name));
        }
    }
    Ok(damaged)
}

/// The newest copy that the passphrase opens. `None`: the backup has no copy.
pub async fn load(
    archive: &Archive,
    cluster: Uuid,
    passphrase: &[u8],
) -> Result<Option<Authority>, ArchiveError> {
    let copies = copies(archive, cluster).await?;
    if copies.is_empty() {
        return Ok(None);
    }
    for file in copies.values().rev() {
        if let Some(authority) = read(archive, file, passphrase).await? {
            return Ok(Some(authority));
        }
    }
    Err(ArchiveError::Refused(format!(
        "failed to decrypt the CA in the backup: the passphrase is wrong, or the files in {} are damaged",
        folder(archive, cluster)
    )))
}

fn folder(archive: &Archive, cluster: Uuid) -> Path {
    archive.folder(cluster).join("authority")
}

/// The newest copies, by number.
async fn copies(
    archive: &Archive,
    cluster: Uuid,
) -> Result<BTreeMap<u64, StoredFile>, ArchiveError> {
    let mut copies = BTreeMap::new();
    let mut files = archive.store.list(Some(&folder(archive, cluster)));
    while let Some(file) = files.try_next().await.map_err(archive.failed())? {
        if let Some(number) = file.location.filename().and_then(|name| name.parse().ok()) {
            let (name, bytes) = (file.location, file.size);
            copies.insert(number, StoredFile { name, bytes });
        }
        if copies.len() > MAX_COPIES {
            copies.pop_first();
        }
    }
    Ok(copies)
}

async fn read(
    archive: &Archive,
    file: &StoredFile,
    passphrase: &[u8],
) -> Result<Option<Authority>, ArchiveError> {
    if file.bytes > MAX_FILE_BYTES {
        return Ok(None);
    }
    Ok(open(&archive.read(file).await?, passphrase))
}

fn key(passphrase: &[u8], salt: &[u8]) -> Option<LessSafeKey> {
    let mut key = [0; 32];
    pbkdf2::derive(
        pbkdf2::PBKDF2_HMAC_SHA256,
        ITERATIONS,
        salt,
        passphrase,
        &mut key,
    );
    UnboundKey::new(&AES_256_GCM, &key)
        .ok()
        .map(LessSafeKey::new)
}

fn seal(authority: &Authority, passphrase: &[u8]) -> Option<Vec<u8>> {
    let (mut salt, mut nonce) = ([0; SALT_LEN], [0; NONCE_LEN]);
    rand::fill(&mut salt).ok()?;
    rand::fill(&mut nonce).ok()?;
    let mut body = serde_json::to_vec(authority).ok()?;
    key(passphrase, &salt)?
        .seal_in_place_append_tag(
            Nonce::assume_unique_for_key(nonce),
            Aad::from(TYPE_LINE),
            &mut body,
        )
        .ok()?;
    Some([TYPE_LINE, &salt[..], &nonce[..], &body[..]].concat())
}

fn open(file: &[u8], passphrase: &[u8]) -> Option<Authority> {
    let (salt, rest) = file
        .strip_prefix(TYPE_LINE)?
        .split_first_chunk::<SALT_LEN>()?;
    let (nonce, body) = rest.split_first_chunk::<NONCE_LEN>()?;
    let (nonce, mut body) = (Nonce::assume_unique_for_key(*nonce), body.to_vec());
    let plain = key(passphrase, salt)?.open_in_place(nonce, Aad::from(TYPE_LINE), &mut body);
    serde_json::from_slice(plain.ok()?).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn authority(certificate: &str) -> Authority {
        Authority {
            certificate: certificate.to_owned(),
            key: "PRIVATE KEY".to_owned(),
        }
    }

    #[tokio::test]
    async fn each_passphrase_opens_its_newest_copy() {
        let (archive, cluster) = (Archive::in_memory(), Uuid::from_u128(1));
        let certificate = async |passphrase: &[u8]| {
            let loaded = load(&archive, cluster, passphrase).await;
            loaded.map(|found| found.map(|authority| authority.certificate))
        };
        assert_eq!(certificate(b"old").await.unwrap(), None);
        for (name, passphrase) in [("a", b"old"), ("a", b"old"), ("b", b"old"), ("c", b"new")] {
            save(&archive, cluster, &authority(name), passphrase)
                .await
                .unwrap();
        }
        assert_eq!(copies(&archive, cluster).await.unwrap().len(), 3);
        assert_eq!(certificate(b"old").await.unwrap().as_deref(), Some("b"));
        assert_eq!(certificate(b"new").await.unwrap().as_deref(), Some("c"));
        let error = certificate(b"other").await.unwrap_err().to_string();
        assert!(error.contains("the passphrase is wrong"), "{error}");
    }

    #[test]
    fn file_hides_the_key_and_damage_is_detected() {
        let mut file = seal(&authority("a"), b"secret").unwrap();
        assert!(!String::from_utf8_lossy(&file).contains("PRIVATE KEY"));
        assert!(open(&file, b"secret") == Some(authority("a")));
        assert!(open(&file[..TYPE_LINE.len() + 3], b"secret").is_none());
        *file.last_mut().unwrap() ^= 1;
        assert!(open(&file, b"secret").is_none());
    }
}

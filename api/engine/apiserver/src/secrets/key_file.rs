//! The key file: wrapping keys as lines of base64, the newest first. A key wraps with AES Key Wrap (RFC 3394).

use super::key_tree::SecretKey;
use super::wrapping::{KeyWrapper, WrappedKey};
use aws_lc_rs::key_wrap::{AES_256, AesKek, KeyWrap};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures::future::BoxFuture;
use seams::Entropy;
use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use zeroize::Zeroizing;

/// What key wrapping adds to a key's length.
const OVERHEAD: usize = 8;

#[derive(Clone)]
pub enum KeyFile {
    /// Read at each use, so a new key needs no restart.
    Path(PathBuf),
    /// The contents, for the simulation, which has no files.
    Text(String),
}

impl fmt::Debug for KeyFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Path(path) => write!(f, "{}", path.display()),
            Self::Text(_) => f.write_str("the key file"),
        }
    }
}

impl KeyFile {
    /// Its name in a `pki/` directory.
    pub const NAME: &str = "secrets.key";

    /// The line of a new key, with its id in a comment.
    pub fn new_line(entropy: &dyn Entropy) -> String {
        let key = SecretKey::random(entropy);
        format!("{} # key {}\n", STANDARD.encode(key.0), id(&key))
    }

    pub fn exists(&self) -> bool {
        match self {
            Self::Path(path) => path.exists(),
            Self::Text(_) => true,
        }
    }

    pub fn text(&self) -> Result<Zeroizing<String>, String> {
        let text = match self {
            Self::Path(path) => text_file::read_to_string(path),
            Self::Text(text) => Ok(text.clone()),
        };
        text.map(Zeroizing::new)
            .map(|text| Zeroizing::new(text.trim_start_matches('\u{feff}').to_owned()))
            .map_err(|error| format!("failed to read {self:?}: {error}"))
    }

    /// The newest first. Never empty.
    pub fn ids(&self) -> Result<Vec<String>, String> {
        Ok(self.keys()?.iter().map(id).collect())
    }

    fn keys(&self) -> Result<Vec<SecretKey>, String> {
        let (text, mut keys) = (self.text()?, Vec::new());
        for (line, number) in text.lines().zip(1..) {
            let encoded = line.split('#').next().unwrap_or_default().trim();
            if encoded.is_empty() {
                continue;
            }
            let bytes = Zeroizing::new(STANDARD.decode(encoded).unwrap_or_default());
            let key = <[u8; 32]>::try_from(&bytes[..])
                .map_err(|_| format!("line {number} of {self:?} is not 32 bytes in base64"))?;
            keys.push(SecretKey(key));
        }
        if keys.is_empty() {
            Err(format!("{self:?} has no key"))
        } else {
            Ok(keys)
        }
    }

    fn wrap_now(&self, key: &[u8]) -> Result<WrappedKey, String> {
        let newest = self.keys()?.swap_remove(0);
        let mut ciphertext = vec![0; key.len() + OVERHEAD];
        AesKek::new(&AES_256, &newest.0)
            .and_then(|kek| kek.wrap(key, &mut ciphertext).map(drop))
            .map_err(|_| format!("failed to wrap a key with {self:?}"))?;
        Ok(WrappedKey {
            key_id: id(&newest),
            ciphertext,
            annotations: BTreeMap::new(),
        })
    }

    fn unwrap_now(&self, wrapped: &WrappedKey) -> Result<Vec<u8>, String> {
        let (keys, wanted) = (self.keys()?, &wrapped.key_id);
        let found = keys.iter().find(|key| id(key) == *wanted);
        let found = found.ok_or_else(|| format!("{self:?} does not have the key {wanted}"))?;
        let mut key = vec![0; wrapped.ciphertext.len().saturating_sub(OVERHEAD)];
        AesKek::new(&AES_256, &found.0)
            .and_then(|kek| kek.unwrap(&wrapped.ciphertext, &mut key).map(drop))
            .map_err(|_| format!("what the key {wanted} has wrapped is damaged"))?;
        Ok(key)
    }
}

fn id(key: &SecretKey) -> String {
    format!("{:016x}", key.derive(b"reckon key id").number())
}

impl KeyWrapper for KeyFile {
    fn key_id(&self) -> BoxFuture<'_, Result<String, String>> {
        Box::pin(async { Ok(self.ids()?.swap_remove(0)) })
    }

    fn wrap<'a>(&'a self, key: &'a [u8]) -> BoxFuture<'a, Result<WrappedKey, String>> {
        Box::pin(async { self.wrap_now(key) })
    }

    fn unwrap<'a>(&'a self, wrapped: &'a WrappedKey) -> BoxFuture<'a, Result<Vec<u8>, String>> {
        Box::pin(async { self.unwrap_now(wrapped) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use seams::SystemEntropy;

    #[test]
    fn the_first_key_wraps_and_any_key_unwraps() {
        let [old, new] = [(); 2].map(|()| KeyFile::new_line(&SystemEntropy));
        let both = KeyFile::Text(format!("\u{feff}# comment\n{new}\n{old}"));
        let (old, new) = (KeyFile::Text(old), KeyFile::Text(new));
        let (by_old, by_both) = (old.wrap_now(&[7; 32]), both.wrap_now(&[8; 32]));
        let (by_old, by_both) = (by_old.unwrap(), by_both.unwrap());
        assert_eq!(both.unwrap_now(&by_old).unwrap(), [7; 32]);
        assert_eq!(new.unwrap_now(&by_both).unwrap(), [8; 32]);
        let error = new.unwrap_now(&by_old).unwrap_err();
        assert!(error.ends_with(&format!("does not have the key {}", by_old.key_id)));
    }

    #[test]
    fn errors_name_the_line_and_not_its_contents() {
        for (text, expected) in [
            ("# only a comment", "the key file has no key"),
            (
                "\nc2hvcnQ=",
                "line 2 of the key file is not 32 bytes in base64",
            ),
            ("!", "line 1 of the key file is not 32 bytes in base64"),
        ] {
            assert_eq!(KeyFile::Text(text.into()).ids().unwrap_err(), expected);
        }
    }
}

//! Reads a server's keys and configuration files for its bundle, and notices those that are lost.

use super::needed::secrets_key_id;
use super::{Bundle, BundleEntry, RecoveryKey, ServerSettings, SharedSettings};
use apiserver::secrets::KeyFile;
use eventstore::View;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

/// A longer configuration file is left out.
const MAX_FILE_BYTES: u64 = 256 << 10;

/// What a bundle's [`SharedSettings`] are made from.
pub struct SharedSources {
    pub overrides: Vec<String>,
    pub paths: BTreeSet<String>,
}

pub struct Sources {
    pub settings: ServerSettings,
    /// None until the log holds the cluster's settings.
    pub shared: Box<dyn Fn() -> Option<SharedSources> + Send + Sync>,
    /// The CA's certificate, beside which are the recovery key's files.
    pub ca_file: PathBuf,
    pub ca_key_file: Option<PathBuf>,
    pub secrets_key_file: Option<KeyFile>,
    /// The CA's certificates and key that are in use, as PEM.
    pub ca: Box<dyn Fn() -> (String, Option<String>) + Send + Sync>,
    /// The digest of each public key in such certificates. The first CA signs.
    pub ca_ids: fn(&[u8]) -> Vec<String>,
}

impl Sources {
    /// Names the keys that a bundle of `view` has.
    pub(super) fn keys_of(&self, bundle: &Bundle, view: &View) -> BundleEntry {
        let signer = self.trusted_cas(bundle).into_iter().next();
        BundleEntry {
            ca: bundle.ca_digest(),
            ca_id: signer.filter(|_| bundle.ca_key.is_some()),
            secrets_key: secrets_key_id(view).filter(|_| bundle.secrets_key.is_some()),
            ..BundleEntry::default()
        }
    }

    pub(super) fn trusted_cas(&self, bundle: &Bundle) -> Vec<String> {
        (self.ca_ids)(bundle.ca_certificate.as_bytes())
    }

    /// `files` has the files as last read, by path, so that one that is deleted stays in the bundle.
    pub(super) fn bundle(&self, view: &View, files: &mut BTreeMap<String, String>) -> Bundle {
        let mut read = |path: &String| {
            let fits =
                std::fs::metadata(path).is_ok_and(|it| it.is_file() && it.len() <= MAX_FILE_BYTES);
            if fits && let Ok(text) = text_file::read_to_string(path) {
                files.insert(path.clone(), text);
            }
            files.get(path).cloned()
        };

        let of_flags = self.settings.file_flags.iter();
        let of_flags = of_flags.filter_map(|(flag, path)| Some((flag.clone(), read(path)?)));
        let of_flags = of_flags.collect();
        let shared = (self.shared)().map(|SharedSources { overrides, paths }| {
            let files = paths.iter().filter_map(|it| Some((it.clone(), read(it)?)));
            let files = files.collect();
            SharedSettings { overrides, files }
        });

        let (ca_certificate, ca_key) = (self.ca)();
        let id = secrets_key_id(view);
        Bundle {
            settings: self.settings.clone(),
            files: of_flags,
            shared,
            ca_certificate,
            ca_key,
            secrets_key: id.and_then(|id| self.secrets_key(&id).ok()),
        }
    }

    /// The key file's line with this key.
    fn secrets_key(&self, id: &str) -> Result<String, String> {
        let file = self.secrets_key_file.as_ref();
        let file = file.ok_or("no key file is configured")?;
        // One bad line makes the file unusable at the next start.
        file.ids()?;
        let text = file.text()?;
        let mut lines = text.lines().map(|line| format!("{line}\n"));
        lines
            .find(|line| {
                KeyFile::Text(line.clone())
                    .ids()
                    .is_ok_and(|ids| ids == [id])
            })
            .ok_or_else(|| format!("{file:?} does not have the key {id}"))
    }

    /// The key for a cluster that has none.
    pub(super) fn first_public_key(&self) -> Result<Option<String>, String> {
        let path = self.ca_file.with_file_name(RecoveryKey::PUBLIC_FILE);
        if !path.exists() {
            return Ok(None);
        }
        let text = text_file::read_to_string(&path).map_err(|error| error.to_string());
        let key = text.and_then(|text| super::key::validate(&text));
        key.map(Some)
            .map_err(|why| format!("{}: {why}", path.display()))
    }

    /// The key files that the next start would miss, each with its remedy. Only a current view tells which key the Secrets need.
    pub fn lost_keys(&self, view: Option<&View>) -> Vec<String> {
        let id = view.and_then(secrets_key_id);
        let secrets = id.and_then(|id| self.secrets_key(&id).err()).map(|why| {
            format!(
                "the key file of the Secrets is lost: {why}. Do not restart this server. Copy the file from another server, or \
                 run 'reckon backup restore-keys'; without either, run 'reckon secrets new-key FILE', copy that file to every server, and run 'reckon secrets rotate'"
            )
        });
        let ca = self.ca_key_file.as_ref().filter(|path| !path.exists());
        let ca = ca.map(|path| {
            format!(
                "the CA's key file {} is lost. Do not restart this server. Copy the file from another server, or run 'reckon \
                 backup restore-keys'; without either, join a new server with a server token, which gives it the key",
                path.display()
            )
        });
        secrets.into_iter().chain(ca).collect()
    }
}

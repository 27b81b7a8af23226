//! Opens a backup's bundles with the recovery key.
//!
//! Anyone who can write to the backup can encrypt to the public key, so only what the history confirms is used: a bundle by its digest,
//! or else its CA by the certificate in such a bundle, and its key of the Secrets by unwrapping what the history has wrapped.

use super::authority::Authority;
use super::tail::Tail;
use super::{Archive, ArchiveError, bundles, keyring};
use crate::recovery_key::{Bundle, BundleEntry, Record, RecoveryKey};
use apiserver::secrets::records::State;
use apiserver::secrets::{KeyFile, KeyWrapper, KeyringHeader, Provider};
use bytes::Bytes;
use replica::membership::stored;
use std::collections::{BTreeMap, BTreeSet};
use uuid::Uuid;

/// What the recovery key has opened.
#[derive(Default)]
pub struct Opened {
    /// The id of that key.
    pub key_id: Option<String>,
    /// In the order of the servers' names.
    pub servers: Vec<Bundle>,
    pub ca: Option<Authority>,
    /// The history says that a bundle has the CA, but that bundle was not opened.
    pub expects_ca: bool,
    /// The wrapping key of the newest copy in `keyring`, and then those of the older ones.
    pub secrets_key: Option<KeyFile>,
    /// The copies of the keyring, oldest first.
    pub keyring: Vec<Bytes>,
    /// The bundles that the history names, and that could not be opened.
    pub warnings: Vec<String>,
}

pub async fn unlock(
    archive: &Archive,
    cluster: Uuid,
    key: &RecoveryKey,
) -> Result<Opened, ArchiveError> {
    let tail = Tail::read(archive, cluster, &[Record::key(), State::key()]).await?;
    let record = tail
        .get(&Record::key())
        .and_then(|it| Record::read(it, cluster));
    let record = record.ok_or_else(|| {
        ArchiveError::Refused(format!(
            "cluster {cluster} had no recovery key when this backup ended; use --secrets-key-file and --passphrase-file instead"
        ))
    })?;
    let active = match tail.get(&State::key()).and_then(stored::spec) {
        Some(State::On(active)) => Some(active),
        _ => None,
    };
    let mut opened = Opened {
        key_id: Some(key.id()),
        ..Opened::default()
    };
    let bundles = open_all(archive, &record, key, &mut opened).await?;
    let recorded_cas = Vec::from_iter(record.bundles.values().filter(|it| it.ca.is_some()));
    let is_opened = |entry: &&BundleEntry| bundles.iter().any(|it| it.ca_digest() == entry.ca);
    opened.expects_ca = !recorded_cas.is_empty() && !recorded_cas.iter().any(is_opened);
    opened.ca = find_ca(&recorded_cas, &bundles, &opened.servers);
    let mut lines = BTreeMap::new();
    for line in bundles.iter().filter_map(|it| it.secrets_key.as_ref()) {
        let file = KeyFile::Text(line.clone());
        let is_recorded = opened
            .servers
            .iter()
            .any(|it| it.secrets_key.as_ref() == Some(line));
        let is_active = match &active {
            Some(active) => file.unwrap(&active.wrapped).await.is_ok(),
            None => false,
        };
        if (is_recorded || is_active)
            && let Ok([id]) = file.ids().as_deref()
        {
            lines.insert(id.clone(), line.clone());
        }
    }
    if opened.servers.is_empty() && opened.ca.is_none() && lines.is_empty() {
        return Err(nothing_opened(&record, key, &opened.warnings));
    }
    opened.keyring = keyring::load(archive, cluster).await?;
    let active_of = |copy: &Bytes| KeyringHeader::read(copy).ok().map(|it| it.active);
    // A later copy is of a rotation that the history does not have.
    if let Some(last) = opened
        .keyring
        .iter()
        .rposition(|copy| active.is_some() && active_of(copy) == active)
    {
        opened.keyring.truncate(last + 1);
    }
    let used = opened
        .keyring
        .iter()
        .rev()
        .filter_map(active_of)
        .chain(active);
    let used = used.filter(|active| active.provider == Provider::KeyFile);
    let text: String = used
        .filter_map(|active| lines.remove(&active.wrapped.key_id))
        .collect();
    opened.secrets_key = (!text.is_empty()).then_some(KeyFile::Text(text));
    Ok(opened)
}

/// The CA of any bundle, if the servers still trust it. Without a server's bundle, only the record can confirm it.
fn find_ca(recorded: &[&BundleEntry], bundles: &[Bundle], servers: &[Bundle]) -> Option<Authority> {
    let confirmed = bundles.iter().filter_map(|bundle| {
        let ca = Authority {
            certificate: bundle.ca_certificate.clone(),
            key: bundle.ca_key.clone()?,
        };
        let entries = recorded.iter().filter(|it| it.ca == bundle.ca_digest());
        let sealed_after = entries.map(|entry| entry.after).max();
        let is_confirmed = match servers {
            [] => sealed_after.is_some(),
            _ => servers
                .iter()
                .any(|it| ca.is_in(it.ca_certificate.as_bytes())),
        };
        is_confirmed.then_some((sealed_after, ca))
    });
    // While a CA is replaced, the bundle that was sealed last is furthest along.
    let newest = confirmed.max_by_key(|(sealed_after, _)| *sealed_after);
    newest.map(|(_, ca)| ca)
}

/// Every bundle that the key opens. Adds the servers' current ones to `opened`, or else a warning.
async fn open_all(
    archive: &Archive,
    record: &Record,
    key: &RecoveryKey,
    opened: &mut Opened,
) -> Result<Vec<Bundle>, ArchiveError> {
    for (server, entry) in record.servers() {
        let file = bundles::read(archive, record.cluster, &entry.file_name()).await?;
        let other_key = || format!("its bundle is for the recovery key {}", entry.key_id);
        match file.and_then(|file| Bundle::open(&file, key).ok_or_else(other_key)) {
            Ok(bundle) => opened.servers.push(bundle),
            Err(why) => opened
                .warnings
                .push(format!("the settings of {server} are unknown: {why}")),
        }
    }
    let recorded = BTreeSet::from_iter(record.servers().map(|(_, entry)| entry.file_name()));
    let mut all = opened.servers.clone();
    for file in bundles::list(archive, record.cluster).await? {
        if let Some(name) = file.name.filename().filter(|it| !recorded.contains(*it))
            && let Ok(file) = bundles::read(archive, record.cluster, name).await?
        {
            all.extend(Bundle::open(&file, key));
        }
    }
    Ok(all)
}

fn nothing_opened(record: &Record, key: &RecoveryKey, warnings: &[String]) -> ArchiveError {
    let (cluster, wanted, given) = (record.cluster, record.key_id(), key.id());
    ArchiveError::Refused(match (wanted == given, warnings) {
        (false, _) => format!(
            "wrong recovery key: the backup of cluster {cluster} is for the key {wanted}, and this key is {given}"
        ),
        (true, []) => format!(
            "the backup of cluster {cluster} ends before any server had made a bundle for the recovery key"
        ),
        (true, _) => format!(
            "the recovery key opens nothing in the backup of cluster {cluster}: {}",
            warnings.join("; ")
        ),
    })
}

//! The keyring in a backup: the keys of its Secrets, encrypted under a key that no backup has.
//!
//! Copies are `<cluster id>/keyring/<revision>`. A new copy is written before the events that need it. The older ones, which have the keys
//! that were shredded since, are deleted only once the backup has the shred's event, and so a readable current version.

use super::{Archive, ArchiveError, StoredFile};
use apiserver::secrets::records::{self, State};
use apiserver::secrets::{Keyring, KeyringHeader, SECRETS};
use bytes::Bytes;
use eventstore::View;
use futures::TryStreamExt;
use object_store::path::Path;
use replica::Replica;
use std::collections::BTreeMap;
use uuid::Uuid;

/// The newest copies that are read, or deleted, at once.
const MAX_COPIES: usize = 64;

/// What a writer of the archive has done about the keyring.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Saved {
    /// The archive has a copy of this revision or a later one. 0: it may have none.
    pub revision: u64,
    may_have_older: bool,
}

impl Saved {
    /// Adds a copy, unless the archive has a sound one that is as new.
    pub async fn add(archive: &Archive, cluster: Uuid, file: Bytes) -> Result<Self, ArchiveError> {
        let revision = KeyringHeader::read(&file)
            .map_err(ArchiveError::Source)?
            .revision;
        let saved = Self {
            revision,
            may_have_older: true,
        };
        for (_, copy) in list(archive, cluster).await?.split_off(&revision) {
            match KeyringHeader::read(&archive.read(&copy).await?) {
                Ok(_) => return Ok(saved),
                Err(_) => archive.remove([copy]).await?,
            }
        }
        let name = folder(archive, cluster).join(format!("{revision:020}"));
        archive.put_new(&name, file.into()).await?;
        saved.read_back(archive, cluster).await?;
        Ok(saved)
    }

    /// Whether the copy of this revision is sound, or none is needed. It takes no listing.
    pub async fn is_intact(&self, archive: &Archive, cluster: Uuid) -> Result<bool, ArchiveError> {
        if self.revision == 0 {
            return Ok(true);
        }
        let name = folder(archive, cluster).join(format!("{:020}", self.revision));
        match archive.read(&StoredFile { name, bytes: 0 }).await {
            Err(error) if error.is_not_found() => Ok(false),
            file => Ok(KeyringHeader::read(&file?).is_ok()),
        }
    }

    /// Fails unless the archive has a sound copy that is as new.
    async fn read_back(&self, archive: &Archive, cluster: Uuid) -> Result<(), ArchiveError> {
        let copies = load(archive, cluster).await?;
        let mut headers = copies.iter().flat_map(|copy| KeyringHeader::read(copy));
        if headers.any(|header| header.revision >= self.revision) {
            Ok(())
        } else {
            Err(ArchiveError::Refused(format!(
                "{}: the keyring of revision {} was written, but cannot be read back; the older copies were kept",
                folder(archive, cluster),
                self.revision
            )))
        }
    }

    /// Deletes the older copies, if the archive's events reach as far as this one.
    pub async fn retire_older(
        &mut self,
        archive: &Archive,
        cluster: Uuid,
        archived: u64,
    ) -> Result<(), ArchiveError> {
        if self.may_have_older && archived >= self.revision {
            let mut older = list(archive, cluster).await?;
            let has_more = older.len() == MAX_COPIES;
            older.retain(|revision, _| *revision < self.revision);
            if !older.is_empty() {
                self.read_back(archive, cluster).await?;
            }
            archive.remove(older.into_values()).await?;
            self.may_have_older = has_more;
        }
        Ok(())
    }
}

/// The copies, oldest first. Empty: the cluster has had no encrypted Secret.
pub async fn load(archive: &Archive, cluster: Uuid) -> Result<Vec<Bytes>, ArchiveError> {
    let mut files = Vec::new();
    for copy in list(archive, cluster).await?.values() {
        match archive.read(copy).await {
            // A newer copy has just replaced it.
            Err(error) if error.is_not_found() => {}
            file => files.push(file?),
        }
    }
    Ok(files)
}

/// What is wrong with each damaged copy. It needs no key.
pub(super) async fn damaged(archive: &Archive, cluster: Uuid) -> Result<Vec<String>, ArchiveError> {
    let (files, folder) = (load(archive, cluster).await?, folder(archive, cluster));
    let errors = files
        .iter()
        .filter_map(|file| KeyringHeader::read(file).err());
    Ok(errors.map(|error| format!("{folder}: {error}")).collect())
}

/// Says so if a history that ends with `end` needs a copy that the archive lacks.
pub(super) async fn missing(
    archive: &Archive,
    cluster: Uuid,
    end: &View,
) -> Result<Option<String>, ArchiveError> {
    let (State::On(active), Some(record)) = (State::of(end), end.get(&State::key())) else {
        return Ok(None);
    };
    let copies = load(archive, cluster).await?;
    let mut headers = copies.iter().flat_map(|copy| KeyringHeader::read(copy));
    let has_it =
        headers.any(|header| header.active == active || header.revision > record.revision());
    Ok((!has_it && end.last_change(SECRETS) > 0).then(|| {
        format!(
            "{}: the keyring under the key {} is missing, so the Secrets cannot be restored; back up again",
            folder(archive, cluster),
            active.wrapped.key_id
        )
    }))
}

/// A server's keyring, if backups need one and it is newer than revision `after`. An error: the file lags behind the server's state.
pub(super) fn of_server(replica: &Replica, after: u64) -> Result<Option<Bytes>, String> {
    let view = replica.view();
    let revision = records::last_change(&view);
    if revision <= after || view.last_change(SECRETS) == 0 {
        return Ok(None);
    }
    let State::On(active) = State::of(&view) else {
        return Ok(None);
    };
    let file = replica.seams().directory.read_file(Keyring::FILE);
    let file = file.map_err(|error| error.to_string())?.unwrap_or_default();
    match KeyringHeader::read(&file) {
        Ok(header) if header.revision >= revision && header.active == active => {
            Ok(Some(file.into()))
        }
        _ => Err(format!(
            "{} does not have the current keys of the Secrets; see 'reckon secrets status'",
            replica.name()
        )),
    }
}

fn folder(archive: &Archive, cluster: Uuid) -> Path {
    archive.folder(cluster).join("keyring")
}

async fn list(archive: &Archive, cluster: Uuid) -> Result<BTreeMap<u64, StoredFile>, ArchiveError> {
    let mut copies = BTreeMap::new();
    let mut files = archive.store.list(Some(&folder(archive, cluster)));
    while let Some(file) = files.try_next().await.map_err(archive.failed())? {
        if let Some(revision) = file.location.filename().and_then(|name| name.parse().ok()) {
            let (name, bytes) = (file.location, file.size);
            copies.insert(revision, StoredFile { name, bytes });
        }
        if copies.len() > MAX_COPIES {
            copies.pop_first();
        }
    }
    Ok(copies)
}

#[cfg(test)]
mod tests {
    use super::*;
    use apiserver::secrets::{KeyFile, Wrappers};
    use eventstore::{Beginning, Object, Salt, Stamps, Time};
    use seams::SystemEntropy;
    use std::sync::Arc;

    async fn file(revision: u64) -> Bytes {
        let wrappers = Wrappers {
            key_file: Some(Arc::new(KeyFile::Text(KeyFile::new_line(&SystemEntropy)))),
            kms: None,
        };
        let mut keyring = Keyring::generate(1, &wrappers, &SystemEntropy)
            .await
            .unwrap();
        let stamps = Stamps {
            uid: Uuid::nil(),
            revision,
            created: Time::from_s(0),
            deletion: None,
        };
        let body = eventstore::Body::of_claim("cluster", &Default::default());
        let mut state = eventstore::State::begin(Beginning::default());
        state.insert_base_object(Object::stamp(State::key(), &body, stamps, Salt::default()));
        keyring.erase_shredded(state.view());
        keyring.to_file(&SystemEntropy).into()
    }

    #[tokio::test]
    async fn an_older_copy_stays_until_the_events_reach_the_newer() {
        let (archive, cluster) = (Archive::in_memory(), Uuid::from_u128(1));
        // The copy that is added; how far the events reach; the copies afterwards.
        let rows: [(u64, u64, &[u64]); 4] =
            [(2, 5, &[2]), (9, 8, &[2, 9]), (9, 9, &[9]), (2, 9, &[9])];
        for (revision, archived, expected) in rows {
            let mut saved = Saved::add(&archive, cluster, file(revision).await)
                .await
                .unwrap();
            saved
                .retire_older(&archive, cluster, archived)
                .await
                .unwrap();
            let copies = list(&archive, cluster).await.unwrap();
            assert_eq!(Vec::from_iter(copies.into_keys()), expected);
        }
    }

    #[tokio::test]
    async fn a_damaged_copy_is_reported_and_replaced() {
        let (archive, cluster) = (Archive::in_memory(), Uuid::from_u128(1));
        let name = folder(&archive, cluster).join(format!("{:020}", 2));
        archive
            .put_new(&name, file(2).await.slice(1..).into())
            .await
            .unwrap();
        assert_eq!(damaged(&archive, cluster).await.unwrap().len(), 1);
        Saved::add(&archive, cluster, file(2).await).await.unwrap();
        assert!(damaged(&archive, cluster).await.unwrap().is_empty());
    }
}

//! The recorded certificates of a user, each with the event that issued it and the revocation that ended it.

use std::collections::BTreeMap;

use apiserver::access_log::UserCertificate;
use eventstore::{Envelope, Key, Time, View};
use eventstore_disk::{ReadError, Store};
use protocol::RevocationNote;
use replica::keys::REVOCATIONS;
use replica::membership::stored;
use serde::Deserialize;

/// The newest of one user that are read.
pub(crate) const MAX_CERTIFICATES: usize = 200;

/// The stored form, which the package `security` writes.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Revocation {
    /// One entry, such as `user` with its name.
    target: BTreeMap<String, String>,
    keys: Vec<String>,
    at_ms: i64,
    by: String,
    reason: String,
}

pub(crate) struct Certificate {
    pub record: UserCertificate,
    /// None if its event has been pruned.
    pub issued: Option<Envelope>,
}

impl Revocation {
    /// Oldest first.
    pub fn all(view: &View) -> Vec<Self> {
        let objects = view.list(REVOCATIONS, None);
        objects.filter_map(|object| stored::spec(object)).collect()
    }

    pub fn time(&self) -> Time {
        Time::from_ms(self.at_ms)
    }

    pub fn names_user(&self, user: &str) -> bool {
        self.target.get("user").is_some_and(|name| name == user)
    }

    pub fn covers(&self, certificate: &Certificate) -> bool {
        let record = &certificate.record;
        let is_earlier = certificate
            .issued
            .as_ref()
            .is_none_or(|it| it.time <= self.time());
        self.keys.contains(&record.key)
            || self.target.get("serial") == Some(&record.serial)
            || (self.names_user(&record.user) && is_earlier)
    }

    pub fn note(&self) -> RevocationNote {
        let targets = self.target.iter().map(|(sort, name)| match sort.as_str() {
            "removedServer" => format!("server/{name}"),
            sort => format!("{sort}/{name}"),
        });
        RevocationNote {
            target: targets.collect(),
            time: self.time().milli(),
            by: self.by.clone(),
            reason: self.reason.clone(),
        }
    }
}

impl Certificate {
    /// Those that were issued up to a revision, newest first. `key` is from [`UserCertificate::key`].
    pub fn all(store: &Store, key: &Key, revision: u64) -> Result<Vec<Self>, ReadError> {
        let versions = store.history(key, Some(revision + 1), MAX_CERTIFICATES)?;
        let pruned = match versions.last() {
            Some(oldest) => oldest.before.clone(),
            None => store.object_at(key, revision)?,
        };
        let known = versions
            .iter()
            .map(|version| (version.after.clone(), Some(version.event.envelope.clone())));
        let certificates = known
            .chain([(pruned, None)])
            .filter_map(|(object, issued)| {
                let record = stored::spec(&*object?)?;
                Some(Self { record, issued })
            });
        Ok(certificates.collect())
    }

    pub fn expires(&self) -> Time {
        Time::parse(&self.record.expires).unwrap_or_default()
    }
}

/// The revocation that an event has recorded, if it is one.
pub(crate) fn revocation_in(
    store: &Store,
    event: &Envelope,
) -> Result<Option<RevocationNote>, ReadError> {
    let mut records = event.happened.changes().iter();
    let Some(record) = records.find(|record| record.key.resource == REVOCATIONS) else {
        return Ok(None);
    };
    let object = store.change_objects(record)?.after;
    let revocation = object.and_then(|object| stored::spec::<Revocation>(&object));
    Ok(revocation.map(|it| it.note()))
}

//! Finds Helm's installs, upgrades, rollbacks and uninstalls.
//!
//! Helm marks a record as pending or uninstalling before it changes anything, and writes it again at the end. The operation is what the same
//! user and client did to the release's objects, hooks and records between those two writes.

use std::fmt;
use std::sync::Arc;

use eventstore::{Actor, Digest, Key, Object};
use types::json::text;
use uuid::Uuid;

use super::Rights;
use super::record::{self, HelmRecord, PREFIX, RECORD_STORAGE};
use crate::history::{Read, retained};
use crate::reader::Reader;
use crate::version::Version;

/// The records that are listed. Helm keeps ten of a release by default. With more than this, a write gets no operation.
const MAX_RECORDS: usize = 300;
/// The writes of a record during one operation. Helm makes one for each hook.
const MAX_RECORD_WRITES: usize = 256;
/// Helm deletes the oldest records just before it creates a new one.
const MAX_TRIM_MS: i64 = 10_000;
/// A mirror watches each resource by itself, so it may record a write this many revisions after the end of its operation.
const MIRROR_LAG: u64 = 1_000;
/// The bits of an id that hold the revision of the operation's start. The others have the UUID's version, its variant and a digest.
const REVISION_MASK: u128 = (1 << 62) - 1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HelmAction {
    Install,
    Upgrade,
    Rollback,
    Uninstall,
}

impl HelmAction {
    /// The action that a record shows as under way.
    fn of(record: &Object) -> Option<Self> {
        match record::status(record).as_str() {
            "pending-install" => Some(Self::Install),
            "pending-upgrade" => Some(Self::Upgrade),
            "pending-rollback" => Some(Self::Rollback),
            "uninstalling" => Some(Self::Uninstall),
            _ => None,
        }
    }
}

impl fmt::Display for HelmAction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Install => "install",
            Self::Upgrade => "upgrade",
            Self::Rollback => "rollback",
            Self::Uninstall => "uninstall",
        })
    }
}

#[derive(Clone)]
pub struct Helm {
    pub namespace: String,
    pub release: String,
    /// The version that was written or uninstalled.
    pub version: u64,
    pub action: HelmAction,
    /// The write of the record by which it began.
    pub start: Version,
    /// The last revision that can belong to it. `u64::MAX` while it runs, or if it was killed and nothing has followed.
    last: u64,
}

/// How an object says which release it belongs to.
enum Mark {
    Release {
        namespace: String,
        name: String,
    },
    /// A hook names no release.
    Hook,
}

/// Such as `Helm upgrade shop v2`.
impl fmt::Display for Helm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Helm {} {} v{}", self.action, self.release, self.version)
    }
}

impl Helm {
    /// It has the revision of the start, so that no search is needed, and a digest of that request, so that it means nothing in another
    /// cluster. This form is frozen.
    pub fn id(&self) -> Uuid {
        let event = &self.start.event;
        let digest = Digest::of(&[b"helm", event.id.uuid.as_bytes()]);
        let mut bytes = u128::from(event.last).to_be_bytes();
        bytes[..8].copy_from_slice(&digest.0[..8]);
        uuid::Builder::from_custom_bytes(bytes).into_uuid()
    }

    /// None if it is the id of something else. Fails if its history is gone.
    pub fn with_id(reader: &Reader, id: Uuid) -> Read<Option<Self>> {
        let revision = (id.as_u128() & REVISION_MASK) as u64;
        if id.get_version_num() != 8 || !(1..=reader.view().revision).contains(&revision) {
            return Ok(None);
        }

        for write in reader.changes_at(revision)? {
            if let Some(helm) = Self::begun_by(reader, &write)?.filter(|it| it.id() == id) {
                return Ok(Some(helm));
            }
        }
        Ok(None)
    }

    /// The last operation on a release that began up to the revision `until`, whether it was undone or not.
    pub fn last_of(
        reader: &Reader,
        namespace: &str,
        release: &str,
        until: u64,
    ) -> Read<Option<Self>> {
        let is_record =
            |key: &Key| HelmRecord::of(key).is_some_and(|it| it.is_of(namespace, release));
        let view = reader.view();
        let live = RECORD_STORAGE
            .iter()
            .flat_map(|it| view.list(it, Some(namespace)));
        let newest = live
            .filter(|it| is_record(&it.key))
            .map(|it| it.revision())
            .max();
        let range = view.retention.horizon() + 1..=newest.unwrap_or(until).min(until);

        let mut found = None;
        reader.scan_events(range, |event| {
            if let Some(write) = reader
                .versions_of(&event)
                .find(|it| is_record(&it.record.key))
            {
                found = Self::begun_by(reader, &write)?;
            }
            Ok(found.is_none())
        })?;
        Ok(found)
    }

    /// Its writes up to the revision `until`, oldest first, with those of Helm's records.
    pub fn writes(&self, reader: &Reader, until: u64) -> Read<Vec<Version>> {
        let last = self.last.min(until).min(reader.view().revision);
        let mut writes = reader.scan_changes(self.start.event.first..=last, |write| {
            if !self.may_have(write) {
                return Ok(false);
            }
            Ok(Mark::of(reader, write)?.is_some_and(|mark| self.has(write, &mark)))
        })?;

        writes.extend(self.trimmed_records(reader)?);
        writes.sort_by_key(|it| it.record.revision);
        Ok(writes)
    }

    /// On a mirror, only Helm can change the records and the objects together. None elsewhere, and once Helm has deleted this record.
    pub fn command_in_source(&self, reader: &Reader, rights: &dyn Rights) -> Option<String> {
        let (view, start) = (reader.view(), &self.start.record);
        let is_live = view.get(&start.key).is_some_and(|it| it.uid() == start.uid);
        if !rights.is_mirror() || !is_live {
            return None;
        }

        let is_known = |key: &Key| {
            HelmRecord::of(key).is_some_and(|it| it.version <= self.version) && rights.sees(key)
        };
        let records = view.list(&start.key.resource, Some(self.namespace.as_str()));
        let records = records.filter(|it| is_known(&it.key)).map(|it| &**it);
        Some(record::helm_command(
            &self.namespace,
            &self.release,
            records,
        ))
    }

    /// `known` are tried first.
    pub(super) fn of(reader: &Reader, write: &Version, known: &[Self]) -> Read<Option<Self>> {
        if !is_request(write) {
            return Ok(None);
        }
        let Some(mark) = Mark::of(reader, write)? else {
            return Ok(None);
        };
        let has_write = |helm: &Self| helm.may_have(write) && helm.has(write, &mark);
        if let Some(known) = known.iter().find(|it| has_write(it)) {
            return Ok(Some(known.clone()));
        }

        let may_be_late = HelmRecord::of(&write.record.key).is_some() || is_mirrored(write);
        for record in mark.candidates(reader, write)? {
            if !may_be_late && HelmAction::of(&record).is_none() {
                continue;
            }
            if let Some(helm) = Self::last_on_record(reader, &record)?.filter(has_write) {
                return Ok(Some(helm));
            }
            if let Some(helm) = Self::after_trim(reader, write, &record.key)? {
                return Ok(Some(helm));
            }
        }
        Ok(None)
    }

    /// None unless the write marks a record for an action that the record did not show before.
    fn begun_by(reader: &Reader, write: &Version) -> Read<Option<Self>> {
        let Some(record) = HelmRecord::of(&write.record.key).filter(|_| is_request(write)) else {
            return Ok(None);
        };
        let change = reader.change(&write.record)?;
        let action = change.after.as_deref().and_then(HelmAction::of);
        let earlier = change.before.as_deref().and_then(HelmAction::of);
        let Some(action) = action.filter(|it| Some(*it) != earlier) else {
            return Ok(None);
        };

        Ok(Some(Self {
            namespace: record.namespace.to_owned(),
            release: record.release.to_owned(),
            version: record.version,
            action,
            start: write.clone(),
            last: last_revision(reader, write, action)?,
        }))
    }

    /// The last operation that began on this record, up to this version of it.
    fn last_on_record(reader: &Reader, record: &Object) -> Read<Option<Self>> {
        let writes = reader.lineage(&record.key, record.revision(), 0);
        for write in writes.take(MAX_RECORD_WRITES) {
            if let Some(helm) = Self::begun_by(reader, &write?)? {
                return Ok(Some(helm));
            }
        }
        Ok(None)
    }

    /// The operation for which `write` deleted an old record. `newest` is the release's newest record at that time.
    fn after_trim(reader: &Reader, write: &Version, newest: &Key) -> Read<Option<Self>> {
        if write.is_alive() || HelmRecord::of(&write.record.key).is_none() {
            return Ok(None);
        }
        let Some(creation) = next_record(reader, newest, write.record.revision)? else {
            return Ok(None);
        };
        Ok(Self::begun_by(reader, &creation)?.filter(|it| it.has_trimmed(write)))
    }

    /// The deletions of old records that made room for this operation's.
    fn trimmed_records(&self, reader: &Reader) -> Read<Vec<Version>> {
        let mut deletions = Vec::new();
        if self.action == HelmAction::Uninstall || self.version == 1 {
            return Ok(deletions);
        }

        let start = &self.start.event;
        let earlier = reader.view().retention.horizon() + 1..=start.first - 1;
        reader.scan_events(earlier, |event| {
            let mut writes = reader.versions_of(&event);
            match writes.find(|it| self.record(it).is_some()) {
                Some(write) if self.has_trimmed(&write) => deletions.push(write),
                Some(_) => return Ok(false),
                None => {}
            }
            Ok(start.time.since_ms(event.time) <= MAX_TRIM_MS)
        })?;
        Ok(deletions)
    }

    fn has_trimmed(&self, write: &Version) -> bool {
        !write.is_alive()
            && self
                .record(write)
                .is_some_and(|it| it.version < self.version)
            && self.start.event.time.since_ms(write.event.time) <= MAX_TRIM_MS
            && is_same_author(&self.start, write)
    }

    /// Whether the time and the author fit. It reads nothing.
    fn may_have(&self, write: &Version) -> bool {
        (self.start.event.first..=self.last).contains(&write.event.last)
            && is_request(write)
            && is_same_author(&self.start, write)
    }

    fn has(&self, write: &Version, mark: &Mark) -> bool {
        // Apart from an uninstall, it is the next operation that deletes records.
        if self.record(write).is_some() && !write.is_alive() {
            return self.action == HelmAction::Uninstall;
        }
        match mark {
            Mark::Release { namespace, name } => {
                *namespace == self.namespace && *name == self.release
            }
            Mark::Hook => *write.record.key.namespace == *self.namespace,
        }
    }

    /// Some if the write is to a record of this release.
    fn record<'a>(&self, write: &'a Version) -> Option<HelmRecord<'a>> {
        HelmRecord::of(&write.record.key).filter(|it| it.is_of(&self.namespace, &self.release))
    }
}

impl Mark {
    fn of(reader: &Reader, write: &Version) -> Read<Option<Self>> {
        let key = &write.record.key;
        if let Some(record) = HelmRecord::of(key) {
            return Ok(Some(Self::Release {
                namespace: record.namespace.to_owned(),
                name: record.release.to_owned(),
            }));
        }

        let change = reader.change(&write.record)?;
        for object in change.after.iter().chain(&change.before) {
            let annotations = reader.annotations(object);
            if let Some(name) = annotations["meta.helm.sh/release-name"].as_str() {
                return Ok(Some(Self::Release {
                    namespace: text(&annotations["meta.helm.sh/release-namespace"]).to_owned(),
                    name: name.to_owned(),
                }));
            }
            if annotations["helm.sh/hook"].is_string() {
                return Ok(Some(Self::Hook));
            }
        }
        Ok(None)
    }

    /// The records, as they were at the write, whose operation it may belong to: the release's newest, or for a hook all that are in use.
    fn candidates(&self, reader: &Reader, write: &Version) -> Read<Vec<Arc<Object>>> {
        let (namespace, prefix) = match self {
            Self::Release { namespace, name } => (namespace.as_str(), format!("{PREFIX}{name}.v")),
            Self::Hook => (&*write.record.key.namespace, PREFIX.to_owned()),
        };
        let revision = match write.record.hash {
            Some(_) => write.event.last,
            None => write.event.first - 1,
        };

        let mut candidates = Vec::new();
        if namespace.is_empty() {
            return Ok(candidates);
        }
        for resource in RECORD_STORAGE {
            let prefix = Key::new(resource, namespace, prefix.as_str());
            // Secrets may have a shorter retention than ConfigMaps.
            let records = retained(reader.list_at(&prefix, revision, MAX_RECORDS + 1))?;
            let records = records.filter(|it| it.len() <= MAX_RECORDS);
            let records = records.into_iter().flatten();
            match self {
                Self::Release { name, .. } => {
                    let version = |object: &Arc<Object>| {
                        let record = HelmRecord::of(&object.key)?;
                        record.is_of(namespace, name).then_some(record.version)
                    };
                    candidates.extend(records.max_by_key(version));
                }
                Self::Hook => candidates.extend(records.filter(|it| HelmAction::of(it).is_some())),
            }
        }
        Ok(candidates)
    }
}

/// The revision at which the record stops showing the action. An operation that was killed lasts until the next one begins.
fn last_revision(reader: &Reader, start: &Version, action: HelmAction) -> Read<u64> {
    let key = &start.record.key;
    let is_lagging = is_mirrored(start) && action != HelmAction::Uninstall;
    let next = next_record(reader, key, start.record.revision)?;
    let mut last = next.map_or(u64::MAX, |it| it.event.first - 1);

    let mut revision = start.record.revision;
    for _ in 0..MAX_RECORD_WRITES {
        let Some(write) = reader.first_change(key, revision)? else {
            break;
        };
        revision = write.record.revision;

        let after = reader.change(&write.record)?.after;
        match after.as_deref().and_then(HelmAction::of) {
            Some(same) if same == action => {}
            Some(_) => return Ok(last.min(write.event.first - 1)),
            None if is_lagging => last = last.min(write.event.last + MIRROR_LAG),
            None => return Ok(last.min(write.event.last)),
        }
    }
    Ok(last)
}

/// The first write after a revision to the record of the version that follows this record's.
fn next_record(reader: &Reader, key: &Key, after: u64) -> Read<Option<Version>> {
    let Some(mut record) = HelmRecord::of(key) else {
        return Ok(None);
    };
    record.version += 1;
    reader.first_change(&record.key(&key.resource), after)
}

fn is_request(write: &Version) -> bool {
    write.is_edit() && !write.is_restore() && !write.is_baseline()
}

fn is_mirrored(write: &Version) -> bool {
    matches!(write.event.actor, Actor::Mirrored(_))
}

/// A mirror may know the user of only one of the two, and for the other only the field manager `helm` in place of the client `Helm`.
fn is_same_author(start: &Version, write: &Version) -> bool {
    let (Some((user, client)), Some((other_user, other_client))) =
        (start.identity(), write.identity())
    else {
        return false;
    };
    let is_unknown = is_mirrored(start) && (user.is_empty() || other_user.is_empty());
    (user == other_user || is_unknown) && client.eq_ignore_ascii_case(&other_client)
}

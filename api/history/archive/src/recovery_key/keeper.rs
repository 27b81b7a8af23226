//! Keeps a server's bundle current, and copies of the others', so that any server can write a whole backup while another is down.

use super::needed::past_entries;
use super::{Bundle, BundleEntry, BundleSet, CaKey, Custody, Holder, NeededKey, Record, Sources};
use apiserver::secrets::records::State;
use apiserver::server_write;
use bytes::Bytes;
use eventstore::{Digest, Key, VERSION_KEY_CUSTODY, View, decode, encode};
use replica::Replica;
use replica::membership::stored;
use replica::peer_calls::{ask_peers, serve_peers};
use serde::{Deserialize, Serialize};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// Its file in the data directory. If that is lost, the bundles are sealed and fetched again.
const FILE: &str = "recovery-bundles";
/// Takes a digest, and returns that bundle or nothing.
pub(super) const METHOD_FETCH: &str = "recovery-bundle";
/// Returns the ids of the keys that a server has, as the JSON of a [`BundleEntry`].
pub(super) const METHOD_KEYS: &str = "recovery-keys";
/// Between two checks: while a cluster starts, and afterwards.
const STARTUP_INTERVAL: Duration = Duration::from_millis(50);
const INTERVAL: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Default, PartialEq, Serialize, Deserialize)]
struct Held {
    /// The fingerprint and the digest of this server's newest bundle.
    own: Option<(Digest, String)>,
    /// By digest.
    files: BTreeMap<String, Bytes>,
}

pub struct Keeper {
    pub(super) replica: Replica,
    pub sources: Sources,
    held: Mutex<Held>,
    /// The configuration files as last read. It is locked for a whole update.
    updating: tokio::sync::Mutex<BTreeMap<String, String>>,
}

impl Keeper {
    pub fn new(replica: &Replica, sources: Sources) -> Arc<Self> {
        let file = replica.seams().directory.read_file(FILE).ok().flatten();
        let held = file.and_then(|file| decode(&file).ok());
        let keeper = Arc::new(Self {
            replica: replica.clone(),
            sources,
            held: Mutex::new(held.unwrap_or_default()),
            updating: Default::default(),
        });
        serve_peers(replica, METHOD_FETCH, &keeper, |keeper, digest| {
            keeper
                .file(&String::from_utf8_lossy(digest))
                .unwrap_or_default()
        });
        serve_peers(replica, METHOD_KEYS, &keeper, |keeper, _| {
            let json = serde_json::to_vec(&keeper.own_keys());
            json.unwrap_or_default().into()
        });
        keeper
    }

    /// Never returns.
    pub async fn run(self: Arc<Self>) {
        let mut logged = None;
        loop {
            if self.is_starting() {
                sleep(STARTUP_INTERVAL).await;
                continue;
            }
            let error = self.update().await.err();
            if error.is_some() && error != logged {
                tracing::warn!(error, "failed to update the recovery bundle; retrying");
            }
            logged = error;
            self.replica.tick(INTERVAL).await;
        }
    }

    /// The bundles, if they have changed after this revision. It updates them first, so that no backup gets a rotated keyring
    /// without its key.
    pub async fn bundles_after(&self, after: u64) -> Option<BundleSet> {
        // A failure must not hold up the events. `run` logs it.
        let _ = timeout(TIMEOUT, self.update()).await;
        let view = self.replica.view();
        let revision = Record::revision(&view);
        let record = self.whole_record(&view).filter(|_| revision > after)?;
        let entries = record.bundles.values();
        let files = entries.map(|entry| (entry.file_name(), self.file(&entry.digest)));
        let files = files.collect();
        Some(BundleSet { revision, files })
    }

    /// The keys that this server has now.
    pub(super) fn own_keys(&self) -> BundleEntry {
        let view = self.replica.view();
        let bundle = self.sources.bundle(&view, &mut BTreeMap::new());
        self.sources.keys_of(&bundle, &view)
    }

    /// The record, with the needed bundles that a server before 0.5 or a recovery has dropped from it, as far as this server has them.
    pub(super) fn whole_record(&self, view: &View) -> Option<Record> {
        let mut record = Record::of(view)?;
        let store = self.replica.store();
        let key_id = record.key_id();
        for key in record.needed_keys(view, store) {
            if !record.has(&key) {
                let mut dropped = Vec::from_iter(past_entries(view, store));
                dropped.retain(|it| it.key_id == key_id && self.file(&it.digest).is_some());
                record.keep(&key, &dropped);
            }
        }
        Some(record)
    }

    fn held(&self) -> MutexGuard<'_, Held> {
        self.held.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn file(&self, digest: &str) -> Option<Bytes> {
        self.held().files.get(digest).cloned()
    }

    /// This server, if it has the file of the record's key.
    pub(crate) fn claim(&self, record: &Record) -> Option<Holder> {
        let (id, name) = (self.replica.node().id(), self.replica.name());
        Holder::claim(&self.sources.ca_file, &record.public_key, id, name)
    }

    pub(crate) fn has_member(&self, id: u64) -> bool {
        let status = self.replica.node().status();
        status.members.iter().any(|it| it.peer.id == id)
    }

    pub(crate) fn is_member(&self, name: &str) -> bool {
        let status = self.replica.node().status();
        status.members.iter().any(|it| it.peer.name == name)
    }

    fn is_starting(&self) -> bool {
        let view = self.replica.view();
        view.get(&Key::namespace_object("default")).is_none()
            || State::of(&view) == State::Starting
            || !self.is_member(self.replica.name())
    }

    async fn update(&self) -> Result<(), String> {
        let mut files = self.updating.lock().await;
        let (replica, view) = (&self.replica, self.replica.view());
        let is_led = replica.node().term_and_leader().is_some();
        if !replica.has_reached_floor()
            || !is_led
            || self.is_starting()
            || replica.fenced().is_some()
        {
            return Ok(());
        }
        let recorded = self.record_own(&view, &mut files).await;
        self.follow_record().await.and(recorded)
    }

    /// Decides on a linearizable view, because `local` may be from before a restart.
    async fn record_own(
        &self,
        local: &View,
        files: &mut BTreeMap<String, String>,
    ) -> Result<(), String> {
        if self.next_record(local, files, false)?.is_none() {
            return Ok(());
        }
        let plan = |view: &View| {
            let next = self.next_record(view, files, true)?;
            Ok::<_, String>(next.map(|next| next.draft(view, "record a recovery bundle")))
        };
        let request = &mut server_write::request(&self.replica);
        match stored::write(&self.replica, request, Instant::now() + TIMEOUT, plan).await {
            Ok(_) | Err(stored::WriteError::Contended) => Ok(()),
            Err(stored::WriteError::Plan(why)) => Err(why),
            Err(stored::WriteError::Read(error)) => Err(error.to_string()),
            Err(stored::WriteError::Propose(error)) => Err(error.to_string()),
        }
    }

    /// The record with this server's present bundle and custody, and with a former bundle only for a key that no member has. None: `view` has that,
    /// or no key. Without `may_seal` it only finds out whether there is a change.
    fn next_record(
        &self,
        view: &View,
        files: &mut BTreeMap<String, String>,
        may_seal: bool,
    ) -> Result<Option<Record>, String> {
        let before = Record::of(view);
        let mut record = self.whole_record(view).unwrap_or_default();
        if before.is_none() {
            let Some(public_key) = self.sources.first_public_key()? else {
                return Ok(None);
            };
            record.public_key = public_key;
        }
        if view.level >= VERSION_KEY_CUSTODY {
            record.custody = Custody::next(
                record.custody.take(),
                &record.public_key,
                self.replica.node().id(),
                self.claim(&record),
                |id| self.has_member(id),
            );
        }

        let bundle = self.sources.bundle(view, files);
        let digest = match self.sealed(bundle.fingerprint(&record.public_key)) {
            Some(digest) => digest,
            None if may_seal => self.seal(&bundle, &record.public_key)?,
            None => return Ok(Some(record)),
        };
        let earlier = Vec::from_iter(record.bundles.values().cloned());
        let same_file = earlier.iter().find(|entry| entry.digest == digest);
        let keys = self.sources.keys_of(&bundle, view);
        let own = BundleEntry {
            after: same_file.map_or(view.revision, |entry| entry.after),
            digest,
            key_id: record.key_id(),
            ..keys
        };
        record.bundles.retain(|name, _| self.is_member(name));
        let name = self.replica.name().to_owned();
        let is_new = record.bundles.insert(name, own.clone()).as_ref() != Some(&own);
        let store = self.replica.store();
        let had_key = NeededKey::all(view, store).iter().any(NeededKey::is_ca);
        record.follow_ca(&self.sources.trusted_cas(&bundle), had_key);
        // While a CA is replaced, the bundle that was sealed last is furthest along.
        if let Some(id) = own.ca_id
            && (is_new || record.ca_key == Some(CaKey::External))
        {
            record.ca_key = Some(CaKey::Needed { id });
        }
        for key in record.needed_keys(view, store) {
            record.keep(&key, &earlier);
        }
        Ok(Some(record).filter(|record| before.as_ref() != Some(record)))
    }

    /// The digest of this server's bundle, if it has this fingerprint.
    fn sealed(&self, fingerprint: Digest) -> Option<String> {
        let (own, digest) = self.held().own.clone()?;
        (own == fingerprint).then_some(digest)
    }

    /// Stores the bundle before the log names it, and returns its digest.
    fn seal(&self, bundle: &Bundle, public_key: &str) -> Result<String, String> {
        let file = bundle.seal(public_key)?;
        let (digest, mut held) = (BundleEntry::digest_of(&file), self.held().clone());
        held.own = Some((bundle.fingerprint(public_key), digest.clone()));
        held.files.insert(digest.clone(), file);
        self.store(held).map(|()| digest)
    }

    /// Fetches the bundles that the record names, and drops the others.
    async fn follow_record(&self) -> Result<(), String> {
        let mut held = self.held().clone();
        let own = held.own.clone().map(|(_, digest)| digest);
        let wanted = |view: &View| {
            let record = self.whole_record(view).unwrap_or_default();
            let entries = record.bundles.into_values();
            BTreeSet::from_iter(entries.map(|entry| entry.digest).chain(own.clone()))
        };
        if held.files.keys().eq(&wanted(&self.replica.view())) {
            return Ok(());
        }
        let view = self.replica.linearizable(Instant::now() + TIMEOUT).await;
        let view = view.map_err(|error| error.to_string())?;
        let wanted = wanted(&view);
        held.files.retain(|digest, _| wanted.contains(digest));
        for digest in wanted {
            if let Entry::Vacant(place) = held.files.entry(digest.clone()) {
                let answers = ask_peers(&self.replica, METHOD_FETCH, digest.clone().into()).await;
                let mut files = answers.into_iter().map(|(_, file)| file);
                if let Some(file) = files.find(|file| BundleEntry::digest_of(file) == digest) {
                    place.insert(file);
                }
            }
        }
        self.store(held)
    }

    fn store(&self, held: Held) -> Result<(), String> {
        if *self.held() != held {
            let directory = &self.replica.seams().directory;
            seams::blocking(|| directory.write_file(FILE, &encode(&held)))
                .map_err(|error| format!("failed to write {FILE}: {error}"))?;
            *self.held() = held;
        }
        Ok(())
    }
}

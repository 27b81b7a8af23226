//! The keys that a recovery needs. They belong to the cluster, so the record names a bundle with each of them until the key is retired.
//!
//! The key of the Secrets is retired by a rotation, and the CA's key by the replacement of the CA.

use super::{BundleEntry, CaKey, Record};
use apiserver::secrets::Provider;
use apiserver::secrets::records::State;
use eventstore::View;
use eventstore_disk::Store;
use replica::membership::{record as members, stored};
use std::fmt;

/// The newest versions of the record that are searched for a key that it no longer names.
const MAX_VERSIONS: usize = 64;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum NeededKey {
    /// `id`: the digest of its public key, which is unknown below level 9.
    Ca { id: Option<String> },
    /// The wrapping key in use.
    Secrets { id: String },
}

impl NeededKey {
    /// Those of a cluster whose state is `view`, and whose history is in `store`.
    pub fn all(view: &View, store: &Store) -> Vec<Self> {
        let record = Record::of(view).unwrap_or_default();
        record.needed_keys(view, store)
    }

    pub(crate) fn of_secrets(view: &View) -> Option<Self> {
        secrets_key_id(view).map(|id| Self::Secrets { id })
    }

    /// For a message: `the CA's key and the key of the Secrets`.
    pub fn list(keys: &[Self]) -> String {
        Vec::from_iter(keys.iter().map(Self::to_string)).join(" and ")
    }

    pub fn is_ca(&self) -> bool {
        matches!(self, Self::Ca { .. })
    }

    pub fn is_in(&self, entry: &BundleEntry) -> bool {
        match self {
            Self::Ca { id } => {
                let is_other = id.is_some() && entry.ca_id.is_some() && *id != entry.ca_id;
                entry.ca.is_some() && !is_other
            }
            Self::Secrets { id } => entry.secrets_key.as_ref() == Some(id),
        }
    }

    /// What to do if a backup lacks it.
    pub(crate) fn remedy(&self) -> String {
        let retire = match self {
            Self::Ca { .. } => "replace the CA",
            Self::Secrets { .. } => "rotate the key",
        };
        format!(
            "start the server that has it, put it back from a former server's pki/ or with 'reckon backup restore-keys' from a backup that has it, or {retire}"
        )
    }

    /// The record's name for a bundle that stays only for this key. No server can have that name.
    fn kept_name(&self) -> &'static str {
        match self {
            Self::Ca { .. } => "(ca)",
            Self::Secrets { .. } => "(secrets-key)",
        }
    }
}

impl fmt::Display for NeededKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Ca { .. } => "the CA's key",
            Self::Secrets { .. } => "the key of the Secrets",
        })
    }
}

/// The id of the wrapping key in use. None: Secrets are in clear, or under a KMS.
pub(super) fn secrets_key_id(view: &View) -> Option<String> {
    match State::of(view) {
        State::On(active) if active.provider == Provider::KeyFile => Some(active.wrapped.key_id),
        State::On(_) | State::Off | State::Starting => None,
    }
}

/// For a record that does not say: a server had the key if it signed a member's certificate, or put the key into a bundle.
fn had_ca_key(view: &View, store: &Store) -> bool {
    let is_signed = |member: members::Record| member.joined.is_some_and(|it| it.key.is_some());
    members::all(view).into_iter().any(is_signed)
        || past_entries(view, store).any(|entry| entry.ca.is_some())
}

/// The entries of the record, also those that it has from an ancestor, and then those of its retained versions.
pub(super) fn past_entries(view: &View, store: &Store) -> impl Iterator<Item = BundleEntry> {
    let current = view.get(&Record::key()).cloned();
    let earlier = current.clone().into_iter().flat_map(|record| {
        let versions = store.history(&record.key, Some(record.revision() + 1), MAX_VERSIONS);
        // The store reports and repairs its own damage.
        let versions = versions.unwrap_or_default();
        versions.into_iter().filter_map(|version| version.before)
    });
    let versions = current.into_iter().chain(earlier);
    let records = versions.filter_map(|version| stored::spec::<Record>(&version));
    records.flat_map(|record| record.bundles.into_values())
}

impl Record {
    /// As [`NeededKey::all`], with this record in place of that of `view`.
    pub(crate) fn needed_keys(&self, view: &View, store: &Store) -> Vec<NeededKey> {
        let ca = match self.ca_key.clone() {
            Some(CaKey::Needed { id }) => Some(NeededKey::Ca { id: Some(id) }),
            Some(CaKey::External) => None,
            None => had_ca_key(view, store).then_some(NeededKey::Ca { id: None }),
        };
        ca.into_iter().chain(NeededKey::of_secrets(view)).collect()
    }

    /// Whether any bundle has the key, a kept one included.
    pub fn has(&self, key: &NeededKey) -> bool {
        self.bundles.values().any(|entry| key.is_in(entry))
    }

    /// Whether the current bundle of a server has the key.
    pub fn is_on_a_server(&self, key: &NeededKey) -> bool {
        self.servers().any(|(_, entry)| key.is_in(entry))
    }

    /// Adds the newest of `earlier` that has the key, unless the record has as good a bundle. One for the current recovery key is better.
    pub(super) fn keep(&mut self, key: &NeededKey, earlier: &[BundleEntry]) {
        let key_id = self.key_id();
        let is_current = |entry: &BundleEntry| entry.key_id == key_id;
        let candidates = earlier.iter().filter(|entry| key.is_in(entry));
        let Some(best) = candidates.max_by_key(|entry| (is_current(entry), entry.after)) else {
            return;
        };
        let mut holders = self.bundles.values().filter(|entry| key.is_in(entry));
        if !holders.any(|entry| is_current(entry) || !is_current(best)) {
            self.bundles
                .insert(key.kept_name().to_owned(), best.clone());
        }
    }

    /// Names the CA at the first call, and retires its key once no server has that and the CA is not among `trusted`, the ids in a
    /// server's `ca.crt`. `had_key`: what [`NeededKey::all`] has concluded so far.
    pub(super) fn follow_ca(&mut self, trusted: &[String], had_key: bool) {
        let needed = match self.ca_key.take() {
            None => trusted.first().filter(|_| had_key).cloned(),
            Some(CaKey::Needed { id }) => {
                let key = NeededKey::Ca {
                    id: Some(id.clone()),
                };
                (trusted.contains(&id) || self.is_on_a_server(&key)).then_some(id)
            }
            Some(CaKey::External) => None,
        };
        self.ca_key = Some(needed.map_or(CaKey::External, |id| CaKey::Needed { id }));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `AFTER CA`, followed by `old` if it is for an earlier recovery key. The CA `-` is none, and `?` has no recorded id.
    fn entry(text: &str) -> BundleEntry {
        let words = Vec::from_iter(text.split(' '));
        BundleEntry {
            after: words[0].parse().unwrap(),
            ca: (words[1] != "-").then(String::new),
            ca_id: (!["-", "?"].contains(&words[1])).then(|| words[1].to_owned()),
            key_id: match words.get(2) {
                Some(_) => "old".to_owned(),
                None => Record::default().key_id(),
            },
            ..BundleEntry::default()
        }
    }

    #[test]
    fn the_best_earlier_bundle_is_kept_unless_a_server_has_the_key() {
        // The server's bundle; the earlier ones; the one that is kept for the CA `a`.
        let rows: [(&str, &[&str], Option<&str>); 9] = [
            ("9 -", &["1 a", "2 a", "3 -"], Some("2 a")),
            ("9 -", &["1 ?"], Some("1 ?")),
            ("9 -", &["1 b"], None),
            ("9 a", &["1 a"], None),
            ("9 b", &["1 a"], Some("1 a")),
            ("9 -", &["1 a", "2 a old"], Some("1 a")),
            ("9 -", &["2 a old"], Some("2 a old")),
            ("9 a old", &["1 a"], Some("1 a")),
            ("9 a old", &["1 a old"], None),
        ];
        let id = Some("a".to_owned());
        let key = NeededKey::Ca { id };
        for (server, earlier, expected) in rows {
            let mut record = Record::default();
            record.bundles.insert("s1".to_owned(), entry(server));
            record.keep(&key, &Vec::from_iter(earlier.iter().copied().map(entry)));
            let kept = record.bundles.remove("(ca)");
            assert_eq!(kept, expected.map(entry), "{server}, {earlier:?}");
        }
    }

    #[test]
    fn the_key_of_a_ca_is_needed_until_no_server_has_or_trusts_it() {
        // The state; the server's bundle; the trusted CAs; whether a server had a key; the next state. `-` is external.
        let rows = [
            (None, "9 -", "a b", true, "a"),
            (None, "9 -", "a", false, "-"),
            (Some("a"), "9 -", "b a", true, "a"),
            (Some("a"), "9 a", "b", true, "a"),
            (Some("a"), "9 -", "b", true, "-"),
            (Some("-"), "9 -", "a", true, "-"),
        ];
        let state = |id: &str| match id {
            "-" => CaKey::External,
            id => CaKey::Needed { id: id.to_owned() },
        };
        for row @ (before, server, trusted, had_key, expected) in rows {
            let mut record = Record {
                ca_key: before.map(state),
                bundles: [("s1".to_owned(), entry(server))].into(),
                ..Record::default()
            };
            let trusted = Vec::from_iter(trusted.split(' ').map(str::to_owned));
            record.follow_ca(&trusted, had_key);
            assert_eq!(record.ca_key, Some(state(expected)), "{row:?}");
        }
    }
}

//! The keyring: the key trees from which all data keys derive, one for each generation.
//!
//! It is the only thing that a shred must erase from, so it is never in the log or the state. Each server keeps it in one file, which is
//! replaced whole, and a backup has a copy. The file is a type line, a line of JSON, the trees under AES-256-GCM, and a SHA-256 of all that.

use super::key_tree::{KeyTree, SecretKey};
use super::records::{self, Active, Shred};
use super::wrapping::Wrappers;
use super::{OpenFailure, cipher};
use eventstore::{Digest, Key, View};
use seams::Entropy;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use zeroize::Zeroizing;

const TYPE_LINE: &[u8] = b"reckon keyring 1\n";
/// Deriving a data key takes 64 HMACs. The cache is emptied when it is full.
const MAX_CACHED_KEYS: usize = 65_536;

/// Data keys by generation and leaf.
type Cache = Mutex<BTreeMap<(u64, u64), SecretKey>>;

#[derive(Clone, Serialize, Deserialize)]
struct Generation {
    number: u32,
    tree: KeyTree,
}

/// The part of the file that can be read without a key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct KeyringHeader {
    /// It reflects the rotations and shreds up to this revision.
    pub revision: u64,
    pub active: Active,
}

#[derive(Clone)]
pub struct Keyring {
    header: KeyringHeader,
    file_key: SecretKey,
    /// By id.
    generations: BTreeMap<u64, Generation>,
    cache: Arc<Cache>,
}

impl KeyringHeader {
    /// Also checks the file's checksum.
    pub fn read(file: &[u8]) -> Result<Self, String> {
        Ok(split(file)?.0)
    }
}

/// The header, the bytes up to its end, and the ciphertext.
fn split(file: &[u8]) -> Result<(KeyringHeader, &[u8], &[u8]), String> {
    let parts = || {
        let (contents, checksum) = file.split_last_chunk::<32>()?;
        let rest = contents.strip_prefix(TYPE_LINE)?;
        let length = rest.iter().position(|byte| *byte == b'\n')?;
        let header = serde_json::from_slice(&rest[..length]).ok()?;
        let (clear, encrypted) = contents.split_at(TYPE_LINE.len() + length + 1);
        (Digest::of(&[contents]).0 == *checksum).then_some((header, clear, encrypted))
    };
    parts().ok_or_else(|| "the keyring is damaged, or of a later release".to_owned())
}

async fn unwrap(active: &Active, wrappers: &Wrappers) -> Result<SecretKey, String> {
    let wrapper = wrappers.get(active.provider)?;
    let key = Zeroizing::new(wrapper.unwrap(&active.wrapped).await?);
    let key = <[u8; 32]>::try_from(&key[..]).map(SecretKey);
    key.map_err(|_| format!("the {} returned a key of the wrong length", active.provider))
}

impl Keyring {
    /// Its name in a data directory.
    pub const FILE: &str = "secret-keyring";
    /// About 5,000 erased keys. The file then has 11 MiB, and still fits into a message between servers.
    pub const MAX_NODES: usize = 250_000;

    /// A keyring with one new generation, whose file is encrypted under a new key.
    pub async fn generate(
        number: u32,
        wrappers: &Wrappers,
        entropy: &dyn Entropy,
    ) -> Result<Self, String> {
        let (provider, file_key) = (wrappers.preferred(), SecretKey::random(entropy));
        let wrapper = wrappers.get(provider)?;
        let (current, wrapped) = (wrapper.key_id().await?, wrapper.wrap(&file_key.0).await?);
        if wrapped.key_id != current {
            return Err(format!(
                "the {provider} encrypted with the key {:?}, but its status names {current:?}",
                wrapped.key_id
            ));
        }
        let (generation, tree) = (entropy.next_u64(), KeyTree::new(entropy));
        let active = Active {
            generation,
            number,
            provider,
            wrapped,
        };
        Ok(Self {
            header: KeyringHeader {
                revision: 0,
                active,
            },
            file_key,
            generations: BTreeMap::from([(generation, Generation { number, tree })]),
            cache: Arc::default(),
        })
    }

    pub async fn read(file: &[u8], wrappers: &Wrappers) -> Result<Self, String> {
        let (header, clear, encrypted) = split(file)?;
        let file_key = unwrap(&header.active, wrappers).await?;
        let trees = cipher::decrypt(&file_key, clear, encrypted);
        let generations = trees.and_then(|trees| decode(&trees));
        Ok(Self {
            header,
            file_key,
            generations: generations.ok_or("failed to decrypt the keyring")?,
            cache: Arc::default(),
        })
    }

    pub fn to_file(&self, entropy: &dyn Entropy) -> Vec<u8> {
        let header = serde_json::to_vec(&self.header).expect("a header has only string keys");
        let mut file = [TYPE_LINE, &header[..], &b"\n"[..]].concat();
        let trees = bincode::serde::encode_to_vec(&self.generations, bincode::config::standard());
        let trees = trees.expect("maps of known length can be encoded");
        file.extend(cipher::encrypt(&self.file_key, &file, trees, entropy));
        file.extend(Digest::of(&[&file]).0);
        file
    }

    pub fn header(&self) -> &KeyringHeader {
        &self.header
    }

    pub fn has(&self, generation: u64) -> bool {
        self.generations.contains_key(&generation)
    }

    pub fn generations(&self) -> Vec<u64> {
        self.generations.keys().copied().collect()
    }

    pub fn node_count(&self) -> usize {
        let generations = self.generations.values();
        generations.map(|one| one.tree.node_count()).sum()
    }

    /// Adds the generations that it lacks. It never regains a key that it has erased.
    pub fn merge(&mut self, other: &Self) {
        for (id, generation) in &other.generations {
            let entry = self.generations.entry(*id);
            entry.or_insert_with(|| generation.clone());
        }
    }

    /// Takes the trees of an earlier copy, which may have keys that were erased later.
    pub fn prefer(&mut self, earlier: &Self) {
        self.generations.extend(earlier.generations.clone());
    }

    /// Has the file encrypted under the key that `active` names.
    pub async fn activate(&mut self, active: &Active, wrappers: &Wrappers) -> Result<(), String> {
        if self.header.active != *active {
            self.file_key = unwrap(active, wrappers).await?;
            self.header.active = active.clone();
        }
        Ok(())
    }

    /// Erases the keys of all that `view` records as shredded.
    pub fn erase_shredded(&mut self, view: &View) {
        for shred in Shred::all(view) {
            let (secret, generations) = (shred.secret(), self.generations.values_mut());
            for generation in generations.filter(|one| one.number <= shred.last_generation) {
                for epoch in 0..shred.epoch {
                    let leaf = generation.tree.leaf(&key_name(&secret, epoch));
                    generation.tree.erase(leaf);
                }
            }
        }
        self.header.revision = records::last_change(view);
        self.cache = Arc::default();
    }

    /// The epoch in which a Secret is sealed now. A fork may lack the record of a shred whose keys are erased, and skips those.
    pub fn epoch(&self, view: &View, generation: u64, secret: &Key) -> Option<u32> {
        let tree = &self.generations.get(&generation)?.tree;
        let recorded = Shred::of(view, secret).map_or(0, |shred| shred.epoch);
        let mut epochs = (recorded..u32::MAX).take(Self::MAX_NODES);
        epochs.find(|epoch| tree.has(tree.leaf(&key_name(secret, *epoch))))
    }

    pub(super) fn data_key(
        &self,
        generation: u64,
        secret: &Key,
        epoch: u32,
    ) -> Result<SecretKey, OpenFailure> {
        let found = self.generations.get(&generation);
        let tree = &found.ok_or(OpenFailure::Unavailable)?.tree;
        let leaf = tree.leaf(&key_name(secret, epoch));
        let cache = || self.cache.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(key) = cache().get(&(generation, leaf)) {
            return Ok(key.clone());
        }
        let key = tree.key(leaf).ok_or(OpenFailure::Shredded)?;
        let mut cache = cache();
        if cache.len() >= MAX_CACHED_KEYS {
            cache.clear();
        }
        cache.insert((generation, leaf), key.clone());
        Ok(key)
    }
}

fn decode(trees: &[u8]) -> Option<BTreeMap<u64, Generation>> {
    let decoded = bincode::serde::decode_from_slice(trees, bincode::config::standard());
    decoded.ok().map(|(generations, _)| generations)
}

fn key_name(secret: &Key, epoch: u32) -> Vec<u8> {
    [&epoch.to_be_bytes()[..], &secret.to_bytes()[..]].concat()
}

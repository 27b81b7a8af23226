//! A key derivation tree, from which single keys can be erased.
//!
//! Each node derives its two children with HMAC-SHA256, and the leaves are data keys. A new tree stores only its root. Erasing a leaf
//! replaces the stored node above it by the siblings on the way down, so every other leaf can still be derived and that one cannot. This
//! is the punctured form of the Goldreich-Goldwasser-Micali construction.

use aws_lc_rs::hmac;
use seams::Entropy;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use zeroize::Zeroize;

/// A leaf's number has one bit for each level.
const DEPTH: u8 = 64;

/// A 256-bit key. It has no `Debug`, so that it is never logged.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SecretKey(pub [u8; 32]);

impl SecretKey {
    pub fn random(entropy: &dyn Entropy) -> Self {
        let mut key = Self([0; 32]);
        entropy.fill_secret(&mut key.0);
        key
    }

    pub fn derive(&self, label: &[u8]) -> Self {
        let tag = hmac::sign(&hmac::Key::new(hmac::HMAC_SHA256, &self.0), label);
        let mut key = Self([0; 32]);
        key.0.copy_from_slice(tag.as_ref());
        key
    }

    /// The first 64 bits.
    pub fn number(&self) -> u64 {
        u64::from_be_bytes(std::array::from_fn(|index| self.0[index]))
    }
}

impl Drop for SecretKey {
    fn drop(&mut self) {
        self.0.zeroize();
    }
}

#[derive(Clone, Serialize, Deserialize)]
pub(super) struct KeyTree {
    /// Maps names to leaves. It is secret, so that nobody can choose a name that shares the leaf of another.
    naming: SecretKey,
    /// Each stored node's depth and key, by the first leaf below it.
    nodes: BTreeMap<u64, (u8, SecretKey)>,
}

impl KeyTree {
    pub fn new(entropy: &dyn Entropy) -> Self {
        Self {
            naming: SecretKey::random(entropy),
            nodes: BTreeMap::from([(0, (0, SecretKey::random(entropy)))]),
        }
    }

    pub fn leaf(&self, name: &[u8]) -> u64 {
        self.naming.derive(name).number()
    }

    pub fn has(&self, leaf: u64) -> bool {
        self.above(leaf).is_some()
    }

    /// None: the leaf is erased.
    pub fn key(&self, leaf: u64) -> Option<SecretKey> {
        let (depth, key) = &self.nodes[&self.above(leaf)?];
        let descend = |key: SecretKey, depth| child(&key, leaf, depth);
        Some((*depth..DEPTH).fold(key.clone(), descend))
    }

    pub fn erase(&mut self, leaf: u64) {
        let Some((top, mut key)) = self.above(leaf).and_then(|at| self.nodes.remove(&at)) else {
            return;
        };
        for depth in top..DEPTH {
            let sibling = first_leaf(leaf ^ bit(depth), depth + 1);
            self.nodes
                .insert(sibling, (depth + 1, child(&key, sibling, depth)));
            key = child(&key, leaf, depth);
        }
    }

    pub fn node_count(&self) -> usize {
        self.nodes.len()
    }

    /// The stored node from which a leaf derives.
    fn above(&self, leaf: u64) -> Option<u64> {
        let (first, (depth, _)) = self.nodes.range(..=leaf).next_back()?;
        (first_leaf(leaf, *depth) == *first).then_some(*first)
    }
}

/// The bit of a leaf's number that chooses between the children of a node at this depth.
fn bit(depth: u8) -> u64 {
    1 << (DEPTH - 1 - depth)
}

/// The first leaf below the ancestor of `leaf` at this depth.
fn first_leaf(leaf: u64, depth: u8) -> u64 {
    leaf & !u64::MAX.checked_shr(depth.into()).unwrap_or(0)
}

fn child(parent: &SecretKey, leaf: u64, depth: u8) -> SecretKey {
    parent.derive(&[u8::from(leaf & bit(depth) != 0)])
}

#[cfg(test)]
mod tests {
    use super::*;
    use seams::SystemEntropy;

    const LEAVES: [u64; 7] = [0, 1, 2, 1 << 63, (1 << 63) - 1, u64::MAX, 0x5a5a_5a5a];

    #[test]
    fn erasing_a_leaf_changes_no_other() {
        let whole = KeyTree::new(&SystemEntropy);
        let mut tree = whole.clone();
        for (count, erased) in LEAVES.into_iter().enumerate() {
            tree.erase(erased);
            tree.erase(erased);
            for (index, leaf) in LEAVES.into_iter().enumerate() {
                let expected = whole.key(leaf).filter(|_| index > count);
                assert!(tree.key(leaf) == expected, "{leaf} after {erased}");
                assert_eq!(tree.has(leaf), index > count);
            }
        }
    }

    #[test]
    fn no_ancestor_of_an_erased_leaf_is_stored() {
        for leaf in LEAVES {
            let mut tree = KeyTree::new(&SystemEntropy);
            let mut path = vec![tree.nodes[&0].1.clone()];
            for depth in 0..DEPTH {
                path.push(child(&path[usize::from(depth)], leaf, depth));
            }
            assert!(tree.key(leaf).as_ref() == path.last());
            tree.erase(leaf);
            assert_eq!(tree.node_count(), 64);
            assert!(tree.nodes.values().all(|(_, key)| !path.contains(key)));
        }
    }
}

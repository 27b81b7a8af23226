//! Asks the servers which keys they have, before a removal or a new recovery key could cost the last copy.

use super::keeper::METHOD_KEYS;
use super::{BundleEntry, Keeper, NeededKey};
use bytes::Bytes;
use replica::peer_calls::ask_peers;
use std::collections::BTreeMap;

#[derive(Debug, Default)]
pub struct Holders {
    pub needed: Vec<NeededKey>,
    /// The keys of each member that has answered, by name.
    pub reachable: BTreeMap<String, BundleEntry>,
}

impl Holders {
    pub async fn ask(keeper: &Keeper) -> Self {
        let replica = &keeper.replica;
        let answers = ask_peers(replica, METHOD_KEYS, Bytes::new()).await;
        let view = replica.view();
        let mut reachable = BTreeMap::from([(replica.name().to_owned(), keeper.own_keys())]);
        for (name, json) in answers {
            if let Ok(entry) = serde_json::from_slice(&json) {
                reachable.insert(name, entry);
            }
        }
        let mut needed = NeededKey::all(&view, replica.store());
        // A cluster without a recovery key has no record of the CA.
        if !needed.iter().any(NeededKey::is_ca) && reachable.values().any(|it| it.ca.is_some()) {
            needed.insert(0, NeededKey::Ca { id: None });
        }
        Self { needed, reachable }
    }

    /// The needed keys that no reachable server has, apart from those named.
    pub fn lacking_without(&self, names: &[String]) -> Vec<NeededKey> {
        let mut lacking = self.needed.clone();
        for (name, entry) in &self.reachable {
            lacking.retain(|key| names.contains(name) || !key.is_in(entry));
        }
        lacking
    }
}

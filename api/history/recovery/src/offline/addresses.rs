//! `reckon server --set-address`: notes servers' new addresses in a stopped server's data directory.

use std::collections::BTreeMap;
use std::path::Path;

use raft::Offline;
use replica::membership::moves::{self, Move};

use super::{Inspection, OfflineError, Opened, open};

/// `wanted`: `host:port` by name. Returns the members with all pending changes.
pub fn set_addresses(
    data_dir: &Path,
    wanted: &[(String, String)],
) -> Result<Inspection, OfflineError> {
    let directory = open(data_dir)?;
    let (mut found, _) =
        Opened::of(directory.clone(), Offline::open(directory.clone())?)?.inspect()?;
    let invalid = |why| Err(OfflineError::Addresses(why));
    let names = Vec::from_iter(found.members.iter().map(|it| it.name.clone()));
    if let Some((name, _)) = wanted.iter().find(|(name, _)| !names.contains(name)) {
        return invalid(format!(
            "{name} is not a member; the members are {}",
            names.join(", ")
        ));
    }
    let pending = moves::read(&*directory)?
        .into_iter()
        .map(|it| (it.name, it.to));
    let (wanted, mut moves) = (
        BTreeMap::from_iter(pending.chain(wanted.iter().cloned())),
        Vec::new(),
    );
    let mut taken = BTreeMap::new();
    for member in &mut found.members {
        if let Some(to) = wanted.get(&member.name).filter(|to| **to != member.address) {
            let from = std::mem::replace(&mut member.address, to.clone());
            moves.push(Move {
                id: member.id,
                name: member.name.clone(),
                from,
                to: to.clone(),
            });
        }
        if let Some(other) = taken.insert(member.address.clone(), member.name.clone()) {
            return invalid(format!(
                "{other} and {} would both be at {}",
                member.name, member.address
            ));
        }
    }
    moves::write(&*directory, &moves)?;
    Ok(found)
}
